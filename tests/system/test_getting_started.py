"""Follows docs/getting-started.md, then installs real Helm output on that cluster. The test image replaces the page's bake."""

import json
import re
import shutil

import pytest
from changes import assert_no_difference
from commands import ROOT, assert_matches, conda_program, run
from manual import blocks, run_commands
from workloads import config_map


def without_numbers(text):
    """Numbers, and therefore the widths of columns, differ from run to run."""
    return {re.sub(" +", " ", re.sub(r"\d+", "N", line)) for line in text.splitlines()}


def commands_of(heading):
    return [re.sub(r"(?m)^(?!\$ ).*\n|^\$ ", "", block) for block in blocks("getting-started", heading, "console")]


def follow_the_page(cluster):
    shutil.rmtree(cluster.directory)
    (create,), (explain,) = commands_of("2. Write the cluster file"), blocks("getting-started", "2. Write the cluster file")
    transcript = run_commands(cluster, create, directory=cluster.work)
    transcript += cluster.kindling.cluster_file.read_text()
    cluster.kindling.set({"kubernetes": cluster.image.kubernetes})
    (cluster.directory / "build/image").mkdir(parents=True)
    (cluster.directory / "build/image/debian").symlink_to(cluster.image.directory)
    # Like a real workstation, kubectl has a route to the nodes.
    cluster.kubectl = cluster.kubectl_at(cluster.endpoint)
    steps = [explain, *commands_of("3. Check the file"), *commands_of("On another platform"), *commands_of("6. Verify the cluster")]
    transcript += "".join(run_commands(cluster, step) for step in steps)

    assert_matches(transcript, "all 4 nodes are ready", "^w1 +Ready")
    shown = "".join(blocks("getting-started", language="console") + blocks("getting-started", language="toml"))
    assert without_numbers(re.sub(r"(?m)^(\$ .*|\.\.\.|)\n", "", shown)) <= without_numbers(transcript)


pytestmark = pytest.mark.topology("small", directory="mycluster", boot=follow_the_page)


def test_first_commands_on_the_new_cluster(cluster):
    kindling = cluster.kindling
    kindling("kubeconfig", "--out", "local.conf")
    # This kubeconfig needs no route to the nodes.
    kubectl = ["nsenter", f"--net={kindling.network}", cluster.image.kubectl, "--kubeconfig", cluster.directory / "local.conf"]
    assert_matches(run(*kubectl, "get", "nodes").stdout, "^cp3 +Ready")
    assert_matches(kindling("version").stdout, f"^w1 +{cluster.image.version}")
    kindling("snapshot", "now")
    assert_matches(kindling("snapshot", "list").stdout, "^cp1 ", "^cp3 ")
    kindling("snapshot", "fetch", "--from", "cp2:latest", "stored")
    kindling("snapshot", "verify", "stored", "--offline")


def hook(events, item):
    item["metadata"]["annotations"] = {"helm.sh/hook": events}
    return item


def test_helm_chart_is_installed_without_its_delete_and_test_hooks(cluster):
    helm, directory, samples = conda_program("helm", "kubernetes-helm", "4.2.0"), cluster.directory, ROOT / "agent/tests/data/manifests"
    run(helm, "create", "web", cwd=directory)
    job = {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "a", "image": "a"}]}}}
    more = [
        hook("pre-delete", {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "uninstall"}, "spec": job}),
        hook("pre-install,pre-upgrade", config_map("at-installation")),
        hook("post-rollback", config_map("at-rollback")),
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "web"}},
    ]
    (directory / "web/templates/more.yaml").write_text("".join(f"---\n{json.dumps(item, indent=1)}\n" for item in more))
    chart = run(helm, "template", "web", "./web", "--namespace=team", "--include-crds", "--set=replicaCount=0", cwd=directory).stdout
    (directory / "web.yaml").write_text(chart)
    # kubectl accepts each of these odd files.
    files = ["web.yaml", *(sample.copy_into(directory).name for sample in sorted(samples.iterdir()))]
    namespace = {"name": "team", "content": "apiVersion: v1\nkind: Namespace\nmetadata: {name: team}"}
    cluster.kindling.set({"manifests": [namespace, *({"source": file, "namespace": "team", "mode": "sync"} for file in files)]})

    skipped = [r"will not be applied: .*Job uninstall \(pre-delete\)", r"Pod web-test-connection \(test\)"]
    assert_matches(cluster.kindling("check").output, *skipped)
    cluster.kindling("apply", "--yes")
    team = cluster.kubectl.in_namespace("team")
    team("get", "deployment/web", "service/web", "clusterrole/web")
    assert team.names("jobs,pods") == set()
    names = {name for sample in samples.iterdir() for name in re.findall(r"[a-z-]+-[1-3]\b", sample.read_text(errors="ignore"))}
    assert team.names("configmaps") == names | {"at-installation", "kube-root-ca.crt"}
    assert_no_difference(cluster)
