"""Authentication and ACLs in the schema registry."""

from __future__ import annotations

import json
import ssl
from typing import TYPE_CHECKING

import httpx
import pytest

from support.nodes.devcluster import headrace
from support.nodes.securedcluster import PASSWORD, secured_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.node

BODY = {"schema": '"string"'}


@pytest.fixture(scope="module")
def ann(tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    """A client authenticated as a user who starts without permissions."""
    with secured_cluster(tmp_path_factory.mktemp("secured")) as cluster:
        node, directory = cluster.node(0), cluster.folder
        tls_context = ssl.create_default_context(cafile=directory / "secured/ca.crt")
        with httpx.Client(
            base_url=node["registry"], auth=("ann", PASSWORD), verify=tls_context, timeout=60
        ) as client:
            client.headers["x-admin"] = node["admin"]
            client.tls_context = tls_context
            yield client


def allow(client: httpx.Client, *acl: str) -> None:
    headrace("acl", "create", "ann", *acl, "--admin", client.headers["x-admin"])


def test_missing_or_wrong_credentials_are_rejected(ann):
    for auth in (None, ("ann", "wrong")):
        with httpx.Client(base_url=ann.base_url, verify=ann.tls_context, timeout=60) as client:
            response = client.get("/subjects", auth=auth)
            assert (response.status_code, response.json()["error_code"]) == (401, 401)
            assert "Basic" in response.headers["www-authenticate"]
            assert client.get("/schemas/types", auth=auth).status_code == 200


def test_each_permission_allows_only_its_endpoints(ann):
    path = "/subjects/orders-value"
    requests = {
        "write": ("POST", f"{path}/versions", BODY),
        "read": ("GET", f"{path}/versions/1", None),
        "describe": ("GET", f"{path}/versions", None),
        "describe_configs": ("GET", "/config/orders-value?defaultToGlobal=true", None),
        "alter_configs": ("PUT", "/config/orders-value", {"compatibility": "NONE"}),
        "delete": ("DELETE", path, None),
    }
    granted: set[str] = set()

    def is_allowed(permission: str) -> bool:
        method, url, body = requests[permission]
        response = ann.request(method, url, json=body)
        if response.status_code == 403:
            assert response.json()["error_code"] == 40301
            assert "User:ann" in response.json()["message"]
        return response.status_code != 403

    # As in Kafka, some permissions imply the matching describe permission.
    implied = {"describe": {"write", "read", "delete"}, "describe_configs": {"alter_configs"}}
    for permission in requests:
        assert is_allowed(permission) is bool(granted & {permission, *implied.get(permission, ())})
        allow(ann, permission, "subject:orders-*")
        granted.add(permission)
        assert is_allowed(permission)


def test_lists_omit_unauthorized_subjects(ann):
    for name in ("seen-value", "hidden-value"):
        allow(ann, "write", f"subject:{name}")
        assert ann.post(f"/subjects/{name}/versions", json=BODY).status_code == 200
    admin = ("--admin", ann.headers["x-admin"])
    headrace("acl", "delete", "ann", "write", "subject:hidden-value", *admin)
    allow(ann, "write", "subject:another")
    assert "seen-value" in ann.get("/subjects").json()
    assert "hidden-value" not in ann.get("/subjects").json()
    assert "hidden-value" not in json.dumps(ann.get("/schemas").json())


def test_aliases_and_references_do_not_bypass_acls(ann):
    secret = json.dumps({"type": "record", "name": "Secret", "fields": []})
    outer = {"type": "record", "name": "Outer", "fields": [{"name": "inner", "type": "Secret"}]}
    references = [{"name": "Secret", "subject": "vault-value", "version": 1}]
    allow(ann, "write", "subject:vault-value")
    assert ann.post("/subjects/vault-value/versions", json={"schema": secret}).status_code == 200
    acl = ("write", "subject:vault-value", "--admin", ann.headers["x-admin"])
    headrace("acl", "delete", "ann", *acl)
    for permission in ("read", "write", "delete", "alter_configs"):
        allow(ann, permission, "subject:mine-*")
    assert ann.put("/config/mine-alias", json={"alias": "vault-value"}).status_code == 200
    by_alias = ("GET", "/subjects/mine-alias/versions/1", None)
    by_reference = (
        "POST",
        "/subjects/mine-value/versions",
        {"schema": json.dumps(outer), "references": references},
    )
    denied = [
        ("POST", "/subjects/mine-alias/versions", BODY),
        ("POST", "/compatibility/subjects/mine-alias/versions", BODY),
        ("DELETE", "/subjects/mine-alias/versions/1", None),
        ("DELETE", "/subjects/mine-alias", None),
    ]
    for method, path, body in (by_alias, by_reference, *denied):
        assert ann.request(method, path, json=body).status_code == 403, path
    allow(ann, "read", "subject:vault-value")
    for method, path, body in (by_alias, by_reference):
        assert ann.request(method, path, json=body).status_code == 200, path


def test_global_config_needs_registry_permission(ann):
    assert ann.put("/config", json={"compatibility": "FULL"}).status_code == 403
    allow(ann, "alter_configs", "registry")
    assert ann.put("/config", json={"compatibility": "FULL"}).status_code == 200


def test_associations_need_no_permission(ann):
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
