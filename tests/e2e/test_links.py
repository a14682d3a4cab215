"""`headrace_links` on real hosts. The source is a second broker process on the first host."""

from __future__ import annotations

import json

import pytest
from linking import Side
from records import eventually

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
TOPIC = "linked"
DIRECTORY = "/srv/source"
PORTS = {"kafka_api": 19092, "rpc_server": 19093, "admin": 19094}


@pytest.fixture
def source(hosts):
    host, address = hosts.names[0], hosts.cluster["nodes"][0]["admin"].split(":")[0]
    config = {name: {"address": address, "port": port} for name, port in PORTS.items()}
    config |= {"kafka_api": [config["kafka_api"]], "data_directory": f"{DIRECTORY}/data"}
    config |= {"node_id": 0, "developer_mode": True, "shards": 1}
    config |= {
        name: {"address": "127.0.0.1", "port": port}
        for port, name in enumerate(("schema_registry", "http_proxy", "console"), 19095)
    }
    file = f"{DIRECTORY}/headrace.yaml"
    hosts.run(host, f"mkdir {DIRECTORY} && echo '{json.dumps({'headrace': config})}' >{file}")
    hosts.run(host, f"systemd-run --unit source headrace start --config {file}")
    yield Side(f"{address}:{PORTS['kafka_api']}")
    hosts.run(host, f"systemctl stop source && rm -r {DIRECTORY}")


def test_playbook_creates_a_link_that_can_be_switched(hosts, source):
    def link(arguments: str) -> str:
        return hosts.run(hosts.names[1], f"headrace link {arguments}")

    source.send(source.create(TOPIC), 3)
    variables = {"headrace_links": {"old": {"from": source.bootstrap, "topics": [TOPIC]}}}
    options = ("--tags=cluster", f"--extra-vars={json.dumps(variables)}")
    for changes in (1, 0):
        assert sum(hosts.play("site.yml", *options).must_pass().changed.values()) == changes
    target = Side(hosts.bootstrap)
    assert target.send(TOPIC, 1, enable_idempotence=True) == [3]
    link("switch old --force")
    assert target.send(TOPIC, 1) == [4]
    eventually(lambda: source.records(TOPIC) == target.records(TOPIC), "the source has followed")
    link("end-reverse old --yes")
    link("delete old --yes")
    target.delete(TOPIC)
