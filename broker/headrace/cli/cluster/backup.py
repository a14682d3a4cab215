"""Back up and restore cluster metadata. Records are not included.

The backup is a YAML file. It holds properties and topics in the `cluster apply` format; ACLs, roles
and quotas in the admin API format; schemas with their IDs; and committed offsets.
"""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import BaseModel, Field
from pydantic.types import JsonValue

from headrace.cli.clients.admin import AdminApi, registry_client
from headrace.cli.clients.clusters import RegistryDisabledError
from headrace.cli.clients.kafka import Session
from headrace.cli.clients.target import Target
from headrace.cli.cluster.apply import (
    ClusterManifest,
    Config,
    Reconciler,
    Topic,
    check_values,
    overrides,
    unsupported_changes,
)
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.manifest import Integer, Section, validate
from headrace.cli.registry import importer
from headrace.cli.security.role import ROLES, role_path
from headrace.cluster.internal_topics import STATE_TOPICS
from headrace.cluster.transport import TopicPartition, partitions_in
from headrace.files import write_atomically
from headrace.readers.quota_syntax import BYTE_RATES, parse_limits
from headrace.readers.textfile import MIB, InputError
from headrace.readers.yamlfile import Document, read_yaml
from headrace.words import counted

Json = dict[str, JsonValue]
FILE_MAX_BYTES = 128 * MIB
VALUES_MAX = 2_000_000
# These sections are sent to the APIs as JSON, so their numbers and booleans keep their types.
TYPED_SECTIONS = ("format", "schemas", "levels")
ACLS_PER_REQUEST = 1000
Partition = Annotated[int, Field(ge=0, lt=2**31)]
Offset = Annotated[Integer, Field(ge=0, lt=2**63)]


class _Version(BaseModel, strict=True):
    subject: str
    version: int


class _Schema(_Version):
    id: int
    references: list[_Version] | None = None


class _Schemas(BaseModel):
    """The fields that the importer relies on."""

    schemas: list[_Schema] | None = None


class Backup(Section):
    format: Literal[1] = 1
    cluster: str = ""
    properties: Config = {}
    topics: dict[str, Topic | None] = {}
    rules: list[Json] = []
    roles: dict[str, list[Json]] = {}
    quotas: list[Json] = []
    schemas: list[Json] = []
    levels: dict[str, Json] = {}
    groups: dict[str, dict[str, dict[Partition, Offset]]] = {}


def read(file: Path) -> Backup:
    document = Document(read_yaml(file, FILE_MAX_BYTES), str(file), Backup.model_fields, VALUES_MAX)
    if not document.data:
        raise InputError(file, "is empty; expected the output of `headrace cluster backup`")
    document.data |= {key: document.typed(key) for key in TYPED_SECTIONS}
    validate(_Schemas, document)
    backup = validate(Backup, document)
    # Earlier releases saved some of these, which each cluster creates for itself.
    backup.topics = {name: t for name, t in backup.topics.items() if name not in STATE_TOPICS}
    check_values(ClusterManifest(properties=backup.properties, topics=backup.topics), document)
    for index, quota in enumerate(backup.quotas):
        if isinstance(limits := quota.get("limits"), dict):
            for key in BYTE_RATES & limits.keys():
                with document.at("quotas", index, "limits", key):
                    limits |= parse_limits({key: limits[key]})
    return backup


def collect(api: AdminApi, target: Target, timeout: float) -> Backup:
    schemas, levels = _export_schemas(target, timeout)
    names = [role["name"] for role in api.get(ROLES)["roles"]]
    return Backup(
        cluster=api.get("/v1/cluster/uuid")["cluster_uuid"],
        properties=overrides(api.get("/v1/cluster_config/schema"), "cluster"),
        topics={
            topic["name"]: Topic(
                partitions=topic["partitions"],
                replicas=topic["replication_factor"],
                config=overrides(api.get(f"/v1/topics/{topic['name']}")["configs"], "topic"),
            )
            for topic in api.get("/v1/topics")
            if topic["name"] not in STATE_TOPICS
        },
        rules=api.get("/v1/security/acls"),
        roles={name: api.get(role_path(name))["members"] for name in names},
        quotas=api.get("/v1/security/quotas"),
        schemas=schemas,
        levels=levels,
        groups=_committed_offsets(Session(target, timeout)),
    )


def _export_schemas(target: Target, timeout: float) -> tuple[list[Json], dict[str, Json]]:
    try:
        return importer.read(registry_client(target, timeout))
    except RegistryDisabledError:
        return [], {}


def _committed_offsets(session: Session) -> dict[str, dict[str, dict[int, int]]]:
    """Return committed offsets by group, topic and partition."""
    admin = session.admin()
    committed: dict[str, dict[str, dict[int, int]]] = {}
    for group in admin.group_ids():
        offsets = admin.run(admin.groups.committed_offsets(group))
        for (topic, partition), offset in offsets.items():
            committed.setdefault(group, {}).setdefault(topic, {})[partition] = offset
    return committed


def plan(backup: Backup, api: AdminApi, target: Target, timeout: float) -> list[str]:
    """Return what `restore` would do. New topics can need its properties, so none is validated."""
    existing = _check(backup, api, target, timeout)
    topics = {name: topic for name, topic in backup.topics.items() if name in existing}
    reconciler = Reconciler(api, target, timeout, dry_run=True)
    reconciler.apply(ClusterManifest(properties=backup.properties, topics=topics))
    counts = {
        "role": len(backup.roles),
        "ACL": len(backup.rules),
        "quota": len(backup.quotas),
        "schema": len(backup.schemas),
    }
    return [
        *reconciler.changes,
        *(f"created topic {name}" for name in backup.topics if name not in existing),
        *(counted(count, noun) for noun, count in counts.items() if count),
        *(f"offsets of group {group}" for group in backup.groups),
    ]


def _check(backup: Backup, api: AdminApi, target: Target, timeout: float) -> set[str]:
    """Refuse a restore that would stop halfway, and return the names of the existing topics."""
    existing = {topic["name"]: topic for topic in api.get("/v1/topics")}
    problems = [
        problem
        for name, topic in backup.topics.items()
        if topic and name in existing
        for problem in unsupported_changes(name, topic, existing[name])
    ]
    if backup.groups:
        problems += [
            f"group '{group['group_id']}' has members; stop its consumers first"
            for group in Session(target, timeout).admin().list_groups()
            if group["group_id"] in backup.groups and group["group_state"] not in {"Empty", "Dead"}
        ]
    if problems:
        raise CliError("\n".join([*problems, "nothing was restored"]), REJECTED)
    return set(existing)


def restore(backup: Backup, api: AdminApi, target: Target, timeout: float) -> list[str]:
    """Apply a backup without deleting anything, and return one line per change."""
    _check(backup, api, target, timeout)
    reconciler = Reconciler(api, target, timeout, dry_run=False)
    reconciler.apply(ClusterManifest(properties=backup.properties, topics=backup.topics))
    changes = reconciler.changes
    for name, members in backup.roles.items():
        api.post(f"{role_path(name)}/members?create=true", {"add": members})
    for start in range(0, len(backup.rules), ACLS_PER_REQUEST):
        api.post("/v1/security/acls", {"rules": backup.rules[start : start + ACLS_PER_REQUEST]})
    if backup.rules:
        changes.append(counted(len(backup.rules), "ACL"))
    for quota in backup.quotas:
        api.put("/v1/security/quotas", quota)
    if backup.groups:
        _commit_offsets(Session(target, timeout), backup.groups)
        changes.append(f"offsets of {counted(len(backup.groups), 'group')}")
    # Last, so that a rejected schema does not prevent the rest from being restored.
    if backup.schemas:
        registry = registry_client(target, timeout)
        counts = importer.write(backup.schemas, backup.levels, registry)
        changes.append(f"{counts['schemas']} schemas")
    return changes


def _commit_offsets(session: Session, groups: dict[str, dict[str, dict[int, int]]]) -> None:
    """Commit offsets even if they exceed the log end offset: records may be restored later."""
    admin = session.admin()
    # A backup can have offsets of a topic that was deleted while it was taken.
    existing = {tp for topic in admin.run(admin.kafka.topics()) for tp in partitions_in(topic)}
    for group, topics in groups.items():
        positions = {
            TopicPartition(topic, partition): offset
            for topic, offsets in topics.items()
            for partition, offset in offsets.items()
            if (topic, partition) in existing
        }
        admin.run(admin.kafka.commit(group, positions), group)


def to_yaml(backup: Backup) -> str:
    from headrace.settings.yamltext import block

    return block(backup.model_dump(mode="json"))


def write(file: Path, text: str) -> None:
    """Write the backup with mode 0600, because ACLs and addresses are sensitive."""
    file.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(file, text, new_file_mode=0o600)
    file.chmod(0o600)
