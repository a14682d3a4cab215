"""Copying ACLs and quotas, logging in to the source, and keeping its credentials secret."""

from __future__ import annotations

import json
import tarfile
from functools import partial
from pathlib import Path

import httpx
import pytest

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.linking import Link, Side
from support.nodes.logins import create_user, http
from support.nodes.securedcluster import PASSWORD, settings

USER = "mirror-maker-7"
# The permissions that the documentation asks for.
GRANTS = (
    *(f"{operation} topic:*" for operation in ("read", "write", "describe_configs")),
    "read group:*",
    *(f"{operation} cluster:kafka-cluster" for operation in ("describe", "describe_configs")),
)
ACLS, QUOTAS = "/v1/security/acls", "/v1/security/quotas"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("secured"), 1, secured=True)
    try:
        create_user(cluster, USER, *GRANTS)
        yield cluster
    finally:
        cluster.down()


@pytest.fixture
def link(link_name, secured, target_cluster):
    source = Side(secured.bootstrap, settings(secured))
    with Link(link_name, source, target_cluster).removed_afterward() as new:
        yield new


@pytest.fixture
def login(secured, tmp_path):
    """Return a function that writes a client file and returns the options that name it."""

    def write(**overrides):
        fields = {"sasl_username": USER, "sasl_password": PASSWORD, **overrides}
        lines = (f"{key}={value}\n" for key, value in settings(secured, **fields).items())
        (tmp_path / "client.properties").write_text("".join(lines))
        return "--client-config", tmp_path / "client.properties"

    return write


@pytest.fixture
def there(secured):
    with http(secured) as client:
        yield client


@pytest.fixture
def here(target_cluster):
    with httpx.Client(base_url=f"http://{target_cluster.node(0)['admin']}", timeout=60) as client:
        yield client


def allow(api, user, resource, resource_type="topic", **fields):
    rule = {"principal": f"User:{user}", "operation": "read", "resource": resource}
    body = {"rules": [rule | {"resource_type": resource_type, **fields}]}
    api.post(ACLS, json=body).raise_for_status()


def revoke(api, user):
    for acl in acls_of(api, user):
        api.delete(ACLS, params=acl).raise_for_status()


def acls_of(api, user):
    return api.get(ACLS, params={"principal": f"User:{user}"}).raise_for_status().json()


def resources(api, user):
    return sorted(acl["resource"] for acl in acls_of(api, user))


def test_acls_are_copied_for_mirror_topics_only(link, login, here, there):
    here.put("/v1/cluster_config", json={"upsert": {"audit.log.enable": True}}).raise_for_status()
    user, prefix = link.name, f"{link.name}."
    topic, other = link.topic(), link.topic("other")
    local = link.target.create(f"{prefix}local")
    allow(here, user, other)
    for resource in (topic, other, local, "not-selected"):
        allow(there, user, resource)
    allow(there, user, "billing", "group")
    allow(there, user, "kafka-cluster", "cluster", operation="alter")
    allow(there, "prefixed", prefix, pattern="prefixed")
    link.create(*login())
    assert resources(here, user) == ["billing", topic, other]
    assert resources(here, "prefixed") == [topic, other]
    assert link.problems().keys() == {"acl_not_copied", "acl_narrowed", "acls_not_enforced"}

    revoke(there, user)
    link.sync()
    assert resources(here, user) == [other], "only what the link copied is deleted"
    eventually(lambda: "DELETE acls" in str(link.target.records("__audit_log")), "it is audited")

    link.run("switch", "--force", "--topic", topic)
    revoke(there, "prefixed")
    allow(there, user, topic, permission="deny")
    link.sync()
    assert resources(here, "prefixed") == [topic], "a switched topic keeps its ACLs"
    assert resources(here, user) == [other]


def test_access_stays_here_after_a_switch_and_returns_once_it_is_equal(link, login, here, there):
    user, topic = link.name, link.topic()
    link.topic("other")

    def grant():
        allow(there, user, topic)
        allow(there, user, "billing", "group")

    grant()
    link.create(*login())
    link.run("switch", "--force", "--topic", topic)
    revoke(there, user)
    allow(there, user, "*", "group", permission="deny")
    allow(there, f"{user}-new", "shipping", "group")
    link.sync()
    assert resources(here, user) == ["billing", topic]
    assert resources(here, f"{user}-new") == ["shipping"], "new applications are still copied"

    assert any(user in warning for warning in link.json("switch", "--back")["warnings"])
    link.sync()
    assert resources(here, user) == ["billing", topic]
    revoke(there, user)
    grant()
    link.sync()
    assert "access_differs" not in link.problems()
    revoke(there, user)
    link.sync()
    assert resources(here, user) == []


def test_standby_follows_roles_and_registry_acls(link, login, here, there):
    roles, topic = "/v1/security/roles", link.topic()

    def assign(role, change, name):
        body = {change: [{"name": name, "principal_type": "User"}]}
        there.post(f"{roles}/{role}/members", json=body).raise_for_status()

    def members(role):
        return [member["name"] for member in here.get(f"{roles}/{role}/members").json()["members"]]

    for role in ("temps", "admins"):
        there.post(roles, json={"role": role}).raise_for_status()
        assign(role, "add", "intern")
    here.post(roles, json={"role": "admins"}).raise_for_status()
    allow(here, "", "kafka-cluster", "cluster", principal="RedpandaRole:admins", operation="alter")
    allow(there, "", topic, principal="RedpandaRole:temps", permission="deny")
    allow(there, link.name, "orders-value", "subject")
    for api in (here, there):
        allow(api, f"{link.name}-both", topic)
    allow(here, f"{link.name}-extra", topic)
    link.create(*login(), "--standby", "--topic", "_schemas")
    assert (members("temps"), resources(here, link.name)) == (["intern"], ["orders-value"])
    assert (members("admins"), link.problems()["role_not_copied"]) == ([], ["admins"])
    assert 'code="role_not_copied"' in here.get("/metrics").text

    assign("temps", "remove", "intern")
    assign("temps", "add", "ann")
    revoke(there, link.name)
    revoke(there, f"{link.name}-both")
    link.sync()
    assert resources(here, f"{link.name}-both") == []
    assert f"User:{link.name}-extra" in link.problems()["local_acls"]
    assert (members("temps"), resources(here, link.name)) == (["ann"], [])

    link.run("failover", "--yes")
    link.run("resume")
    for role in ("temps", "admins"):
        there.delete(f"{roles}/{role}").raise_for_status()
    link.wait_for_end(link.topic("later"), 0)
    link.sync()
    assert members("temps") == ["ann"]


def test_quotas_are_copied_without_replacing_local_ones(link, login, here, there):
    def put(api, user, **limits):
        api.put(QUOTAS, json={"user": user, "limits": limits}).raise_for_status()

    def limits():
        quotas = here.get(QUOTAS).json()
        return {q["user"]: {k: v for k, v in q["limits"].items() if v} for q in quotas}

    link.topic()
    put(here, "both", producer_byte_rate=5000)
    put(there, "both", producer_byte_rate=1000, consumer_byte_rate=2000)
    put(there, "new", request_percentage=12.5)
    link.create(*login(), "--no-acls")
    assert limits() == {
        "both": {"producer_byte_rate": 5000, "consumer_byte_rate": 2000},
        "new": {"request_percentage": 12.5},
    }
    assert link.problems().keys() == {"quota_not_copied"}
    put(there, "both")
    put(there, "new", request_percentage=50)
    link.sync()
    assert limits() == {"both": {"producer_byte_rate": 5000}, "new": {"request_percentage": 50}}


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_sasl_over_tls(link, login, mechanism):
    topic = link.topic()
    created = link.create(*login(sasl_mechanism=mechanism), "--no-acls")
    assert (created["protocol"], created["mechanism"]) == ("SASL_SSL", mechanism)
    assert link.target.send(topic, 2) == [0, 1]
    assert link.source.bounds(topic) == (0, 2)


def test_missing_permissions_are_named(link, login, secured):
    topic = link.topic()
    create_user(secured, link.name, f"describe topic:{topic}")
    created = link.create(*login(sasl_username=link.name))
    messages = {problem["code"]: problem["message"] for problem in created["problems"]}
    assert "DescribeConfigs on the topic" in messages["topic_not_synced"]
    assert "--no-acls" in messages["acls_not_synced"]
    assert "--no-quotas" in messages["quotas_not_synced"]
    assert created["topics"] == [], "without its retention, a mirror could delete records early"


@pytest.mark.long
def test_changed_password_is_reported_until_the_link_is_updated(link, login, secured, there):
    topic = link.topic()
    create_user(secured, link.name, *GRANTS)
    link.create(*login(sasl_username=link.name), "--no-acls")
    body = {"password": "another password"}
    there.put(f"/v1/security/users/{link.name}", json=body).raise_for_status()
    secured.kill(0)
    secured.restart_stopped()
    eventually(lambda: "authentication" in link.run("status"), "the status shows the refusal")
    link.source.send(topic, 2)
    link.run("update", *login(sasl_username=link.name, sasl_password="another password"))
    link.wait_for_end(topic, 2)


def test_credentials_appear_in_no_output(link, login, here, secured, tmp_path):
    # Other tests copy the ACLs of USER, whose name is then no secret.
    user, wrong = "mirror-maker-8", "not-the-s3cret"
    create_user(secured, user, *GRANTS)
    login = partial(login, sasl_username=user)
    here.put("/v1/cluster_config", json={"upsert": {"audit.log.enable": True}}).raise_for_status()
    link.topic()
    outputs = [link.run("create", *login(sasl_password=wrong), status=3)]
    assert "authentication" in outputs[0]
    outputs.append(json.dumps(link.create(*login(), "--no-acls")))
    outputs.append(link.run("update", *login(sasl_password=wrong), status=3))
    assert link.json("update", *login()) == {"changes": []}
    assert "not sent to new servers" in link.refusal("update", "--from", link.target.bootstrap)
    outputs += [link.run("status"), here.get("/v1/links").text, here.get("/metrics").text]

    sasl = {"mechanism": "PLAIN", "username": user, "password": PASSWORD}
    for fields in (
        {"security": {"sasl": sasl | {"mechanism": PASSWORD}}},
        {"security": {"sasl": sasl | {"password": [PASSWORD]}}},
        {"security": {"sasl": sasl | {"secret": PASSWORD}}},
        {"security": {"sasl": sasl, "tls": {"identity_pem": PASSWORD, "ca_pem": PASSWORD}}},
        {"security": PASSWORD},
        {"servers": [f"{user}:{PASSWORD}@127.0.0.1:1"]},
    ):
        body = {"name": "invalid", "servers": [link.source.bootstrap], **fields}
        response = here.post("/v1/links", json=body)
        assert response.status_code == 400, response.text
        outputs.append(response.text)
    outputs.append(here.post("/v1/links", content=json.dumps({"security": sasl})[:-1]).text)

    def audit_log():
        text = str(link.target.records("__audit_log"))
        return text if f"/v1/links/{link.name}/pause" in text else None

    link.run("pause")
    eventually(lambda: "__audit_log" in link.target.partitions(), "the audit log exists")
    outputs.append(eventually(audit_log, "the audit log has the link's events"))
    assert link.source.bootstrap in outputs[-1]
    assert f"Link:{link.name}" in outputs[-1]
    node = link.cluster.node(0)
    addresses = ("--admin", link.admin, "--brokers", link.target.bootstrap)
    outputs.append(headrace("cluster", "backup", "-", *addresses, "--registry", node["registry"]))
    headrace("debug", "bundle", "--admin", link.admin, "--output", str(tmp_path / "bundle.tgz"))
    with tarfile.open(tmp_path / "bundle.tgz") as bundle:
        files = (bundle.extractfile(entry) for entry in bundle if entry.isfile())
        outputs.append("".join(file.read().decode(errors="replace") for file in files))
    assert link.name in outputs[-1]
    outputs.append((Path(node["dir"]) / "log").read_text())
    for output in outputs:
        assert not [secret for secret in (PASSWORD, wrong, user) if secret in output], output
