"""Entry points to the cluster operations. They differ in who checks the caller's permissions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.cluster.access import Access
from headrace.cluster.acls import Acls
from headrace.cluster.configs import ClusterConfig, Configs
from headrace.cluster.group_offsets import GroupOffsets
from headrace.cluster.groups import Groups
from headrace.cluster.lag import ConsumerLag
from headrace.cluster.nodes import Nodes
from headrace.cluster.operations import Operations
from headrace.cluster.partitions import Partitions
from headrace.cluster.reassignments import Reassignments
from headrace.cluster.storage import Storage
from headrace.cluster.topics import Topics
from headrace.cluster.transactions import Transactions

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.cluster.transport import Transport


class KafkaAdmin:
    """Admin operations that run as a user; the cluster enforces ACLs as for any Kafka client.

    Kafka requests raise RequestError.
    """

    def __init__(self, kafka: Transport) -> None:
        self.kafka = kafka
        self.offsets = GroupOffsets(kafka)
        self.topics = Topics(kafka)
        self.configs = Configs(kafka)
        self.groups = Groups(kafka)
        self.lag = ConsumerLag(kafka)
        self.acls = Acls(kafka)
        self.transactions = Transactions(kafka)


class Cluster:
    """Operations that run with the node's own privileges; authorize the user before calling them.

    Methods raise EngineError.
    """

    def __init__(self, engine: EngineApi) -> None:
        self.nodes = Nodes(engine)
        self.partitions = Partitions(engine)
        self.reassignments = Reassignments(engine)
        self.access = Access(engine)
        self.config = ClusterConfig(engine)
        self.storage = Storage(engine)
        self.operations = Operations(engine)
