"""The checks that precede any change. Each message names the variable to correct."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import settings as inventory
from .settings import Settings
from .variables import Variables

GLIBC_MIN = (2, 34)
RACKS_MIN = 3
PORT_VARIABLES = (
    "headrace_kafka_port or headrace_secure_port, headrace_rpc_port, headrace_admin_port"
)


def _joined(values: Any) -> str:
    return ", ".join(map(str, values))


def optional_ports(settings: Settings) -> list[int]:
    """A cluster works without these. The console is exposed only on a secured cluster."""
    ports = (settings.registry_port, settings.proxy_port, settings.console_port * settings.security)
    return [port for port in ports if port]


def required_ports(variables: Variables) -> list[int]:
    return [int(port) for port in variables.strings("headrace_preflight_ports")]


def clock_skew(host: float, sent_at: float, received_at: float) -> int:
    """The host read its clock between the two times, so a slow run never counts as skew."""
    return int(min(host - sent_at, 0) + max(host - received_at, 0))


@dataclass(frozen=True)
class Host:
    variables: Variables
    settings: Settings
    # Those of Ansible, and the result of the module headrace_probe.
    facts: Mapping[str, Any]
    probe: Mapping[str, Any]
    has_data: bool
    clock_skew_seconds: int

    def _limit(self, name: str) -> int:
        return self.variables.integer(f"headrace_preflight_{name}")

    def _text(self, name: str) -> str:
        return self.variables.text(f"headrace_preflight_{name}")

    def problems(self) -> list[str]:
        return [*self._system(), *self._storage(), *self._package(), *self._network()]

    def _system(self) -> Iterator[str]:
        facts, glibc = self.facts, self.probe["glibc"]
        if tuple(map(int, re.findall(r"\d+", glibc))) < GLIBC_MIN:
            yield (
                "glibc 2.34 or newer is required (Debian 12, Ubuntu 22.04, RHEL 9, Amazon Linux "
                f"2023); this host ({facts['distribution']} {facts['distribution_version']}) has "
                f"{glibc}"
            )
        if missing := self.probe["missing_programs"]:
            yield f"install these programs: {_joined(missing)}"
        if facts["architecture"] not in {"x86_64", "aarch64"}:
            yield f"unsupported architecture {facts['architecture']}"
        if facts["service_mgr"] != "systemd":
            yield f"systemd is required, but this host uses {facts['service_mgr']}"
        if facts["memtotal_mb"] < (minimum := self._limit("min_memory_mib")):
            yield (
                f"{facts['memtotal_mb']} MiB of memory, but headrace_preflight_min_memory_mib is "
                f"{minimum}"
            )
        if abs(self.clock_skew_seconds) > (maximum := self._limit("max_clock_skew_seconds")):
            yield (
                f"the clock differs from the control node's by {self.clock_skew_seconds} s; set up "
                f"time synchronization (headrace_preflight_max_clock_skew_seconds is {maximum})"
            )

    def _storage(self) -> Iterator[str]:
        free, minimum = self.probe["free_bytes"], self._limit("min_free_bytes")
        # On an existing node, the run may be the cure.
        if free < minimum and not self.has_data:
            yield (
                f"{free} bytes free for {self._text('data_directory')}, but "
                f"headrace_preflight_min_free_bytes is {minimum}"
            )
        mount = self._text("mount")
        mounts = [entry["mount"] for entry in self.facts.get("mounts", [])]
        if mount and not self._text("device") and mount not in mounts:
            yield (
                f"headrace_data_mount {mount} is not a mount point: mount the data disk "
                f"({_joined(self.variables.strings('headrace_volume_ids'))}) there, or set "
                "headrace_data_device"
            )

    def _package(self) -> Iterator[str]:
        variables = self.variables
        file = variables.local_path("headrace_preflight_package_file")
        repository = self._text("package_repository")
        key = variables.local_path("headrace_package_key")
        if bool(file) == bool(repository):
            yield (
                "set headrace_package_file, or headrace_package_repository with "
                "headrace_package_version and headrace_package_key, but not both"
            )
        if file and not file.endswith(".deb" if self.facts["os_family"] == "Debian" else ".rpm"):
            yield (
                f"headrace_package_file: {Path(file).name} has the wrong format for "
                f"{self.facts['distribution']}; override the variable for this host"
            )
        name, path = ("key", key) if repository else ("file", file)
        if path and not Path(path).exists():
            yield f"headrace_package_{name}: {path} does not exist"
        version = variables.text("headrace_package_version")
        if repository and not (key and re.fullmatch(r"[0-9][0-9A-Za-z.+~]*", version)):
            yield (
                "headrace_package_repository requires headrace_package_version (for example "
                "0.6.0) and headrace_package_key (a local copy of the repository's headrace.asc)"
            )

    def _network(self) -> Iterator[str]:
        ports = required_ports(self.variables)
        if len({port for port in ports if port in range(1, 65536)}) != len(ports):
            yield (
                f"{PORT_VARIABLES} are {_joined(ports)}: they must differ and be between 1 and "
                "65535"
            )
        if occupied := [port for port in ports if port in self.probe["occupied"]]:
            yield (
                f"another process is listening on port {_joined(occupied)}: stop it, or set "
                f"{PORT_VARIABLES}"
            )
        if blocked := [port for port in ports if port in self.probe["blocked"]]:
            options = " ".join(f"--add-port={port}/tcp" for port in blocked)
            yield (
                f"firewalld blocks port {_joined(blocked)}; run `firewall-cmd --permanent "
                f"--zone={self.probe['zone']} {options} && firewall-cmd --reload`, or set "
                "headrace_preflight_check_firewall to false"
            )
        if self.variables.boolean("headrace_preflight_address_is_local"):
            yield from self._address()
        yield from self.probe["listener_problems"]
        overrides = self.variables.mapping("headrace_node_properties")
        if self.settings.listeners and {"kafka_api", "advertised_kafka_api"} & overrides.keys():
            yield (
                "kafka_api or advertised_kafka_api in headrace_node_properties would replace "
                "headrace_listeners"
            )

    def _address(self) -> Iterator[str]:
        # Without iproute2, which another check reports, Ansible gathers no addresses.
        own = [a for v in "46" for a in self.facts.get(f"all_ipv{v}_addresses", [])]
        address, resolved = self.settings.address, self.probe["addresses"]
        first = resolved[0] if resolved else "nothing"
        if first not in own:
            advice = (
                "behind NAT set headrace_preflight_address_is_local to false"
                if address in resolved
                else f"on the host it resolves to {first}, so correct DNS or /etc/hosts"
            )
            yield (
                f"headrace_advertised_address {address} is not an address of this host "
                f"({_joined(own)}); {advice}"
            )

    def warnings(self) -> Iterator[str]:
        if blocked := [p for p in optional_ports(self.settings) if p in self.probe["blocked"]]:
            yield (
                "firewalld blocks the schema registry, HTTP proxy or console on port "
                f"{_joined(blocked)}"
            )
        if self.has_data and self.probe["free_bytes"] < self._limit("min_free_bytes"):
            yield (
                f"only {self.probe['free_bytes']} bytes are free for "
                f"{self._text('data_directory')}; grow the disk or lower retention"
            )
        if self.settings.security and self.variables.get("headrace_open_ports", "bool", True):
            for listener in self.settings.listeners:
                has_sasl = "SASL" in listener.get("security_protocol", "SASL").upper()
                if not has_sasl and listener.get("client_certificates") != "required":
                    yield (
                        f"clients of {listener['name']} need not authenticate, and are superusers "
                        "unless headrace_open_ports is false"
                    )
        if self.probe["reboots_automatically"]:
            yield (
                "unattended-upgrades may reboot several nodes at once; set "
                "Unattended-Upgrade::Automatic-Reboot to false in /etc/apt/apt.conf.d, and use "
                "roll-patch.yml"
            )


def cluster_problems(group: str, hosts: Mapping[str, Variables], seeds: list[str]) -> Iterator[str]:
    """Check the variables that must agree or differ between the brokers."""
    addresses = [host.text("headrace_advertised_address") for host in hosts.values()]
    if len(set(addresses) - {""}) != len(hosts):
        yield (
            f"headrace_advertised_address is missing or duplicated in group {group}: "
            f"{_joined(filter(None, addresses))}"
        )
    listeners = {name: inventory.listeners(host) for name, host in hosts.items()}
    if len({tuple(sorted(entry["name"] for entry in own)) for own in listeners.values()}) > 1:
        yield "headrace_listeners must have the same names on every host"
    endpoints = [
        f"{entry.get('advertised_address') or entry.get('address', host)}:"
        f"{entry.get('advertised_port', entry['port'])}"
        for host, own in listeners.items()
        for entry in own
    ]
    if len(set(endpoints)) != len(endpoints):
        yield (
            "each host must advertise its own address or port in headrace_listeners: "
            f"{_joined(endpoints)}"
        )
    if strangers := [seed for seed in seeds if seed not in hosts]:
        yield f"headrace_seeds lists {_joined(strangers)}, not found in group {group}"
    if len(set(seeds)) not in {1, 3, 5}:
        yield f"headrace_seeds has {len(set(seeds))} hosts; use 1, 3 or 5"


def rack_warnings(hosts: Mapping[str, Variables]) -> Iterator[str]:
    racks = Counter(filter(None, (host.text("headrace_rack") for host in hosts.values())))
    if 0 < racks.total() < len(hosts):
        yield (
            "headrace_rack is not set for every host; each host without it counts as a rack of "
            "its own"
        )
    elif racks.total() > 1 and len(racks) < RACKS_MIN:
        yield (
            f"all hosts are in rack {' or '.join(sorted(racks))}; a cluster needs three racks to "
            "survive the loss of one"
        )
    else:
        for rack in (rack for rack, count in racks.items() if count > max(racks.total() / 2, 1)):
            yield (
                f"rack {rack} has most of the hosts, so the other racks' hosts each store more "
                "replicas"
            )
