"""Password authentication: throttling, password changes and user enumeration."""

from __future__ import annotations

import contextlib
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from support.clients.records import WAIT_SECONDS
from support.nodes.logins import CLUSTER, create_user, http, login_response, start_login
from support.nodes.securedcluster import PASSWORD, TOPIC, as_ann, deliver, settings

pytestmark = pytest.mark.node

SHA_256, SHA_512 = ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512


def accepted(cluster, user: str, password: str) -> set[bool]:
    """Return the set of authentication results across SASL/PLAIN and the HTTP listeners."""
    with start_login(cluster, "PLAIN", f"\0{user}\0{password}") as connection:
        results = {login_response(connection)[0] == 0}
    for port, path in (("admin", "/v1/brokers"), ("registry", "/subjects"), ("proxy", "/topics")):
        with http(cluster, port) as client:
            status = client.get(path, auth=(user, password)).status_code
        assert status in {200, 401}
        results.add(status == 200)
    return results


def set_credential(cluster, user, mechanism, password, *, iterations=4096, salt=None) -> None:
    admin = AdminClient(settings(cluster))
    info = ScramCredentialInfo(mechanism, iterations)
    change = UserScramCredentialUpsertion(user, info, password.encode(), salt)
    admin.alter_user_scram_credentials([change])[user].result(WAIT_SECONDS)


def test_failing_kafka_clients_do_not_lock_out_their_user(secured):
    create_user(secured, "rotated", f"describe {CLUSTER}", f"write topic:{TOPIC}")
    with contextlib.ExitStack() as waiting:
        for attempt in range(120):
            waiting.enter_context(start_login(secured, "PLAIN", f"\0rotated\0old-{attempt}"))
        assert accepted(secured, "rotated", PASSWORD) == {True}
        assert deliver(as_ann(secured, sasl_username="rotated")) is None
    assert accepted(secured, "rotated", PASSWORD) == {True}


def test_failing_http_clients_do_not_lock_out_their_user(secured):
    create_user(secured, "script", f"describe {CLUSTER}")
    passwords = [PASSWORD if attempt % 10 == 9 else "outdated" for attempt in range(300)]
    with http(secured) as client, ThreadPoolExecutor(16) as pool:
        responses = pool.map(
            lambda password: client.get("/v1/brokers", auth=("script", password)), passwords
        )
        statuses = [response.status_code for response in responses]
    assert statuses == [200 if password == PASSWORD else 401 for password in passwords]


def test_plain_and_http_accept_only_the_password_that_was_set_last(secured):
    create_user(secured, "changing", f"describe {CLUSTER}")
    old = PASSWORD
    for mechanism, new in ((SHA_512, "second"), (SHA_256, "third")):
        # Both results are cached from here on.
        assert accepted(secured, "changing", old) == {True}
        assert accepted(secured, "changing", new) == {False}
        set_credential(secured, "changing", mechanism, new)
        assert accepted(secured, "changing", new) == {True}
        assert accepted(secured, "changing", old) == {False}
        old = new


def test_scram_challenges_do_not_reveal_which_users_exist(secured):
    def challenge(user: str, bits: int = 256, extension: str = "") -> tuple[bytes, int]:
        message = f"n,,n={user},r=nonce{extension}"
        with start_login(secured, f"SCRAM-SHA-{bits}", message) as connection:
            fields = login_response(connection)[1].decode().split(",")
        return b64decode(fields[1][2:]), int(fields[2][2:])

    def shape(user: str) -> tuple[int, bool, int]:
        salt, iterations = challenge(user)
        return len(salt), salt.isalnum(), iterations

    set_credential(
        secured, "java", SHA_256, "secret", iterations=8192, salt=b"saltasmadebykafkasjavatool"
    )
    set_credential(secured, "librdkafka", SHA_256, "secret")
    real = {shape(user) for user in ("ann", "java", "librdkafka")}
    assert len(real) == 3
    assert {shape(f"unknown-{number}") for number in range(60)} == real
    for user in ("ann", "unknown"):
        assert challenge(user) == challenge(user)
        variants = challenge(user), challenge(user, 512), challenge(user, 256, ",tokenauth=true")
        assert len({salt[:16] for salt, _ in variants}) == 3
