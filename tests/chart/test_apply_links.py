"""The chart's apply job creates links."""

from __future__ import annotations

import json

import pytest

from headrace.cli.app import run
from headrace.cli.kube import commands

from support.nodes.devcluster import headrace

AS_JSON = "--format=json"


@pytest.mark.long
def test_the_job_creates_a_link_once(start_cluster, tmp_path, monkeypatch, capsys):
    source, target = start_cluster(1), start_cluster(1)
    # Only `make test-kube` has a Kubernetes API, which the job needs just to await the rollout.
    monkeypatch.setattr(commands, "Kubernetes", lambda _namespace: None)
    monkeypatch.setattr(commands, "_check_rollout", lambda _kubernetes, _name: None)
    admin = f"--admin={target.node(0)['admin']}"

    def apply() -> list[str]:
        status = run(["kube", "apply", str(tmp_path), "--name=a", "--namespace=a", admin, AS_JSON])
        output = capsys.readouterr()
        assert status == 0, output.err
        return json.loads(output.out)["changes"]

    (tmp_path / "cluster.json").write_text("{}")
    (tmp_path / "security.json").write_text("{}")
    assert apply() == []
    (client_config := tmp_path / "client.properties").write_text("security.protocol=PLAINTEXT\n")
    link = {"name": "dr", "from": source.bootstrap, "client_config": str(client_config)}
    (tmp_path / "links.json").write_text(json.dumps({"links": [link | {"standby": True}]}))
    assert apply() == ["create link dr"]
    assert apply() == []
    (created,) = json.loads(headrace("link", "list", admin, AS_JSON))
    assert (created["mode"], created["servers"]) == ("standby", [source.bootstrap])
