"""The result of `headrace migrate check`. Its fields are the JSON output."""

import math
import re
from collections import Counter
from dataclasses import dataclass
from typing import Literal

from headrace.cli.migrate import configs, features
from headrace.cli.migrate.findings import Default, Finding, Findings
from headrace.cli.migrate.reference import Reference
from headrace.source.inventory import Inventory, Section

# The numbers and UUIDs that clients append to tell their instances apart.
INSTANCE_SUFFIX = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|(?<=-)\d+(?=-|$)")


@dataclass
class Source:
    address: str
    cluster_id: str | None
    brokers: int
    topics: int
    partitions: int
    groups: int


@dataclass
class Gap:
    """Something that could not be read."""

    section: Section
    reason: str
    resources: list[str]


@dataclass
class Compatible:
    """What was read and has no blocker. None means that nothing of the kind could be read."""

    topics: int | None
    groups_by_type: dict[str, int]
    acls: int | None
    quotas: int | None


@dataclass
class Clients:
    """The current members of classic and consumer groups."""

    members: int
    hosts: int
    client_ids: dict[str, int]


@dataclass
class Estimate:
    bytes_per_s: int
    # None if the source writes at least as fast as the copy.
    seconds: int | None


@dataclass
class Data:
    """Sizes are None if they could not be read."""

    bytes: int | None
    replicated_bytes: int | None
    # Whether some partitions or their remote segments are not counted.
    is_lower_bound: bool
    records: int | None
    write_bytes_per_s: int | None
    bytes_by_topic: dict[str, int]
    estimates: list[Estimate]


@dataclass
class Report:
    result: Literal["ready", "blocked", "incomplete"]
    source: Source
    blockers: list[Finding]
    not_checked: list[Gap]
    warnings: list[Finding]
    defaults: list[Default]
    compatible: Compatible
    clients: Clients
    data: Data


async def build_report(inventory: Inventory, reference: Reference, rates: list[int]) -> Report:
    findings = Findings()
    features.check_topics(inventory, findings)
    features.check_brokers(inventory, reference, findings)
    await configs.check_overrides(inventory, reference, findings)
    defaults = await configs.compare_defaults(inventory, reference, findings)
    features.check_applications(inventory, reference, findings)
    acls, quotas = await features.check_access(inventory, reference, findings)
    gaps = [
        Gap(section, reason, sorted(set(resources)))
        for section in Section
        for reason, resources in inventory.gaps.get(section, {}).items()
    ]
    source = Source(
        inventory.address,
        inventory.cluster_id,
        len(inventory.brokers),
        len(inventory.topics),
        sum(len(topic.leaders) for topic in inventory.topics.values()),
        len(inventory.groups),
    )
    return Report(
        "blocked" if findings.blockers else "incomplete" if gaps else "ready",
        source,
        findings.blockers,
        gaps,
        findings.warnings,
        defaults,
        _compatible(inventory, findings.blockers, acls, quotas),
        _clients(inventory),
        _data(inventory, rates),
    )


def _compatible(
    inventory: Inventory, blockers: list[Finding], acls: int, quotas: int
) -> Compatible:
    def blocked(*codes: str) -> set[str]:
        return {name for finding in blockers if finding.code in codes for name in finding.resources}

    checked = {name for name, topic in inventory.topics.items() if topic.configs}
    topics = checked - blocked("topic_config_rejected")
    is_unread = not checked and {Section.TOPICS, Section.TOPIC_CONFIGS} & inventory.gaps.keys()
    groups = inventory.groups.keys() - blocked("group_config_rejected")
    return Compatible(
        None if is_unread else len(topics),
        dict(sorted(Counter(inventory.groups[name].type for name in groups).items())),
        None if Section.ACLS in inventory.gaps else acls,
        None if Section.QUOTAS in inventory.gaps else quotas,
    )


def _clients(inventory: Inventory) -> Clients:
    members = [member for group in inventory.groups.values() for member in group.members]
    client_ids = Counter(sorted(INSTANCE_SUFFIX.sub("*", member.client_id) for member in members))
    hosts = {member.host for member in members}
    return Clients(len(members), len(hosts), dict(client_ids.most_common()))


def _data(inventory: Inventory, rates: list[int]) -> Data:
    topics, gaps = inventory.topics, inventory.gaps.keys()
    records: int | None = sum(topic.records for topic in topics.values())
    if Section.OFFSETS in gaps or (Section.TOPICS in gaps and not topics):
        records = None
    size = sum(topic.size_bytes for topic in topics.values())
    is_partial = bool({Section.SIZES, Section.TOPICS} & gaps)
    if is_partial and not size:
        return Data(None, None, True, records, None, {}, [])
    written = inventory.write_bytes_per_s
    largest_first = sorted(topics, key=lambda name: -topics[name].size_bytes)
    return Data(
        size,
        sum(topic.replicated_bytes for topic in topics.values()),
        is_partial or any(map(features.is_tiered, topics.values())),
        records,
        None if written is None else math.ceil(written),
        {name: topics[name].size_bytes for name in largest_first},
        [estimate(size, rate, written or 0) for rate in rates],
    )


def estimate(size_bytes: int, copy_rate: int, write_rate: float) -> Estimate:
    """Return how long a copy takes to catch up while producers keep writing."""
    gain = copy_rate - write_rate
    return Estimate(copy_rate, math.ceil(size_bytes / gain) if gain > 0 else None)
