"""Preflight's check of a keytab."""

from __future__ import annotations

import pytest

from support.hosts.ansibleplugins import load, variables
from support.services.kdc import make_keytab

kerberos, settings = load("plugin_utils.kerberos"), load("plugin_utils.settings")
HOST = {
    "security": True,
    "advertised_address": "Broker-1.example.com",
    "kerberos_keytab": "/keytabs/broker-1",
    "kerberos_realm": "EXAMPLE.COM",
}
OWN = make_keytab("kafka/broker-1.example.com@EXAMPLE.COM")
OTHER = make_keytab("kafka/broker-2.example.com@EXAMPLE.COM")
OUTSIDE = {"name": "outside", "port": 9094, "advertised_address": "kafka-1.example.net"}


@pytest.mark.parametrize(
    ("keytab", "changes", "problem", "warning"),
    [
        (OWN, {}, "", ""),
        (OWN, {"listeners": [OUTSIDE]}, "", "no key for kafka/kafka-1.example.net"),
        (OWN, {"listeners": [OUTSIDE | {"sasl_mechanisms": ["PLAIN"]}]}, "", ""),
        (OWN, {"listeners": [OUTSIDE | {"security_protocol": "SSL"}]}, "", ""),
        (OWN, {"advertised_address": "10.0.0.1"}, "", "resolve it to broker-1.example.com"),
        (OTHER, {"dns_names": ["broker-2.example.com"]}, "", "resolve it to broker-2.example.com"),
        (OTHER, {}, "no key for kafka/broker-1.example.com, only for kafka/broker-2", ""),
        (OWN, {"kerberos_service_name": "bus"}, "no key for bus/broker-1.example.com", ""),
        (OWN, {"kerberos_service_name": "bus", "advertised_address": "10.0.0.1"}, "no key", ""),
        (OWN, {"kerberos_realm": None}, "needs headrace_kerberos_realm", ""),
        (OWN, {"security": False}, "needs headrace_security", ""),
        (OWN[:-1], {}, "truncated", ""),
        (b"BQIAAAA=", {}, "is not a keytab", ""),
        (None, {}, "/keytabs/broker-1 does not exist", ""),
    ],
    ids=lambda value: "keytab" if isinstance(value, bytes) else None,
)
def test_keytab_must_have_the_hosts_principal(keytab, changes, problem, warning):
    host = variables(**HOST | changes)
    findings = kerberos.check(host, settings.read(host), keytab)
    for texts, expected in ((findings.problems, problem), (findings.warnings, warning)):
        assert [expected in text for text in texts] == [True] * bool(expected), texts
