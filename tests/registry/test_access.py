"""Users and rules of the cluster count at the schema registry, too."""

from __future__ import annotations

import json
import ssl
from typing import TYPE_CHECKING

import httpx
import pytest
from devcluster import headrace
from securedcluster import PASSWORD, secured_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator

BODY = {"schema": '"string"'}


@pytest.fixture(scope="module")
def ann(tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    """Logs in; may do what `allow` says."""
    with secured_cluster(tmp_path_factory.mktemp("secured")) as cluster:
        node, folder = cluster.node(0), cluster.folder
        trusted = ssl.create_default_context(cafile=folder / "secured/ca.crt")
        with httpx.Client(
            base_url=node["registry"], auth=("ann", PASSWORD), verify=trusted, timeout=60
        ) as client:
            client.headers["x-admin"] = node["admin"]
            client.trusted = trusted
            yield client


def allow(client: httpx.Client, *rule: str) -> None:
    headrace("acl", "create", "ann", *rule, "--admin", client.headers["x-admin"])


def test_nobody_gets_in_without_a_login(ann):
    for auth in (None, ("ann", "wrong")):
        with httpx.Client(base_url=ann.base_url, verify=ann.trusted) as other:
            answer = other.get("/subjects", auth=auth)
            assert (answer.status_code, answer.json()["error_code"]) == (401, 401)
            assert "Basic" in answer.headers["www-authenticate"]
            assert other.get("/schemas/types", auth=auth).status_code == 200


def test_each_right_opens_its_endpoints_and_no_other(ann):
    path = "/subjects/orders-value"
    asked = {
        "write": ("POST", f"{path}/versions", BODY),
        "read": ("GET", f"{path}/versions/1", None),
        "describe": ("GET", f"{path}/versions", None),
        "describe_configs": ("GET", "/config/orders-value?defaultToGlobal=true", None),
        "alter_configs": ("PUT", "/config/orders-value", {"compatibility": "NONE"}),
        "delete": ("DELETE", path, None),
    }
    granted: set[str] = set()

    def may(right: str) -> bool:
        method, url, body = asked[right]
        answer = ann.request(method, url, json=body)
        if answer.status_code == 403:
            assert answer.json()["error_code"] == 40301
            assert "User:ann" in answer.json()["message"]
        return answer.status_code != 403

    # a right to more comes with describe, and altering with seeing
    implied = {"describe": {"write", "read", "delete"}, "describe_configs": {"alter_configs"}}
    for right in asked:
        assert may(right) is bool(granted & {right, *implied.get(right, ())})
        allow(ann, right, "subject:orders-*")
        granted.add(right)
        assert may(right)


def test_lists_show_what_may_be_seen(ann):
    for name in ("seen-value", "hidden-value"):
        allow(ann, "write", f"subject:{name}")
        assert ann.post(f"/subjects/{name}/versions", json=BODY).status_code == 200
    admin = ("--admin", ann.headers["x-admin"])
    headrace("acl", "delete", "ann", "write", "subject:hidden-value", *admin)
    allow(ann, "write", "subject:another")
    assert "seen-value" in ann.get("/subjects").json()
    assert "hidden-value" not in ann.get("/subjects").json()
    assert "hidden-value" not in json.dumps(ann.get("/schemas").json())


def test_neither_alias_nor_reference_opens_another_subject(ann):
    secret = json.dumps({"type": "record", "name": "Secret", "fields": []})
    outer = {"type": "record", "name": "Outer", "fields": [{"name": "inner", "type": "Secret"}]}
    needs = [{"name": "Secret", "subject": "vault-value", "version": 1}]
    allow(ann, "write", "subject:vault-value")
    assert ann.post("/subjects/vault-value/versions", json={"schema": secret}).status_code == 200
    rule = ("write", "subject:vault-value", "--admin", ann.headers["x-admin"])
    headrace("acl", "delete", "ann", *rule)
    for right in ("read", "write", "delete", "alter_configs"):
        allow(ann, right, "subject:mine-*")
    assert ann.put("/config/mine-alias", json={"alias": "vault-value"}).status_code == 200
    by_alias = ("GET", "/subjects/mine-alias/versions/1", None)
    by_reference = (
        "POST",
        "/subjects/mine-value/versions",
        {"schema": json.dumps(outer), "references": needs},
    )
    others = [
        ("POST", "/subjects/mine-alias/versions", BODY),
        ("POST", "/compatibility/subjects/mine-alias/versions", BODY),
        ("DELETE", "/subjects/mine-alias/versions/1", None),
        ("DELETE", "/subjects/mine-alias", None),
    ]
    for method, path, body in (by_alias, by_reference, *others):
        assert ann.request(method, path, json=body).status_code == 403, path
    allow(ann, "read", "subject:vault-value")
    for method, path, body in (by_alias, by_reference):
        assert ann.request(method, path, json=body).status_code == 200, path


def test_what_counts_everywhere_needs_a_right_to_the_registry(ann):
    assert ann.put("/config", json={"compatibility": "FULL"}).status_code == 403
    allow(ann, "alter_configs", "registry")
    assert ann.put("/config", json={"compatibility": "FULL"}).status_code == 200


def test_new_clients_find_no_associations_without_any_right(ann):
    assert ann.get("/associations/resources/-/orders?resourceType=topic").json() == []


def test_implicit_reads_need_read_permission(ann):
    allow(ann, "write", "subject::.private:ledger")
    allow(ann, "read", "subject:ledger")
    path = "/subjects/:.private:ledger/versions"
    assert ann.post(path, json=BODY).status_code == 200
    assert ann.post(path, json={"metadata": {}}).status_code == 403
    assert ann.get("/subjects/ledger/versions/1").status_code == 404
    assert ann.post("/subjects/ledger", json=BODY).status_code == 404
    allow(ann, "read", "subject::.private:ledger")
    assert ann.get("/subjects/ledger/versions/1").status_code == 200
