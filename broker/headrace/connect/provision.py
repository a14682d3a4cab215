"""Turns an inventory's connector into a configuration without secrets, secret files and ACLs."""

from __future__ import annotations

import hmac
import re
from typing import TYPE_CHECKING

from headrace.connect.secrets import is_literal_secret
from headrace.connect.status import consumer_group
from headrace.files import write_atomically
from headrace.words import split_list

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator
    from pathlib import Path

# The name of the workers' DirectoryConfigProvider.
PROVIDER = "secrets"
HISTORY = "schema.history.internal"
SLOT_MAX_CHARS = 63
# Debezium confirms its slot only up to the last change that it has received. While the captured
# tables are quiet, this message is that change. It needs no table, and a standby cannot write it.
MESSAGE_PREFIX = "headrace-heartbeat"
HEARTBEAT = {
    "heartbeat.interval.ms": "10000",
    "heartbeat.action.query": f"SELECT pg_logical_emit_message(true, '{MESSAGE_PREFIX}', '') "
    "WHERE NOT pg_is_in_recovery()",
}


def defaults(name: str, config: dict[str, str], client: dict[str, str]) -> dict[str, str]:
    """Return what Debezium needs in order to run. `client` has the workers' Kafka settings."""
    plugin = config["connector.class"].rpartition(".")[2].removesuffix("Connector")
    if plugin == "Postgres":
        # Debezium's own defaults need a server extension, and collide between connectors.
        slot = re.sub(r"\W", "_", f"debezium_{name}".lower())[:SLOT_MAX_CHARS]
        names = {"plugin.name": "pgoutput", "slot.name": slot, "publication.name": slot}
        # Heartbeats pass through transformations and converters, which may expect only rows.
        converters = filter(None, map(config.get, ("key.converter", "value.converter")))
        is_json = all(converter.endswith("JsonConverter") for converter in converters)
        may_reject = config.get("transforms") or not is_json
        return names if may_reject and "heartbeat.interval.ms" not in config else names | HEARTBEAT
    if plugin == "JdbcSink":
        # Otherwise a failed login is reported as an unknown SQL dialect.
        return {"hibernate.boot.allow_jdbc_metadata_access": "require"}
    is_custom = config.keys() & {HISTORY, f"{HISTORY}.kafka.bootstrap.servers"}
    if plugin != "MySql" or is_custom:
        return {}
    login = {key: value for key, value in client.items() if key != "bootstrap.servers"}
    return {
        f"{HISTORY}.kafka.bootstrap.servers": client["bootstrap.servers"],
        f"{HISTORY}.kafka.topic": f"{config.get('topic.prefix')}-schema-history",
        **{f"{HISTORY}.{r}.{k}": v for r in ("producer", "consumer") for k, v in login.items()},
    }


def with_defaults(name: str, config: dict[str, str], client: dict[str, str]) -> dict[str, str]:
    """Complete a configuration. No default changes the records of an existing connector."""
    config = defaults(name, config, client) | config
    # Debezium would publish the heartbeat's messages, and accepts only one of these two lists.
    is_filtered = bool(config.get("message.prefix.include.list"))
    if MESSAGE_PREFIX in config.get("heartbeat.action.query", "") and not is_filtered:
        key = "message.prefix.exclude.list"
        config[key] = ",".join(filter(None, (config.get(key), MESSAGE_PREFIX)))
    return config


def warnings(name: str, config: dict[str, str]) -> Iterator[str]:
    """Yield the risks of a completed configuration that its author has not chosen."""
    if "slot.name" in config and "heartbeat.interval.ms" not in config:
        yield (
            f"connector {name} has no heartbeat, so PostgreSQL keeps its log while the tables are "
            "quiet, and no alert reports it. Set heartbeat.interval.ms to 10000 if its transforms "
            "and converters accept heartbeats, or else to 0"
        )


def externalize(
    config: dict[str, str], secret_keys: Collection[str], directory: Path, salt: str
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the configuration with references in place of secrets, and the files by name.

    A file's name depends on its content. A new secret is therefore a new configuration, which is
    validated while the running connector keeps the old file.
    """
    references, files = {}, {}
    for key, value in config.items():
        if key in secret_keys or is_literal_secret(key, value):
            message = f"{directory.name}\0{key}\0{value}".encode()
            file = hmac.new(salt.encode(), message, "sha256").hexdigest()[:16]
            references[key], files[file] = f"${{{PROVIDER}:{directory}:{file}}}", value
    return config | references, files


def store(directory: Path, files: dict[str, str], *, prune: bool, dry_run: bool) -> bool:
    """Write the secrets for the group of the parent directory. Return whether anything differed."""
    existing = {file.name: file.read_bytes() for file in directory.glob("*")}
    missing = [name for name, value in files.items() if existing.get(name) != value.encode()]
    unused = existing.keys() - files.keys() if prune else set()
    if not dry_run:
        for name in missing:
            directory.mkdir(exist_ok=True)
            directory.chmod(0o2750)
            write_atomically(directory / name, files[name])
        for name in unused:
            (directory / name).unlink()
    return bool(missing or unused)


def topic_acls(config: dict[str, str]) -> Iterator[str]:
    """Yield the ACLs for the topics that a configuration names in a conventional way."""
    for topic in split_list(config.get("topics", "")):
        yield f"read topic:{topic}"
    if prefix := _literal_prefix(config.get("topics.regex", "")):
        yield f"read topic:{prefix}*"
    if _is_sink(config):
        return
    if prefix := config.get("topic.prefix", ""):
        delimiter = config.get("topic.delimiter", ".")
        # Other plugins than Debezium expect the delimiter at the end of the prefix.
        tables = prefix + delimiter if prefix[-1].isalnum() else prefix
        heartbeats = config.get("topic.heartbeat.prefix", "__debezium-heartbeat")
        for topic in (prefix, f"{tables}*", f"{heartbeats}{delimiter}{prefix}"):
            yield from _writable(topic)
    for key in ("topic", "kafka.topic"):
        if config.get(key):
            yield from _writable(config[key])


def runtime_acls(name: str, config: dict[str, str], group: str) -> Iterator[str]:
    """Yield the ACLs for a connector's offsets, transactions and auxiliary topics."""
    if _is_sink(config):
        # Resetting the offsets deletes the group.
        yield from (f"{verb} group:{consumer_group(name, config)}" for verb in ("read", "delete"))
    else:
        yield f"write transactional_id:{group}-{name}-*"
    if topic := config.get("errors.deadletterqueue.topic.name"):
        yield from _writable(topic)
    for key in ("offsets.storage.topic", f"{HISTORY}.kafka.topic"):
        if config.get(key):
            yield from _writable(config[key], "read", "describe_configs")
    if f"{HISTORY}.kafka.topic" in config:
        yield f"read group:{config.get('topic.prefix')}-schemahistory"
        # Debezium looks up the default replication factor.
        yield "describe_configs cluster"


def _writable(topic: str, *others: str) -> list[str]:
    return [f"{operation} topic:{topic}" for operation in ("create", "write", *others)]


def _is_sink(config: dict[str, str]) -> bool:
    return bool(config.get("topics") or config.get("topics.regex"))


def _literal_prefix(pattern: str) -> str:
    """Return the text with which every match of a regular expression starts."""
    match = re.match(r"\^?((?:(?:[\w-]|\\[.-]|\[\.\])(?![*?{]))*)", pattern)
    has_alternatives = "|" in re.sub(r"\([^()]*\)", "", pattern)
    return "" if match is None or has_alternatives else re.sub(r"[\\\[\]]", "", match[1])
