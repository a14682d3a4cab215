"""A link that the chart creates, from a release with TLS and authentication."""

from __future__ import annotations

import json

from support.kube.kubecluster import poll, run
from support.kube.kubecontrollers import issue_certificate

PASSWORD = "for the link alone"
SOURCE = "source.default.svc.cluster.local:9093"
TARGET = "target.default.svc.cluster.local:9092"
CLIENT_CONFIG = f"""security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-256
sasl.username=admin
sasl.password={PASSWORD}
ssl.ca.location=/etc/headrace-links/old/ca.crt
"""


def test_link_forwards_writes_and_survives_its_pod(kube, new_release, tmp_path):
    names = [
        "*.source-nodes.default.svc.cluster.local",
        "source",
        "source.default.svc.cluster.local",
    ]
    request = {"secretName": "source", "dnsNames": names, "uris": ["urn:headrace:cluster:source"]}
    ca_file = issue_certificate(kube, request, tmp_path)
    kube.kubectl(
        *("create", "secret", "generic", "source-login", f"--from-file=ca.crt={ca_file}"),
        f"--from-literal=password={PASSWORD}",
        f"--from-literal=client.properties={CLIENT_CONFIG}",
    )
    small = ("replicas=1", "cpu=1", "memory=1Gi")
    source, target = new_release("source", disks=1), new_release("target", disks=1)
    source.upgrade(
        *small,
        *("tls.secretName=source", "security.superuserSecret=source-login"),
        "topics.orders.partitions=1",
    )
    at_source = [*kube.kcat(SOURCE, ca_file, "admin", PASSWORD), "-t", "orders"]
    at_target = kube.inside("kcat", "-b", TARGET, "-m", "30", "-t", "orders")
    run(*at_source, "-P", input="mirrored")

    link = {"from": SOURCE, "clientConfigSecret": {"name": "source-login"}, "topics": ["orders"]}
    target.upgrade(*small, values={"links": {"old": link}})
    run(*at_target, "-P", input="forwarded")
    assert PASSWORD not in target.helm("get", "all", "target")

    kube.kubectl("delete", "pod", "target-0")
    target.wait(1)
    poll(lambda: "target" in run(*at_target, "-L", expected=(0, 1)), "the service has an endpoint")
    run(*at_target, "-P", input="restarted")
    target.headrace("link", "switch", "old", "--force")
    # A later upgrade must not undo the switch.
    target.upgrade(*small, values={"links": {"old": link}})
    status = json.loads(target.headrace("link", "status", "old", "--format", "json"))
    assert status["topic_states"] == {"reversed": 1}
    run(*at_target, "-P", input="switched")
    for kcat in (at_target, at_source):
        records = run(*kcat, "-C", "-c", "4", "-o", "beginning", "-q").split()
        assert records == ["mirrored", "forwarded", "restarted", "switched"]
