"""The admin commands check broker certificates as librdkafka does with the same client file."""

import asyncio
import contextlib
import os
import ssl
import subprocess

import pytest

from support.nodes.forkedcli import run_cli

OPENSSL = """
new() { n=$1; shift; openssl req -x509 -newkey rsa:2048 -nodes -keyout $n.key -out $n.crt "$@"; }
leaf() { new "$@" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE; }
new ca -subj /CN=ca
leaf subject -subj /CN=localhost
leaf revoked -subj /CN=localhost
leaf other -subj /CN=elsewhere
leaf overridden -subj /CN=localhost -addext subjectAltName=DNS:elsewhere
new stranger -subj /CN=localhost
printf '[ca]\\ndefault_ca=d\\n[d]\\ndatabase=index\\ncrlnumber=number\\ndefault_md=sha256\\n' >cnf
touch index && echo 01 >number
sign="openssl ca -config cnf -cert ca.crt -keyfile ca.key"
$sign -revoke revoked.crt && $sign -gencrl -crldays 9 -out ca.crl
"""


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("pki")
    subprocess.run(["sh", "-ec", OPENSSL], cwd=directory, check=True, capture_output=True)
    return directory


async def list_topics_through_tls(broker, context, directory):
    async def pipe(reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(65536):
                writer.write(data)

    async def relay(reader, writer):
        responses, requests = await asyncio.open_connection(*broker.split(":"))
        await asyncio.gather(pipe(reader, requests), pipe(responses, writer))

    async with await asyncio.start_server(relay, "127.0.0.1", ssl=context) as server:
        address = f"localhost:{server.sockets[0].getsockname()[1]}"
        env = os.environ | {"HEADRACE_CLIENT_CONFIG": "client.properties"}
        return await asyncio.to_thread(
            run_cli, "topic", "list", "-b", address, env=env, cwd=directory
        )


@pytest.mark.parametrize(
    ("name", "setting", "is_accepted"),
    [
        ("subject", "", True),
        ("other", "", False),
        ("overridden", "", False),
        ("other", "ssl.endpoint.identification.algorithm=none", True),
        ("stranger", "", False),
        ("stranger", "enable.ssl.certificate.verification=false", True),
        ("subject", "ssl.crl.location=ca.crl", True),
        ("revoked", "ssl.crl.location=ca.crl", False),
    ],
)
def test_broker_certificate(bootstrap, pki, name, setting, is_accepted):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki / f"{name}.crt", pki / f"{name}.key")
    (pki / "client.properties").write_text(
        f"security.protocol=ssl\nssl.ca.location=ca.crt\n{setting}"
    )
    result = asyncio.run(list_topics_through_tls(bootstrap.split(",")[0], context, pki))
    assert (result.returncode == 0) == is_accepted, result.stderr
    assert is_accepted or "cannot verify the broker's certificate" in result.stderr
