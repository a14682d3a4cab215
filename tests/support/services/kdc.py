"""An MIT Kerberos KDC on loopback, with a realm and a foreign realm that it trusts."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import struct
import subprocess
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import pytest

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.freeport import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

REALM, FOREIGN_REALM = "EXAMPLE.TEST", "CORP.TEST"
# Java looks the address up in /etc/hosts. The other clients use it as it is.
BROKER_PRINCIPALS = ("kafka/127.0.0.1", "kafka/localhost")
LOGIN_MODULE = "com.sun.security.auth.module.Krb5LoginModule"
# No setting leaves a reason to query DNS.
KRB5_CONF = f"""[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
udp_preference_limit = 1
[domain_realm]
localhost = {REALM}
127.0.0.1 = {REALM}
[realms]
"""
KDC_CONF = """[kdcdefaults]
kdc_listen = {address}
kdc_tcp_listen = {address}
[logging]
default = FILE:{directory}/kdc.log
[realms]
"""


@dataclass
class Kdc:
    directory: Path
    port: int = field(default_factory=free_port)
    process: subprocess.Popen[bytes] | None = None

    def create(self) -> None:
        address = f"127.0.0.1:{self.port}"
        client, server = KRB5_CONF, KDC_CONF.format(address=address, directory=self.directory)
        for realm in (REALM, FOREIGN_REALM):
            client += f"{realm} = {{\nkdc = {address}\n}}\n"
            database = self.directory / realm
            server += (
                f"{realm} = {{\ndatabase_name = {database}\nkey_stash_file = {database}.k\n}}\n"
            )
        (self.directory / "krb5.conf").write_text(client)
        (self.directory / "kdc.conf").write_text(server)
        for realm in (REALM, FOREIGN_REALM):
            run("/usr/sbin/kdb5_util", "-r", realm, "-P", "master", "create", "-s")
            self.admin("addprinc", "-pw", "trust", f"krbtgt/{REALM}@{FOREIGN_REALM}", realm=realm)

    def start(self) -> None:
        command = ["/usr/sbin/krb5kdc", "-n", "-r", REALM, "-r", FOREIGN_REALM]
        self.process = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        eventually(self._is_listening, "the KDC listens")

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(WAIT_SECONDS)

    def admin(self, *command: object, realm: str = REALM) -> None:
        run("/usr/sbin/kadmin.local", "-r", realm, "-p", "admin", *command)

    def add(self, *principals: str, options: tuple[str, ...] = ()) -> Path:
        """Create principals, and return a keytab with their keys."""
        keytab = self.directory / f"{principals[0].replace('/', '_')}.keytab"
        for name in principals:
            realm = name.partition("@")[2] or REALM
            self.admin("addprinc", "-randkey", "+requires_preauth", *options, name, realm=realm)
            self.admin("ktadd", "-k", keytab, name, realm=realm)
        return keytab

    def log_in(self, principal: str, keytab: Path | None = None) -> dict[str, str]:
        """Return an environment with the principal's ticket. Without `keytab`, create it first."""
        keytab = keytab or self.add(principal)
        cache = f"FILE:{keytab.with_suffix('.tickets')}"
        run("kinit", "-k", "-t", keytab, "-c", cache, principal)
        return {**os.environ, "KRB5CCNAME": cache}

    def logins(self, principal: str) -> int:
        """Return how many ticket-granting tickets the principal has obtained."""
        lines = (self.directory / "kdc.log").read_text().splitlines()
        return sum("AS_REQ" in x and "ISSUE" in x and f" {principal}@" in x for x in lines)


def run(*command: object, **options: object) -> str:
    arguments = list(map(str, command))
    process = subprocess.run(
        arguments, check=False, capture_output=True, text=True, timeout=120, **options
    )
    assert process.returncode == 0, f"{arguments}\n{process.stdout}\n{process.stderr[-4000:]}"
    return process.stdout


@contextlib.contextmanager
def running_kdc(directory: Path) -> Iterator[Kdc]:
    """Run a KDC. This process and its children use it instead of the system's configuration."""
    kdc = Kdc(directory)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KRB5_CONFIG", str(directory / "krb5.conf"))
        patch.setenv("KRB5_KDC_PROFILE", str(directory / "kdc.conf"))
        patch.setenv("KRB5CCNAME", f"FILE:{directory}/no-tickets")
        patch.setenv("KRB5_CLIENT_KTNAME", f"FILE:{directory}/no-keytab")
        patch.setenv("JAVA_TOOL_OPTIONS", f"-Djava.security.krb5.conf={directory}/krb5.conf")
        kdc.create()
        try:
            kdc.start()
            yield kdc
        finally:
            kdc.stop()


def jaas(principal: str, keytab: Path) -> str:
    options = f'useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}"'
    return f"{LOGIN_MODULE} required {options};"


def kcat(environment: dict[str, str], address: str, *arguments: str, stdin: str = "") -> str:
    """Run kcat with the ticket of `Kdc.log_in`. The protocol is SASL_PLAINTEXT unless it is set."""
    settings = ("security.protocol=SASL_PLAINTEXT", "sasl.kerberos.min.time.before.relogin=0")
    options = [word for setting in settings for word in ("-X", setting)]
    return run("kcat", "-b", address, *options, *arguments, env=environment, input=stdin)


def make_keytab(*principals: str) -> bytes:
    """Return a keytab with made-up keys, for tests without a KDC."""
    keytab = b"\x05\x02"
    for principal in principals:
        name, realm = principal.split("@")
        fields = [text.encode() for text in (realm, *name.split("/"))]
        entry = struct.pack(">H", len(fields) - 1)
        entry += b"".join(struct.pack(">H", len(text)) + text for text in fields)
        # The name's type, a timestamp, the key's version, its type (AES-256) and the key.
        entry += struct.pack(">IIBHH32s", 1, 0, 1, 18, 32, b"key of " + name.encode())
        keytab += struct.pack(">i", len(entry)) + entry
    return keytab


def kerberos_node(directory: Path, kerberos: dict[str, object]) -> Path:
    """Write the configuration of a node with a GSSAPI listener, and return its path."""
    listener = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanisms": ["GSSAPI"]}
    kafka, rpc, admin = ({"address": "127.0.0.1", "port": free_port()} for _ in range(3))
    node = {
        "data_directory": str(directory / "data"),
        "kafka_api": [kafka | listener],
        "rpc_server": rpc,
        "admin": admin,
        **dict.fromkeys(("schema_registry", "http_proxy", "console")),
        "kerberos": kerberos,
    }
    (file := directory / "headrace.yaml").write_text(json.dumps({"headrace": node}, indent=2))
    return file
