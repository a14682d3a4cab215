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
SSH_PORT = 22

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
    instance_type: str
    volume_ids: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    replication_address: str | None = None


class Access(_Output):
    """SSH access, either direct or through AWS Session Manager (`ssm`)."""

    method: Literal["direct", "ssm"]
    user: str
    private_key_file: str | None = None
    region: str | None = None


class Network(_Output):
    """The network the brokers share."""

    id: str
    cidr: str


class Outputs(_Output):
    """All outputs of a stack. `seeds` are host names; `bootstrap` is for Kafka clients."""

    target: Literal["local", "aws"]
    cluster: str
    nodes: tuple[Node, ...] = Field(min_length=1)
    seeds: tuple[str, ...] = Field(min_length=1)
    bootstrap: str
    secured: bool = False
    open_ports: bool = True
    network: Network
    access: Access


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
