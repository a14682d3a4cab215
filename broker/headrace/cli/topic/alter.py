"""`headrace topic alter`: change a topic's configuration or partition count."""

from typing import Annotated, Any

import typer

from headrace.cli.clients.kafka import Session
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import (
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    TopicArgument,
    split_assignment,
)
from headrace.cli.output import emit, table
from headrace.readers.units import config_value


def alter(
    topic: TopicArgument,
    assignments: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="Set an override, such as retention.ms=7d. Can be repeated.",
        ),
    ] = None,
    unset: Annotated[
        list[str] | None, typer.Option(metavar="KEY", help="Remove an override. Can be repeated.")
    ] = None,
    partitions: Annotated[
        int | None,
        typer.Option(
            "--partitions", "-p", min=1, max=2**31 - 1, help="Add partitions up to this total."
        ),
    ] = None,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Change a topic's configuration or add partitions.

    Adding partitions changes which partition a key maps to, and cannot be undone.
    """
    from headrace.cli.clients import kafka_admin

    configs = _parse_configs(assignments or [], unset or [])
    if not configs and partitions is None:
        raise CliError("nothing to change: use --set, --unset or --partitions", USAGE)
    session = Session(brokers, timeout)
    admin = session.admin()
    count = len(session.topic_partitions(admin, topic))
    changes = _config_changes(session, topic, configs) if configs else []
    if partitions not in {None, count}:
        changes.append({"name": "partitions", "old": count, "new": partitions})

    def send(**options: Any) -> None:
        if configs:
            kafka_admin.alter_topic_config(admin, topic, configs, **options)
        if partitions is not None and partitions != count:
            kafka_admin.set_partition_count(admin, topic, partitions, **options)

    # Neither request is applied unless both are valid.
    session.call(lambda: send(validate_only=True, request_timeout=timeout), topic)
    if not dry_run:
        session.call(lambda: send(request_timeout=timeout), topic)
    rows = [["(default)" if v is None else str(v) for v in change.values()] for change in changes]
    heading = f"{'would alter' if dry_run else 'altered'} {topic}"
    text = f"{heading}\n{table(('SETTING', 'OLD', 'NEW'), rows)}" if rows else "nothing to change"
    emit(fmt, {"name": topic, "changes": changes, "dry_run": dry_run}, text)


def _parse_configs(assignments: list[str], unset: list[str]) -> dict[str, str | None]:
    configs: dict[str, str | None] = {key.strip(): None for key in unset}
    for assignment in assignments:
        key, value = map(str.strip, split_assignment("--set", assignment))
        if key in configs:
            raise CliError(f"{key} is given more than once", USAGE)
        configs[key] = config_value(key, value)
    return configs


def _config_changes(
    session: Session, topic: str, configs: dict[str, str | None]
) -> list[dict[str, Any]]:
    from headrace.cli.clients.kafka_admin import TOPIC_SOURCE, topic_config

    entries = session.call(
        lambda: topic_config(session.admin(), topic, request_timeout=session.timeout_s), topic
    )
    overrides = {e["name"]: e["value"] if e["source"] == TOPIC_SOURCE else None for e in entries}
    if unknown := [key for key, value in configs.items() if value is None and key not in overrides]:
        raise CliError(f"--unset: unknown topic configuration {', '.join(unknown)}", USAGE)
    return [
        {"name": key, "old": overrides.get(key), "new": value}
        for key, value in configs.items()
        if overrides.get(key) != value
    ]
