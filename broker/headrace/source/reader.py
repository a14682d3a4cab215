"""Collect the inventory of a source cluster. What cannot be read becomes a gap, not an error."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, TypeVar

from headrace.cluster.configs import ConfigSource, ResourceType
from headrace.cluster.errors import KafkaError
from headrace.cluster.transport import EARLIEST, LATEST
from headrace.source.cluster import SourceCluster
from headrace.source.errors import SourceError
from headrace.source.inventory import (
    ANY_ACL,
    Config,
    Group,
    Inventory,
    Member,
    Quota,
    Section,
    Topic,
    parse_acls,
)

T = TypeVar("T")
# Bytes by topic, partition and broker.
Sizes = dict[tuple[str, int, int], int]

RESOURCES_PER_REQUEST = 200
UNKNOWN_TOPIC, TOPIC_DENIED, SECURITY_DISABLED = 3, 29, 54
PERMISSIONS = {
    Section.TOPICS: "Describe on the topics",
    Section.TOPIC_CONFIGS: "DescribeConfigs on the topics",
    Section.BROKER_CONFIGS: "DescribeConfigs on the cluster",
    Section.SIZES: "Describe on the cluster",
    Section.OFFSETS: "Describe on the topics",
    Section.GROUPS: "Describe on the groups and their topics",
    Section.GROUP_CONFIGS: "DescribeConfigs on the groups",
    Section.ACLS: "Describe on the cluster",
    Section.QUOTAS: "DescribeConfigs on the cluster",
    Section.USERS: "Describe on the cluster",
    Section.PRODUCERS: "Read on the topics",
}
MAYBE_HIDDEN = "unauthorized ones may be hidden; ruling that out needs Describe on the cluster"
TRANSACTION_FIELDS = ("coordinator_epoch", "current_txn_start_offset")
OWN_SOURCES = {ConfigSource.DYNAMIC_TOPIC_CONFIG, ConfigSource.DYNAMIC_GROUP_CONFIG}


async def read_inventory(cluster: SourceCluster, sample_s: float) -> Inventory:
    """Read a cluster, and measure its write rate for `sample_s` unless that is 0.

    Raise SourceError if no bootstrap server returns metadata.
    """
    metadata = await cluster.bootstrap()
    inventory = Inventory(
        str(cluster.address), metadata["cluster_id"], sorted(cluster.brokers), cluster.versions
    )
    reader = _Reader(cluster, inventory)
    reader.add_topics(metadata["topics"])
    sizes = await reader.replica_sizes()
    sampled_at = time.monotonic()
    reader.add_sizes(sizes)
    await reader.find_hidden_topics(sizes)
    await reader.read_groups()
    await reader.read_configs()
    await reader.read_offsets()
    await reader.read_access()
    if sample_s and Section.SIZES not in inventory.gaps:
        await _sleep_until(sampled_at + sample_s)
        growth = _growth(inventory, sizes, await reader.replica_sizes())
        if Section.SIZES not in inventory.gaps:
            inventory.write_bytes_per_s = growth / (time.monotonic() - sampled_at)
    return inventory


async def read_transactional_topics(
    cluster: SourceCluster, inventory: Inventory
) -> dict[str, bool]:
    """Return whether each topic has recent transactional producers, omitting unknown ones."""
    return await _Reader(cluster, inventory).read_producers()


async def _sleep_until(deadline: float) -> None:
    await asyncio.sleep(deadline - time.monotonic())


def _growth(inventory: Inventory, before: Sizes, after: Sizes) -> int:
    """Return the bytes appended to the leaders. Retention in one does not offset the others."""
    leaders = (
        (name, partition, leader)
        for name, topic in inventory.topics.items()
        for partition, leader in topic.leaders.items()
    )
    return sum(max(0, after.get(key, 0) - before[key]) for key in leaders if key in before)


def _batches(items: Sequence[T]) -> Iterator[Sequence[T]]:
    for start in range(0, len(items), RESOURCES_PER_REQUEST):
        yield items[start : start + RESOURCES_PER_REQUEST]


def _denied(section: Section) -> str:
    return f"access denied; grant {PERMISSIONS[section]}"


def _offsets_request(partitions: dict[str, list[int]], timestamp: int) -> dict[str, Any]:
    topics = [
        {
            "name": name,
            "partitions": [{"partition_index": i, "timestamp": timestamp} for i in indexes],
        }
        for name, indexes in partitions.items()
    ]
    return {"replica_id": -1, "isolation_level": 0, "topics": topics}


class _Reader:
    def __init__(self, cluster: SourceCluster, inventory: Inventory) -> None:
        self._cluster = cluster
        self._inventory = inventory
        self._can_describe_cluster = False

    async def _send(
        self, section: Section, api: str, request: dict[str, Any], broker: int | None = None
    ) -> dict[str, Any] | None:
        """Return the response, or record a gap and return None."""
        try:
            response: dict[str, Any] = await self._cluster.send(api, request, broker)
        except SourceError as error:
            where = (
                [] if broker is None else [f"broker {broker} at {self._cluster.brokers[broker]}"]
            )
            self._inventory.add_gap(section, str(error), *where)
            return None
        # A cluster without an authorizer has no ACLs.
        if section is Section.ACLS and response["error_code"] == SECURITY_DISABLED:
            return response
        return response if self._succeeded(section, response) else None

    def _succeeded(self, section: Section, result: dict[str, Any], *resources: str) -> bool:
        if code := result.get("error_code"):
            name = KafkaError(code).name
            is_denied = name.endswith("AUTHORIZATION_FAILED")
            reason = _denied(section) if is_denied else f"the source returned {name}"
            self._inventory.add_gap(section, reason, *resources)
        return not code

    def add_topics(self, topics: list[dict[str, Any]]) -> None:
        for topic in sorted(topics, key=lambda topic: str(topic["name"])):
            name, partitions = str(topic["name"]), topic["partitions"]
            # MirrorMaker also skips every name that starts with two underscores.
            if topic["is_internal"] or name.startswith("__"):
                self._inventory.internal_topics.append(name)
            elif self._succeeded(Section.TOPICS, topic, name):
                # A partition that is being reassigned has extra replicas.
                factor = min(
                    (len(partition["replica_nodes"]) for partition in partitions), default=0
                )
                leaders = {p["partition_index"]: p["leader_id"] for p in partitions}
                self._inventory.topics[name] = Topic(leaders, factor)

    async def replica_sizes(self) -> Sizes:
        sizes: Sizes = {}

        async def read(broker: int) -> None:
            api = "DescribeLogDirs"
            if (response := await self._send(Section.SIZES, api, {"topics": None}, broker)) is None:
                return
            if not response["results"]:
                # This version has no error code: a broker denies access by listing nothing.
                self._inventory.add_gap(Section.SIZES, _denied(Section.SIZES))
            for directory in response["results"]:
                if self._succeeded(Section.SIZES, directory, f"broker {broker}"):
                    self._can_describe_cluster = True
                    sizes.update(
                        (
                            (str(topic["name"]), replica["partition_index"], broker),
                            replica["partition_size"],
                        )
                        for topic in directory["topics"]
                        for replica in topic["partitions"]
                        if not replica["is_future_key"]
                    )

        await asyncio.gather(*map(read, self._inventory.brokers))
        return sizes

    def add_sizes(self, sizes: Sizes) -> None:
        replicas: dict[tuple[str, int], dict[int, int]] = defaultdict(dict)
        for (name, partition, broker), size in sizes.items():
            replicas[name, partition][broker] = size
        unreported = []
        for name, topic in self._inventory.topics.items():
            for partition, leader in topic.leaders.items():
                by_broker = replicas[name, partition]
                size = by_broker.get(leader, max(by_broker.values(), default=0))
                topic.size_bytes += size
                topic.replicated_bytes += size * topic.replication_factor
                if not by_broker:
                    unreported.append(f"{name}-{partition}")
        if unreported and Section.SIZES not in self._inventory.gaps:
            self._inventory.add_gap(Section.SIZES, "no broker reports a replica", *unreported)

    async def find_hidden_topics(self, sizes: Sizes) -> None:
        """Metadata silently omits unauthorized topics, but the log directories list them."""
        inventory = self._inventory
        if not self._can_describe_cluster:
            inventory.add_gap(Section.TOPICS, MAYBE_HIDDEN)
            return
        unlisted = {name for name, _, _ in sizes if not name.startswith("__")}
        unlisted -= {*inventory.topics, *inventory.internal_topics}
        # A topic may also have been created since the metadata was read.
        for names in _batches(sorted(unlisted)):
            request = _offsets_request({name: [0] for name in names}, LATEST)
            response = await self._send(Section.TOPICS, "ListOffsets", request)
            for topic in response["topics"] if response else ():
                if any(p["error_code"] == TOPIC_DENIED for p in topic["partitions"]):
                    inventory.add_gap(Section.TOPICS, _denied(Section.TOPICS), str(topic["name"]))

    async def read_offsets(self) -> None:
        topics = self._inventory.topics
        by_leader: dict[int, dict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
        for name, topic in topics.items():
            for partition, leader in topic.leaders.items():
                if leader in self._cluster.brokers:
                    by_leader[leader][name].append(partition)
                else:
                    reason = "the partitions are offline"
                    self._inventory.add_gap(Section.OFFSETS, reason, f"{name}-{partition}")

        async def read(broker: int) -> None:
            for batch in _batches(list(by_leader[broker].items())):
                starts = await self._offsets(broker, dict(batch), EARLIEST)
                for key, end in (await self._offsets(broker, dict(batch), LATEST)).items():
                    if key in starts and key[0] in topics:
                        topics[key[0]].records += max(0, end - starts[key])

        await asyncio.gather(*map(read, list(by_leader)))

    async def _offsets(
        self, broker: int, partitions: dict[str, list[int]], timestamp: int
    ) -> dict[tuple[str, int], int]:
        request = _offsets_request(partitions, timestamp)
        response = await self._send(Section.OFFSETS, "ListOffsets", request, broker)
        return {
            (topic["name"], partition["partition_index"]): partition["offset"]
            for topic in (response["topics"] if response else ())
            for partition in topic["partitions"]
            if self._succeeded(
                Section.OFFSETS, partition, f"{topic['name']}-{partition['partition_index']}"
            )
        }

    async def read_producers(self) -> dict[str, bool]:
        topics = self._inventory.topics
        transactional, unread = set(), {name: set(topics[name].leaders) for name in topics}

        async def read(broker: int) -> None:
            led = [
                {"name": name, "partition_indexes": indexes}
                for name, topic in topics.items()
                if (indexes := [i for i, leader in topic.leaders.items() if leader == broker])
            ]
            for batch in _batches(led):
                api, request = "DescribeProducers", {"topics": batch}
                response = await self._send(Section.PRODUCERS, api, request, broker)
                for topic in response["topics"] if response else ():
                    name = str(topic["name"])
                    for partition in topic["partitions"]:
                        if self._succeeded(Section.PRODUCERS, partition, name):
                            unread.get(name, set()).discard(partition["partition_index"])
                        # Only transaction markers set a producer's coordinator epoch.
                        producers = partition["active_producers"]
                        if any(p[key] >= 0 for p in producers for key in TRANSACTION_FIELDS):
                            transactional.add(name)

        await asyncio.gather(*map(read, self._inventory.brokers))
        return {n: n in transactional for n in topics if n in transactional or not unread[n]}

    async def read_groups(self) -> None:
        if not self._can_describe_cluster:
            self._inventory.add_gap(Section.GROUPS, MAYBE_HIDDEN)
        await asyncio.gather(*map(self._read_groups_of, self._inventory.brokers))

    async def _read_groups_of(self, broker: int) -> None:
        listed = await self._send(Section.GROUPS, "ListGroups", {}, broker)
        groups = {
            str(group["group_id"]): Group(
                (group["group_type"] or "classic").lower(), group["protocol_type"] or ""
            )
            for group in (listed["groups"] if listed else ())
        }
        self._inventory.groups |= groups
        describers = {
            "classic": ("DescribeGroups", "groups"),
            "consumer": ("ConsumerGroupDescribe", "group_ids"),
        }
        for group_type, (api, field) in describers.items():
            for names in _batches([name for name in groups if groups[name].type == group_type]):
                request = {field: names}
                response = await self._send(Section.GROUPS, api, request, broker)
                for group in response["groups"] if response else ():
                    if group["group_id"] in groups and self._succeeded(
                        Section.GROUPS, group, group["group_id"]
                    ):
                        groups[group["group_id"]].members = [
                            Member(member["client_id"], member["client_host"].lstrip("/"))
                            for member in group["members"]
                        ]

    async def read_configs(self) -> None:
        inventory = self._inventory

        async def read_broker(broker: int) -> None:
            section, names = Section.BROKER_CONFIGS, [str(broker)]
            for configs in (
                await self._configs(section, ResourceType.BROKER, names, broker)
            ).values():
                inventory.broker_configs[broker] = configs

        await asyncio.gather(*map(read_broker, inventory.brokers))
        names = list(inventory.topics)
        topics = await self._configs(Section.TOPIC_CONFIGS, ResourceType.TOPIC, names)
        for name, topic in inventory.topics.items():
            topic.configs = topics.get(name, {})
        # Group configuration does not apply to classic groups.
        names = [name for name, group in inventory.groups.items() if group.type != "classic"]
        groups = await self._configs(Section.GROUP_CONFIGS, ResourceType.GROUP, names)
        for name, group in inventory.groups.items():
            group.configs = groups.get(name, {})

    async def _configs(
        self, section: Section, kind: ResourceType, names: list[str], broker: int | None = None
    ) -> dict[str, dict[str, Config]]:
        is_broker = kind is ResourceType.BROKER
        own_sources = {*ConfigSource} - {ConfigSource.DEFAULT_CONFIG} if is_broker else OWN_SOURCES
        described = {}
        for batch in _batches(names):
            resources = [
                {"resource_type": kind, "resource_name": name, "configuration_keys": None}
                for name in batch
            ]
            request = {"resources": resources, "include_synonyms": False}
            response = await self._send(section, "DescribeConfigs", request, broker)
            if response is None:
                break
            for result in response["results"]:
                label = f"broker {broker}" if is_broker else str(result["resource_name"])
                is_deleted = result["error_code"] == UNKNOWN_TOPIC
                if not is_deleted and self._succeeded(section, result, label):
                    described[result["resource_name"]] = {
                        str(entry["name"]): Config(
                            None if entry["is_sensitive"] else entry["value"],
                            entry["config_source"] in own_sources,
                        )
                        for entry in result["configs"]
                    }
        return described

    async def read_access(self) -> None:
        inventory = self._inventory
        if response := await self._send(Section.ACLS, "DescribeAcls", ANY_ACL.to_filter()):
            inventory.acls = sorted(parse_acls(response))
        request = {"components": [], "strict": False}
        if response := await self._send(Section.QUOTAS, "DescribeClientQuotas", request):
            inventory.quotas = [
                Quota(
                    {part["entity_type"]: part["entity_name"] for part in entry["entity"]},
                    {limit["key"]: limit["value"] for limit in entry["values"]},
                )
                for entry in response["entries"] or ()
            ]
        if response := await self._send(Section.USERS, "DescribeUserScramCredentials", {}):
            inventory.scram_users = response["user_count"]
