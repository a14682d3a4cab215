"""Kerberos settings in client files, and the reading of keytabs."""

from __future__ import annotations

import base64
import struct
from pathlib import Path

import pytest

from headrace.readers.keytab import read_keytab
from headrace.readers.textfile import InputError
from headrace.source.client_config import client_security, export_client_config

from support.services.kdc import LOGIN_MODULE, make_keytab

MOVER, OTHER = "mover/host@EXAMPLE.COM", "other@EXAMPLE.COM"
JAAS = f"sasl.jaas.config={LOGIN_MODULE} required"


@pytest.fixture(autouse=True)
def keytabs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("own").write_bytes(make_keytab(MOVER, MOVER))
    Path("shared").write_bytes(make_keytab(MOVER, OTHER, MOVER))


def login(text: str) -> dict:
    Path("client").write_text(f"security.protocol=SASL_PLAINTEXT\n{text}")
    return export_client_config(Path("client"))[1]["sasl"]


@pytest.mark.parametrize(
    ("text", "service"),
    [
        (f'{JAAS} useKeyTab=true keyTab="shared" principal="{MOVER}" serviceName=bus;', "bus"),
        (f'{JAAS} keyTab="file:shared" principal="mover/host";', "kafka"),
        (f"sasl.kerberos.keytab=shared\nsasl.kerberos.principal={MOVER}", "kafka"),
        ("sasl.kerberos.keytab=own\nsasl.kerberos.service.name=bus", "bus"),
        (f'{JAAS} keyTab="/elsewhere";\nsasl.kerberos.keytab=own', "kafka"),
    ],
)
def test_only_the_principals_keys_are_exported(text, service):
    sasl = login(text)
    assert (sasl["mechanism"], sasl["username"]) == ("GSSAPI", MOVER)
    keytab = base64.b64encode(Path("own").read_bytes()).decode()
    assert sasl["extensions"] == {"service_name": service, "keytab": keytab}


@pytest.mark.parametrize("text", [f"{JAAS} useTicketCache=true;", "sasl.mechanism=GSSAPI"])
def test_ticket_cache_needs_no_keytab(text):
    assert login(text)["extensions"] == {"service_name": "kafka"}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("sasl.kerberos.keytab=shared", f"which has {MOVER}, {OTHER}"),
        (f"sasl.kerberos.keytab=own\nsasl.kerberos.principal={OTHER}", "to a principal of own"),
        ("sasl.kerberos.keytab=client", "is not a keytab"),
        ("sasl.username=ann\nsasl.password=secret", "for a password, set another mechanism"),
    ],
)
def test_errors_name_the_cause(text, cause):
    with pytest.raises(InputError, match=cause):
        login(text)


def test_other_commands_refuse_kerberos():
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.kerberos.keytab": "own"}
    with pytest.raises(InputError, match="not supported by this command"):
        client_security(Path("client"), settings)


def test_deleted_entries_are_skipped_and_truncation_is_reported():
    whole, file = make_keytab(MOVER), Path("keytab")
    file.write_bytes(whole[:2] + struct.pack(">i", -9) + bytes(9) + whole[2:] + bytes(8))
    assert read_keytab(file) == {MOVER: whole}
    for damaged in (*(whole[:size] for size in range(3, len(whole))), whole[:2] + b"\x7f" * 8):
        file.write_bytes(damaged)
        with pytest.raises(InputError, match="truncated"):
            read_keytab(file)
