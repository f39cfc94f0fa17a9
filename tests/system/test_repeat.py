"""A script can repeat a finished command, and reads its result from fields."""


def test_finished_commands_succeed_again(cluster, tmp_path):
    kindling, [plane] = cluster.kindling, cluster.control_planes
    names = [kindling.json("snapshot", "now", "--node", plane.name)["nodes"][0]["result"]["snapshot"]["name"] for _ in range(2)]
    listed = kindling.json("snapshot", "list", "--node", plane.name)[0]["snapshots"]
    assert names[0] != names[1] and set(names) <= {snapshot["name"] for snapshot in listed}

    for command, name in [(["snapshot", "fetch"], "etcd.db"), (["support", "--out"], "support.tar.gz")]:
        kindling(*command, tmp_path / name)
        first = (tmp_path / name).read_bytes()
        kindling(*command, tmp_path / name)
        assert (tmp_path / f"{name}.1").read_bytes() == first and (tmp_path / name).stat().st_size > 0

    assert kindling.json("node", "cancel", "--node", plane.name)["operation"] is None
    assert "nothing was changed" in kindling("etcd", "remove-member", "8e9e05c52164694d", "--yes").output
    kindling("etcd", "remove-member", "misspelt", "--yes", exit=1)
