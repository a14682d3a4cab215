"""Schema of the stack outputs, shared by all targets."""

from collections.abc import Mapping
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field

KAFKA_PORT = 9092
SECURE_PORT = 9093
RPC_PORT = 33145
ADMIN_PORT = 9644
REGISTRY_PORT = 8081
PROXY_PORT = 8082
CONSOLE_PORT = 8080
NODE_EXPORTER_PORT = 9100
GRAFANA_PORT = 3000
CONNECT_PORT = 8083
SSH_PORT = 22
BROKER_HOST_PORTS = (
    KAFKA_PORT,
    SECURE_PORT,
    RPC_PORT,
    ADMIN_PORT,
    REGISTRY_PORT,
    PROXY_PORT,
    CONSOLE_PORT,
    NODE_EXPORTER_PORT,
    SSH_PORT,
)

Role = Literal["broker", "monitor", "connect"]

# The seeds are the initial controller voters: an odd number, at most five.
MAX_SEEDS = 5


class _Output(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)


class Node(_Output):
    """One host. `address` is its cluster network IP, and `ssh_host` is the SSH destination."""

    name: str
    rack: str
    address: str
    ssh_host: str
    host_key: str | None = None
    instance_type: str = ""
    volume_ids: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    replication_address: str | None = None
    data_devices: tuple[str, ...] = ()


class ServiceHost(Node):
    """A host that runs no broker."""

    role: Literal["monitor", "connect"]


class Listener(_Output):
    """An entry of `headrace_listeners`. Ansible evaluates templates in it for each host."""

    name: str = Field(pattern=r"^[A-Za-z0-9_-]+$")
    port: int = Field(ge=1, le=65_535)
    address: str | None = None
    advertised_address: str | None = None
    advertised_port: int | str | None = None
    security_protocol: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"] | None = None
    sasl_mechanisms: tuple[str, ...] | None = None
    client_certificates: Literal["none", "requested", "required"] | None = None


class Access(_Output):
    """SSH access, either direct or through AWS Session Manager (`ssm`)."""

    method: Literal["direct", "ssm"]
    user: str
    private_key_file: str | None = None
    region: str | None = None
    proxy_command: str | None = None


class Network(_Output):
    """The network the brokers share."""

    id: str
    cidr: str


class Outputs(_Output):
    """All outputs of a stack. `nodes` are the brokers, and `seeds` names some of them."""

    target: str
    cluster: str
    nodes: tuple[Node, ...] = Field(min_length=1)
    seeds: tuple[str, ...] = Field(min_length=1)
    bootstrap: str
    secured: bool = False
    open_ports: bool = True
    network: Network
    access: Access
    service_hosts: tuple[ServiceHost, ...] = ()
    listeners: tuple[Listener, ...] = ()
    storage_url: str | None = None

    @property
    def all_hosts(self) -> tuple[Node, ...]:
        return (*self.nodes, *self.service_hosts)


def client_ports(*, secured: bool, open_ports: bool) -> list[int]:
    """Return the Kafka listener ports. The first is used for `bootstrap`."""
    return [*([KAFKA_PORT] if open_ports else []), *([SECURE_PORT] if secured else [])]


def seeds(names: list[str]) -> list[str]:
    """Select the first 1, 3 or 5 nodes as seeds."""
    count = min(len(names), MAX_SEEDS)
    if count > 1 and count % 2 == 0:
        count -= 1
    return names[:count]


def parse(exported: Mapping[str, Any]) -> Outputs:
    """Validate the result of `pulumi stack output --json`. Raises pydantic.ValidationError."""
    return Outputs.model_validate(dict(exported))
