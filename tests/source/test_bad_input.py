"""Invalid client files, and servers that are not healthy Kafka brokers."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st
from migratecheck import error

from headrace.source import messages, sasl
from headrace.source.client_config import Login, load_client_config, parse_addresses
from headrace.source.codec import Decoder, encode
from headrace.source.errors import AuthenticationError, MalformedError

SECRET = "hunter2-zoë"
SASL = "security.protocol=SASL_SSL\n"
APIS = [api for api in vars(messages).values() if isinstance(api, messages.Api)]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"{SASL}sasl.jaas.config=a.Krb5LoginModule required useKeyTab=true;", "Kerberos"),
        (f"{SASL}sasl.mechanism=AWS_MSK_IAM", "line 2: sasl.mechanism: AWS IAM"),
        (f"{SASL}sasl.mechanism=PLAIN sasl.password={SECRET}", "mechanism is not supported"),
        (f"{SASL}sasl.mechanism=PLAIN\nsasl.password={SECRET}", "needs a username"),
        (f"{SASL}sasl.mechanism=OAUTHBEARER", "token.endpoint.url"),
        (f'{SASL}sasl.jaas.config=a.B required password="{SECRET};', "line 2: expected"),
        (f'{SASL}sasl.jaas.config=a.B required\n password="{SECRET}";', "backslash"),
        (f"{SASL}sasl.mechanism=PLAIN\nsasl.username=${{env:USER}}", "placeholder"),
        (f"sasl.password={SECRET}", "no security.protocol"),
        (f"security.protocol={SECRET}", "expected one of PLAINTEXT"),
        ("security.protocol=SSL\nssl.truststore.certificates=x", "no valid certificate"),
        (f"bootstrap.servers=ann:{SECRET}@a:1", "credentials belong"),
        ("bootstrap.servers=a:99999", "expected HOST:PORT"),
        ("acks=all", "pass --from"),
    ],
)
def test_client_file_errors_name_the_cause(tmp_path, text, cause):
    (tmp_path / "f").write_text(text)
    assert cause in error("--client-config", tmp_path / "f", status=2, secrets=(SECRET,))


def test_credentials_are_not_in_the_representation_of_a_configuration(tmp_path):
    text = f"{SASL}sasl.mechanisms=plain\nsasl.username={SECRET}\nsasl.password={SECRET}"
    (tmp_path / "f").write_text(text)
    config = load_client_config(tmp_path / "f")
    assert config.login.password == SECRET
    assert SECRET not in repr(config)


def test_address_forms():
    addresses = parse_addresses("--from", "SASL_SSL://a.b:1, [::1]:2,c")
    assert list(map(str, addresses)) == ["a.b:1", "[::1]:2", "c:9092"]


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "not from a Kafka listener"),
        (b"\0\0\0\4\0\0\0\7", "not from a Kafka listener"),
        (b"\0\0\0\x0a\0\0\0\1\0\0\x7f\xff\xff\xff", "truncated"),
        (b"\0\0\1\0", "closed the connection"),
    ],
)
def test_servers_that_do_not_speak_kafka(response, cause):
    def serve():
        with server.accept()[0] as connection:
            connection.recv(1024)
            connection.sendall(response)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        assert cause in error("--from", f"127.0.0.1:{server.getsockname()[1]}")


def test_closed_and_silent_ports():
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{server.getsockname()[1]}"
        assert error("--from", address) == f"error: cannot read from {address}: connection refused"
        server.listen()
        assert "no response" in error("--from", address, "--timeout", "0.1")


@pytest.mark.parametrize(("iterations", "cause"), [(1, "not secure"), (4096, "did not prove")])
def test_scram_rejects_a_broker_that_does_not_know_the_password(iterations, cause):
    async def impostor(message: bytes) -> bytes:
        return b"r=%sx,s=AAAA,i=%d" % (message.rpartition(b"r=")[2], iterations)

    with pytest.raises(AuthenticationError, match=cause):
        asyncio.run(sasl.authenticate(Login("SCRAM-SHA-512", "a", "b"), impostor, 1))


def test_client_knows_only_requests_that_read():
    others = {api.name for api in APIS if "Describe" not in api.name and "List" not in api.name}
    assert others == {"ApiVersions", "Metadata", "SaslHandshake", "SaslAuthenticate"}


@pytest.mark.random
@given(st.sampled_from(APIS), st.binary(max_size=200))
def test_any_response_is_decoded_or_rejected(api, data):
    with contextlib.suppress(MalformedError):
        assert Decoder(data, flexible=api.flexible).read(api.response).keys() == api.response.keys()


@pytest.mark.parametrize("length", [0, 126, 127, 20_000])
def test_compact_lengths(length):
    assert Decoder(encode("string", "x" * length, flexible=True), flexible=True).read("string") == (
        "x" * length
    )
