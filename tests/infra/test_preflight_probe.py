"""Preflight's reading of firewalld zones, and its checks that span the cluster."""

from __future__ import annotations

import pytest

from support.hosts.ansibleplugins import load, variables

probe, preflight = load("modules.headrace_probe"), load("plugin_utils.preflight")
PORTS = [9093, 9644]
RULE = '  rich rules: \n\trule family="ipv4" source address="10.0.0.0/8"'


@pytest.mark.parametrize(
    ("listing", "blocked"),
    [
        ("  ports: ", PORTS),
        ("  ports: 9092-9093/tcp 9644/udp", [9644]),
        ("  source-ports: 9093/tcp", PORTS),
        ("  protocols: tcp", []),
        (f'{RULE} port port="9644" protocol="tcp" accept', [9093]),
        (f'{RULE} port port="9644" protocol="tcp" reject', PORTS),
        (f'{RULE} protocol value="icmp" accept', PORTS),
        (f"{RULE} accept", []),
        ("\ntrusted (active)\n  target: ACCEPT\n  sources: 10.0.0.0/8", []),
        ("\ndocker (active)\n  target: ACCEPT\n  interfaces: docker0\n  sources: ", PORTS),
    ],
)
def test_every_way_to_open_a_port_is_recognized(listing, blocked):
    """The listings have the format of `firewall-cmd --list-all-zones`."""
    zones = f"public (default, active)\n  target: default\n{listing}"
    assert probe.blocked_ports(zones, "public", PORTS) == blocked


@pytest.mark.parametrize(
    ("racks", "warning"),
    [
        ("aabc", ""),
        ("---", ""),
        ("ab-", "headrace_rack is not set for every host"),
        ("aab", "all hosts are in rack a or b"),
        ("aaabc", "rack a has most of the hosts"),
    ],
)
def test_warnings_about_racks(racks, warning):
    hosts = {number: variables(rack=rack.strip("-")) for number, rack in enumerate(racks)}
    assert [text[: len(warning)] for text in preflight.rack_warnings(hosts)] == [warning] * (
        warning != ""
    )


@pytest.mark.parametrize(
    ("second", "problem"),
    [
        ({"advertised_address": "a"}, "missing or duplicated"),
        ({"advertised_address": None}, "missing or duplicated"),
        ({"listeners": []}, "the same names on every host"),
        ({"listeners": [{"name": "x", "port": 1, "address": "a"}]}, "its own address or port"),
    ],
)
def test_brokers_must_agree_on_listeners_and_differ_in_addresses(second, problem):
    def problems(**changes):
        listeners = [{"name": "x", "port": 1}]
        hosts = {
            "a": variables(advertised_address="a", listeners=listeners),
            "b": variables(**{"advertised_address": "b", "listeners": listeners} | changes),
        }
        return list(preflight.cluster_problems("headrace", hosts, ["a"]))

    assert problems() == []
    (found,) = problems(**second)
    assert problem in found


@pytest.mark.parametrize(("clock", "skew"), [(100, 0), (159, 0), (70, -30), (190, 30)])
def test_a_slow_run_does_not_count_as_clock_skew(clock, skew):
    assert preflight.clock_skew(clock, sent_at=100, received_at=160) == skew
