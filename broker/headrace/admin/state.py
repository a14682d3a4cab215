"""What the routes share: the engine, and where the node is in its life."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Annotated, Literal

from fastapi import Depends, Request

from headrace.admin.leaving import Leaving
from headrace.bridge.client import stall
from headrace.bridge.peers import Peers
from headrace.cluster.api import Cluster
from headrace.errors import UnavailableError
from headrace.settings.table import NodeSettings
from headrace.transforms.manager import Transforms

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.cluster.lag import GroupLags
    from headrace.proxy.service import Proxy
    from headrace.registry.service import Registry

Phase = Literal["starting", "ready", "stopping"]


@dataclass
class AdminState:
    """Shared by all requests; the node's boot sets `phase`."""

    engine: EngineApi
    phase: Phase = "starting"
    settings: NodeSettings = field(default_factory=NodeSettings)
    registry: Registry | None = None
    proxy: Proxy | None = None
    lags: GroupLags | None = None
    cluster: Cluster = field(init=False)
    peers: Peers = field(init=False)
    transforms: Transforms = field(init=False)
    leaving: Leaving = field(init=False)

    def __post_init__(self) -> None:
        """Asks nobody yet."""
        self.cluster = Cluster(self.engine)
        self.peers = Peers(self.engine)
        self.leaving = Leaving(self)
        self.transforms = Transforms(
            self.engine,
            self.peers,
            self.settings.data_directory / "transforms",
            enabled=self.settings.data_transforms_enabled,
        )

    def trouble(self) -> str | None:
        """Why a node that has started does not do all that it should, if it does not."""
        if self.phase != "ready":
            return None
        found: str | None = self.engine.status()["trouble"]
        return found

    def lost(self) -> str | None:
        """Why only a new start helps this process, if that is so."""
        status = self.engine.status()
        return stall(status) or status["broken"]

    def node_id(self) -> int:
        """This node's id. Raises UnavailableError until it has one."""
        found: int | None = self.engine.status()["node_id"]
        if found is None:
            raise UnavailableError("not_ready", "this node has not joined a cluster yet")
        return found


def _state(request: Request) -> AdminState:
    state: AdminState = request.app.state.admin
    return state


State = Annotated[AdminState, Depends(_state)]
