"""Seed lists and node addresses that use host names."""

from __future__ import annotations

import ipaddress
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest
import yaml

from headrace.cli.app import run
from headrace.node.seeds import rpc_address
from headrace.settings.bootstrap import parse_node_host
from headrace.settings.table import NodeSettings

from support.clients.records import eventually
from support.nodes.freeport import free_port
from support.nodes.nodeprocess import admin_get, is_healthy

ZONE = {
    "a": ["10.0.0.1"],
    "a.example": ["10.0.0.1"],
    "b": ["10.0.0.2"],
    "dual": ["fd00::1", "10.0.0.1"],
    "all": ["10.0.0.1", "10.0.0.2"],
    "debian": ["127.0.1.1"],
}


@pytest.fixture
def zone(monkeypatch):
    """Replace the resolver, because tests cannot change DNS or /etc/hosts."""

    def lookup(host, *_, **__):
        try:
            addresses = ZONE.get(host) or [str(ipaddress.ip_address(host))]
        except ValueError:
            raise socket.gaierror from None
        return [(0, 0, 0, "", (address, 0)) for address in addresses]

    monkeypatch.setattr(socket, "getaddrinfo", lookup)


def advertised(directory, own: str, seeds: str) -> str:
    settings = {
        "data_directory": directory,
        "rpc_server": {"address": own, "port": 33145},
        "seed_servers": [{"host": seed} for seed in seeds.split()],
    }
    return rpc_address(NodeSettings.model_validate(settings)).host


@pytest.mark.usefixtures("zone")
@pytest.mark.parametrize(
    ("own", "seeds", "expected"),
    [
        ("10.0.0.1", "b unknown a", "a"),
        ("a", "10.0.0.2 10.0.0.1", "10.0.0.1"),
        ("a", "b a.example", "a.example"),
        ("fd00::1", "b dual", "dual"),
        ("10.0.0.1", "b debian", "debian"),
        ("10.0.0.1", "a 10.0.0.1", "10.0.0.1"),
        ("10.0.0.1", "all", "10.0.0.1"),
        ("10.0.0.3", "a b", "10.0.0.3"),
    ],
)
def test_a_node_finds_only_its_own_seed_entry(tmp_path, own, seeds, expected):
    assert advertised(tmp_path, own, seeds) == expected


@pytest.mark.usefixtures("zone")
def test_self_must_resolve_to_a_reachable_address():
    assert parse_node_host("[FD00:0::1]", []) == "fd00::1"
    for host, message in (("debian", "/etc/hosts"), ("unknown", "resolves"), ("a:1", "host name")):
        with pytest.raises(ValueError, match=message):
            parse_node_host(host, [("b", 33145)])


@pytest.mark.node
def test_names_and_addresses_form_one_cluster(tmp_path):
    own_hosts = ("127.0.0.1", "localhost", "127.0.0.1")
    seeds = [(host, free_port()) for host in ("localhost", "localhost", "127.0.0.1")]
    ips = ",".join(f"{host}:{port}" for host, port in seeds)
    nodes = []
    with ExitStack() as stack:
        for own, (_, port) in zip(own_hosts, seeds, strict=True):
            admin, file = free_port(), tmp_path / f"{port}.yaml"
            node = {
                "data_directory": str(tmp_path / str(port)),
                "rpc_server": {"address": "127.0.0.1", "port": port},
                "admin": {"address": "127.0.0.1", "port": admin},
                "kafka_api": [{"address": "127.0.0.1", "port": free_port()}],
                "shards": 1,
                "journal_bytes": 16 << 20,
            }
            file.write_text(yaml.safe_dump({"headrace": node}))
            assert run(["config", "bootstrap", "-c", str(file), "--self", own, "--ips", ips]) == 0
            nodes.append(yaml.safe_load(file.read_text())["headrace"])
            command = [sys.executable, "-m", "headrace", "start", "-c", file]
            stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        address = f"127.0.0.1:{admin}"
        eventually(
            lambda: is_healthy(address) and len(admin_get(address, "/v1/brokers")) == 3,
            "a cluster of three nodes",
        )
    # After a restart, members keep their address, even if the list now has a name for it.
    renamed = {"seed_servers": [{"host": "localhost", "port": port} for _, port in seeds]}
    addresses = [rpc_address(NodeSettings.model_validate(node | renamed)) for node in nodes]
    assert [(address.host, address.port) for address in addresses] == seeds
