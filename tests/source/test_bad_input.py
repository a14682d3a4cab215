"""Invalid client files, and servers that are not healthy Kafka brokers."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading

import pytest

from headrace._engine import SourceClient
from headrace.source.client_config import Login, export_client_config, parse_addresses

from support.nodes.migratecheck import error

SECRET = "hunter2-zoë"
SASL = "security.protocol=SASL_SSL\n"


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
    config = Login(**export_client_config(tmp_path / "f")[1]["sasl"])
    assert config.password == SECRET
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


@pytest.mark.parametrize(("iterations", "cause"), [(1, "insecure"), (4096, "did not prove")])
def test_scram_rejects_a_broker_that_does_not_know_the_password(iterations, cause, tmp_path):
    """No real broker behaves like this one."""

    def respond(request):
        challenge = b"r=%sx,s=AAAA,i=%d" % (request.rpartition(b"r=")[2], iterations)
        return {
            18: struct.pack(">hi6h", 0, 2, 17, 1, 1, 36, 0, 0),
            17: struct.pack(">hi", 0, 0),
            36: struct.pack(">hhi", 0, -1, len(challenge)) + challenge,
        }[request[1]]

    def serve():
        with server.accept()[0] as connection, contextlib.suppress(OSError):
            while size := connection.recv(4, socket.MSG_WAITALL):
                request = connection.recv(int.from_bytes(size), socket.MSG_WAITALL)
                response = request[4:8] + respond(request)
                connection.sendall(len(response).to_bytes(4) + response)

    login = "sasl.mechanism=SCRAM-SHA-512\nsasl.username=a\nsasl.password=b"
    (tmp_path / "f").write_text(f"security.protocol=SASL_PLAINTEXT\n{login}")
    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        address = f"127.0.0.1:{server.getsockname()[1]}"
        assert cause in error("--from", address, "--client-config", tmp_path / "f")


@pytest.mark.parametrize("api", ["Produce", "OffsetCommit", "CreateTopics", "DeleteAcls"])
def test_client_sends_no_request_that_writes(api):
    with socket.create_server(("127.0.0.1", 0)) as server, pytest.raises(OSError, match="unknown"):
        SourceClient("{}", 1).call(server.getsockname(), api, "{}")
