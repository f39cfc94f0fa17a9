"""The fixtures that the tests of both drivers share."""

import os

import pytest
from project import Project


def pytest_configure():
    if not os.environ.get("KINDLING_ISOLATED"):
        raise pytest.UsageError("run these tests with tests/hypervisor/run, which keeps them away from real hypervisors")


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    for name in list(os.environ):
        if name.startswith(("GOVC_", "LIBVIRT_", "VIRSH_")) or name.lower().endswith("_proxy") or name == "KINDLING_TEMPLATE":
            monkeypatch.delenv(name)
    monkeypatch.setenv("KINDLING_NO_ENDPOINT_CHECK", "1")
    # A killed command leaves its temporary directory.
    monkeypatch.setenv("TMPDIR", str(tmp_path))


@pytest.fixture
def new_project(tmp_path_factory):
    return lambda name, text, image: Project(tmp_path_factory.mktemp("cluster"), name, text, image)
