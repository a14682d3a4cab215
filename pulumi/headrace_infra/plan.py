"""A cluster's hosts, firewall flows and outputs, independent of the target that creates them."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Any

from pulumi import Input, Output

from headrace_infra import outputs
from headrace_infra.config import Egress, ListenerSettings, NodeSettings, Settings
from headrace_infra.outputs import Role

Cidrs = Sequence[IPv4Network | Output[str]]

# Service names are part of resource names, so they must not change.
KAFKA_NAMES = {outputs.KAFKA_PORT: "kafka", outputs.SECURE_PORT: "kafka-secure"}


@dataclass(frozen=True)
class Host:
    """One host. `node` is its key under `nodes`, and `name` is its host name."""

    node: str
    name: str
    settings: NodeSettings

    @property
    def is_broker(self) -> bool:
        """Only brokers have a data disk, DNS names and a replication address."""
        return self.settings.role == "broker"


@dataclass(frozen=True)
class Remote:
    """A network outside the cluster. `label` identifies it in resource names."""

    label: str
    cidr: Input[str]


@dataclass(frozen=True)
class Flow:
    """TCP connections that the firewall allows."""

    source: Role | Remote
    destination: Role | Remote
    service: str
    port: int


INTERNET = Remote("0-0-0-0-0", "0.0.0.0/0")


@dataclass(frozen=True)
class Firewall:
    """The settings that determine the flows. `roles` are those that have hosts."""

    roles: Collection[Role]
    client_ports: Sequence[int]
    client_cidrs: Cidrs
    operator_cidrs: Cidrs
    listeners: Sequence[ListenerSettings] = ()
    egress: Sequence[Egress] = ()

    def flows(self) -> list[Flow]:
        """Return each allowed flow once, because clouds reject duplicate rules."""
        unique: dict[object, Flow] = {}
        for source, destination, services in self._rules():
            if all(isinstance(end, Remote) or end in self.roles for end in (source, destination)):
                for service, port in services.items():
                    flow = Flow(source, destination, service, port)
                    unique.setdefault((source, destination, port), flow)
        return list(unique.values())

    def _rules(self) -> Iterator[tuple[Role | Remote, Role | Remote, dict[str, int]]]:
        kafka = {KAFKA_NAMES[port]: port for port in self.client_ports}
        registry = {"registry": outputs.REGISTRY_PORT}
        client = {**kafka, **registry, "proxy": outputs.PROXY_PORT}
        exporter = {"node-exporter": outputs.NODE_EXPORTER_PORT}
        metrics = {"admin": outputs.ADMIN_PORT, **exporter}
        connect = {"connect": outputs.CONNECT_PORT}
        # Prometheus may also run on a broker host or in an operator network.
        yield "broker", "broker", {"rpc": outputs.RPC_PORT, **client, **metrics}
        yield "monitor", "broker", metrics
        yield "monitor", "connect", exporter
        yield "connect", "broker", {**kafka, **registry}
        yield "connect", "connect", connect
        yield "broker", "connect", connect
        for remote in _remotes(self.client_cidrs):
            yield remote, "broker", client
        for remote in _remotes(self.operator_cidrs):
            yield remote, "broker", {**metrics, "console": outputs.CONSOLE_PORT}
            yield remote, "monitor", {"grafana": outputs.GRAFANA_PORT}
            yield remote, "connect", connect
        for listener in self.listeners:
            service = {f"kafka-{listener.port}": listener.port}
            yield "broker", "broker", service
            cidrs = self.client_cidrs if listener.client_cidrs is None else listener.client_cidrs
            for remote in _remotes(cidrs):
                yield remote, "broker", service
        for role in self.roles:
            yield role, INTERNET, {"http": 80, "https": 443}
        remotes = _remotes([rule.cidr for rule in self.egress])
        for rule, remote in zip(self.egress, remotes, strict=True):
            yield rule.role, remote, {f"tcp-{port}": port for port in rule.ports}


def _remotes(cidrs: Cidrs) -> Iterator[Remote]:
    """Label networks by their address. Outputs resolve too late, so number them."""
    index = 0
    for cidr in cidrs:
        if isinstance(cidr, Output):
            yield Remote(f"network-{index}", cidr)
            index += 1
        else:
            yield Remote(str(cidr).replace("/", "-").replace(".", "-"), str(cidr))


def hosts(settings: Settings) -> list[Host]:
    return [Host(node, settings.host_name(node), entry) for node, entry in settings.nodes.items()]


def exports(
    settings: Settings,
    details: Mapping[str, Mapping[str, Any]],
    network: Mapping[str, Any],
    access: Mapping[str, Any],
) -> dict[str, Any]:
    """Return the stack outputs. `details` has the target's part of `outputs.Node` by host name."""
    brokers, others = [], []
    for host in hosts(settings):
        entry = {"name": host.name, "rack": host.settings.zone, **details[host.name]}
        if host.is_broker:
            brokers.append(entry)
        else:
            others.append({**entry, "role": host.settings.role})
    port = settings.client_ports()[0]
    listeners = [
        listener.model_dump(mode="json", exclude={"client_cidrs"}, exclude_none=True)
        for listener in settings.listeners
    ]
    return {
        "target": settings.target,
        "cluster": settings.name,
        "nodes": brokers,
        "seeds": outputs.seeds([broker["name"] for broker in brokers]),
        "bootstrap": Output.all(*[broker["address"] for broker in brokers]).apply(
            lambda addresses: ",".join(f"{address}:{port}" for address in addresses)
        ),
        "secured": settings.security,
        "open_ports": settings.open_ports,
        "network": network,
        "access": access,
        **({"service_hosts": others} if others else {}),
        **({"listeners": listeners} if listeners else {}),
    }
