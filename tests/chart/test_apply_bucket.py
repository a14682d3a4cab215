"""The chart's apply job sets the bucket."""

from __future__ import annotations

import json

from headrace.cli.app import run
from headrace.cli.cluster import apply as reconciler
from headrace.cli.kube import commands

from support.nodes.devcluster import headrace

AS_JSON = "--format=json"


def test_the_job_sets_the_bucket_once_and_before_topics(
    start_cluster, tmp_path, monkeypatch, capsys
):
    cluster = start_cluster(1)
    # Only `make test-kube` has a Kubernetes API and a Service that is named after the release.
    monkeypatch.setattr(commands, "Kubernetes", lambda _namespace: None)
    monkeypatch.setattr(commands, "_check_rollout", lambda _kubernetes, _name: None)
    session = reconciler.Session
    monkeypatch.setattr(reconciler, "Session", lambda _, wait: session(cluster.bootstrap, wait))
    admin = f"--admin={cluster.node(0)['admin']}"
    command = ["kube", "apply", str(tmp_path), "--name=a", "--namespace=a", admin, AS_JSON]

    def apply() -> list[str]:
        status = run(command)
        output = capsys.readouterr()
        assert status == 0, output.err
        return json.loads(output.out)["changes"]

    topics = {"clicks": {"config": {"remote.storage.enable": True}}}
    (tmp_path / "cluster.json").write_text(json.dumps({"topics": topics}))
    (tmp_path / "security.json").write_text("{}")
    bucket = tmp_path / "bucket"
    (tmp_path / "bucket-url").write_text(str(bucket))
    assert run(command) != 0
    assert "not an accessible directory" in capsys.readouterr().err
    bucket.mkdir()
    assert apply() == [f"set bucket {bucket.as_uri()}", "created topic clicks"]
    assert apply() == []
    assert json.loads(headrace("storage", "status", admin, AS_JSON))["url"] == bucket.as_uri()
