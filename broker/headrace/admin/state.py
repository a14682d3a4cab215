"""The state shared by all admin routes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from headrace.admin.shutdown import ShutdownCoordinator
from headrace.bridge.client import stall_reason
from headrace.bridge.peers import Peers
from headrace.cluster.api import Cluster
from headrace.errors import UnavailableError
from headrace.links.agent import LinkAgent
from headrace.settings.table import NodeSettings
from headrace.tables.service import Tables
from headrace.transforms.manager import Transforms

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.cluster.lag_monitor import GroupLags
    from headrace.connect.monitor import ConnectMonitor
    from headrace.proxy.service import Proxy
    from headrace.registry.service import Registry

# Marks the ASGI scope of a request that arrived on the local socket.
LOCAL = "headrace.local"
Phase = Literal["starting", "ready", "stopping"]


@dataclass
class AdminState:
    """The services of a node. `headrace.node` updates `phase` during startup and shutdown."""

    engine: EngineApi
    phase: Phase = "starting"
    settings: NodeSettings = field(default_factory=NodeSettings)
    registry: Registry | None = None
    proxy: Proxy | None = None
    lags: GroupLags | None = None
    connect: ConnectMonitor | None = None
    cluster: Cluster = field(init=False)
    peers: Peers = field(init=False)
    transforms: Transforms = field(init=False)
    tables: Tables = field(init=False)
    links: LinkAgent = field(init=False)
    leaving: ShutdownCoordinator = field(init=False)

    def __post_init__(self) -> None:
        self.cluster = Cluster(self.engine)
        self.peers = Peers(self.engine)
        self.links = LinkAgent(self.engine, self.peers)
        self.tables = Tables(self.engine, self.peers, self.settings.data_directory)
        self.leaving = ShutdownCoordinator(self)
        self.transforms = Transforms(
            self.engine,
            self.peers,
            self.settings.data_directory / "transforms",
            enabled=self.settings.data_transforms_enabled,
        )

    def out_of_service_reason(self) -> str | None:
        """Return why a started node is out of service, or None."""
        if self.phase != "ready":
            return None
        reason: str | None = self.engine.status()["trouble"]
        return reason

    def restart_reason(self) -> str | None:
        """Return why this process must be restarted, or None."""
        status = self.engine.status()
        return stall_reason(status) or status["broken"]

    def node_id(self) -> int:
        """Return this node's ID. Raises UnavailableError until it has one."""
        node_id: int | None = self.engine.status()["node_id"]
        if node_id is None:
            raise UnavailableError("not_ready", "this node has not joined a cluster yet")
        return node_id
