"""A link between this release and the previous one works in both directions, up to a failback."""

from __future__ import annotations

import json
import subprocess

import pytest

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.linking import Side
from support.released.releasedpackage import COMMIT, released_command

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]


def earlier(*arguments: str) -> str:
    return subprocess.check_output([*released_command(COMMIT), *arguments], text=True)


@pytest.fixture
def old_cluster(tmp_path):
    folder = tmp_path / "old"
    options = ("--nodes=1", f"--dir={folder}", "--base-port=0", "--format=json")
    yield DevCluster(folder, json.loads(earlier("dev", "up", *options)))
    earlier("dev", "down", f"--dir={folder}")


@pytest.mark.parametrize("old_is_primary", [True, False])
@pytest.mark.parametrize("cli", [headrace, earlier])
def test_standby_copies_roles_and_the_primary_fails_back(
    old_cluster, start_cluster, tmp_path, old_is_primary, cli
):
    primary, standby = [old_cluster, start_cluster(1)][:: 1 if old_is_primary else -1]
    source, target = Side(primary.bootstrap), Side(standby.bootstrap)

    def on(cluster: DevCluster, *arguments: str) -> str:
        return cli(*arguments, f"--admin={cluster.node(0)['admin']}")

    source.create("orders")
    source.send("orders", 3)
    source.commit("billing", "orders", 2)
    on(primary, "role", "create", "auditors")
    on(standby, "link", "create", "primary", "--standby", f"--from={primary.bootstrap}")
    eventually(lambda: "auditors" in on(standby, "role", "list"), "the role is copied")
    eventually(lambda: target.committed("billing", "orders") == 2, "the offset is copied")
    on(standby, "link", "failover", "primary", "--yes")
    source.send("orders", 2)
    target.send("orders", 1)

    file = tmp_path / "saved.jsonl"
    options = (f"--from={standby.bootstrap}", f"--save={file}", "--yes")
    on(primary, "link", "failback", "promoted", *options)
    headrace("link", "replay", str(file), f"--brokers={standby.bootstrap}")
    assert len(target.records("orders")) == 6
    eventually(lambda: source.records("orders") == target.records("orders"), "it is mirrored")
