"""`headrace cluster backup` and `restore`: what a cluster is set to, without its records.

The file is YAML: properties and topics as `cluster apply` reads them, rules, roles and quotas as
the admin API has them, schemas with their ids, and how far groups have read.
"""

from functools import partial
from pathlib import Path
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict
from pydantic.types import JsonValue

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.kafka import Session
from headrace.cli.cluster import apply as clusterapply
from headrace.cli.errors import USAGE, CliError
from headrace.cli.registry import commands as registry
from headrace.cli.registry import importer as registryimport
from headrace.cli.security.role import ROLES, path_of
from headrace.words import plural

Json = dict[str, JsonValue]


class Backup(BaseModel):
    """All that the file holds."""

    model_config = ConfigDict(extra="forbid")

    format: Literal[1] = 1
    cluster: str = ""
    properties: dict[str, str] = {}
    topics: dict[str, dict[str, Any]] = {}
    rules: list[Json] = []
    roles: dict[str, list[Json]] = {}
    quotas: list[Json] = []
    schemas: list[Json] = []
    levels: dict[str, Json] = {}
    groups: dict[str, dict[str, dict[int, int]]] = {}


def read(text: str, name: str) -> Backup:
    """A saved file. Raises CliError."""
    from pydantic import ValidationError
    from ruamel.yaml.error import YAMLError

    from headrace.settings.source import load_plain

    try:
        return Backup.model_validate(load_plain(text))
    except (YAMLError, ValidationError) as error:
        first = str(error).splitlines()[0]
        raise CliError(
            f"{name}: not written by `headrace cluster backup`: {first}", USAGE
        ) from None


def save(api: AdminApi, registries: str | None, brokers: str | None, timeout: float) -> Backup:
    """Asks the cluster for all of it. Raises CliError."""
    schemas, levels = _schemas(registries, timeout)
    names = [role["name"] for role in api.get(ROLES)["roles"]]
    return Backup(
        cluster=api.get("/v1/cluster/uuid")["cluster_uuid"],
        properties=_set_here(api.get("/v1/cluster_config/schema"), "cluster"),
        topics={
            topic["name"]: {
                "partitions": topic["partitions"],
                "replicas": topic["replication_factor"],
                "config": _set_here(api.get(f"/v1/topics/{topic['name']}")["configs"], "topic"),
            }
            for topic in api.get("/v1/topics")
            if not topic["internal"]
        },
        rules=api.get("/v1/security/acls"),
        roles={name: api.get(path_of(name))["members"] for name in names},
        quotas=api.get("/v1/security/quotas"),
        schemas=schemas,
        levels=levels,
        groups=_offsets(Session(brokers, timeout)),
    )


def _set_here(entries: list[dict[str, Any]], source: str) -> dict[str, str]:
    return {one["name"]: one["value"] for one in entries if one["source"] == source}


def _schemas(registries: str | None, timeout: float) -> tuple[list[Json], dict[str, Json]]:
    try:
        return registryimport.read(registry.api(registries, timeout))
    except CliError as error:
        if "serves no schema registry" in str(error):
            return [], {}
        raise


def _offsets(session: Session) -> dict[str, dict[str, dict[int, int]]]:
    """What each group has committed, by topic and partition."""
    from confluent_kafka import ConsumerGroupTopicPartitions

    admin = session.admin()
    listing = session.call(lambda: admin.list_consumer_groups(request_timeout=session.timeout_s))
    found: dict[str, dict[str, dict[int, int]]] = {}
    for group in sorted(one.group_id for one in session.call(listing.result).valid):
        asked = ConsumerGroupTopicPartitions(group)
        answer = session.call(partial(admin.list_consumer_group_offsets, [asked]))
        places = session.call(answer[group].result, group).topic_partitions
        for place in places:
            if place.offset >= 0:
                topics = found.setdefault(group, {})
                topics.setdefault(place.topic, {})[place.partition] = place.offset
    return found


def restore(
    backup: Backup, api: AdminApi, registries: str | None, brokers: str | None, timeout: float
) -> list[str]:
    """Brings a cluster to what was saved; what the file does not have stays. Raises CliError."""
    topics: dict[str, clusterapply.Topic | None] = {
        name: clusterapply.Topic(**topic) for name, topic in backup.topics.items()
    }
    changes = clusterapply.Changes(api, brokers, timeout, dry=False)
    changes.apply(clusterapply.Wanted(properties=backup.properties, topics=topics))
    made = changes.made
    for name, members in backup.roles.items():
        api.post(f"{path_of(name)}/members?create=true", {"add": members})
    if backup.rules:
        api.post("/v1/security/acls", {"rules": backup.rules})
        made.append(f"{len(backup.rules)} access rules")
    for quota in backup.quotas:
        api.put("/v1/security/quotas", quota)
    if backup.groups:
        _commit(Session(brokers, timeout), backup.groups)
        made.append(f"offsets of {len(backup.groups)} {plural('group', len(backup.groups))}")
    # Last, so that a rejected schema does not prevent the rest from being restored.
    if backup.schemas:
        target = registry.api(registries, timeout)
        done = registryimport.write(backup.schemas, backup.levels, target)
        made.append(f"{done['schemas']} schemas")
    return made


def _commit(session: Session, groups: dict[str, dict[str, dict[int, int]]]) -> None:
    """Offsets beyond a topic's end are kept: its records may be restored later."""
    from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition

    admin = session.admin()
    for group, topics in groups.items():
        places = [
            TopicPartition(topic, partition, offset)
            for topic, offsets in topics.items()
            for partition, offset in offsets.items()
        ]
        wanted = ConsumerGroupTopicPartitions(group, places)
        answer = session.call(partial(admin.alter_consumer_group_offsets, [wanted]))
        session.call(answer[group].result, group)


def text_of(backup: Backup) -> str:
    """The file."""
    from headrace.settings.yamltext import block

    return "\n".join(block(backup.model_dump(mode="json"), 0)) + "\n"


def write(file: Path, text: str) -> None:
    """For its owner alone: rules and addresses are nobody else's business."""
    from headrace.settings.edit import write_atomically

    file.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(file, text, new_file_mode=0o600)
    file.chmod(0o600)
