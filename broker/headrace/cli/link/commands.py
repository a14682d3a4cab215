"""Create, inspect, switch and delete links."""

import time
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import INCOMPLETE, REJECTED, USAGE, CliError
from headrace.cli.link import text
from headrace.cli.link.spec import (
    LINKS,
    find_link,
    link_of,
    link_path,
    read_client_file,
    read_source,
    to_spec,
)
from headrace.cli.migrate.commands import ClientConfigOption, FromOption
from headrace.cli.options import (
    AdminOption,
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    YesOption,
    command_group,
    file_argument,
)
from headrace.cli.output import confirm, emit, emit_changes, emit_deletion, note
from headrace.words import abridged, counted

app = command_group("Mirror topics from another cluster, to migrate or for disaster recovery.")

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Link name.")]
IncludeOption = Annotated[
    list[str] | None,
    typer.Option(
        "--topic",
        metavar="PATTERN",
        help="Mirror the topics that match, such as 'orders.*'. Repeatable. Default: all but "
        "system topics.",
    ),
]
ExcludeOption = Annotated[
    list[str] | None,
    typer.Option("--exclude", metavar="PATTERN", help="Skip the topics that match. Repeatable."),
]
TopicsOption = Annotated[
    list[str] | None,
    typer.Option("--topic", metavar="TOPIC", help="Only this topic. Repeatable. Default: all."),
]
ACLS = typer.Option("--acls/--no-acls", help="Copy ACLs and roles.")
QUOTAS = typer.Option("--quotas/--no-quotas", help="Copy quotas.")


@app.command("plan")
def plan(
    servers: FromOption = None,
    client_config: ClientConfigOption = None,
    include: IncludeOption = None,
    exclude: ExcludeOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List what a link would copy and what it would not. Changes nothing.

    Exits with status 3 if a topic cannot be mirrored, or 4 if part of the source could not be read.
    """
    from dataclasses import asdict

    from headrace.cli.link.plan import make_plan, render
    from headrace.cli.link.spec import check_patterns
    from headrace.cli.migrate.commands import source_cluster
    from headrace.links.selection import Selection

    selection = Selection(check_patterns(include), check_patterns(exclude))
    result = make_plan(source_cluster(servers, client_config, timeout), selection, admin, timeout)
    emit(fmt, asdict(result), render(result))
    raise typer.Exit({"ready": 0, "blocked": REJECTED, "incomplete": INCOMPLETE}[result.result])


@app.command("create")
def create(
    name: NameArgument,
    servers: FromOption = None,
    client_config: ClientConfigOption = None,
    include: IncludeOption = None,
    exclude: ExcludeOption = None,
    standby: Annotated[
        bool,
        typer.Option("--standby", help="For disaster recovery: make the mirror topics read-only."),
    ] = False,
    acls: Annotated[bool, ACLS] = True,
    quotas: Annotated[bool, QUOTAS] = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 90,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create a link and start mirroring.

    Mirror topics keep the source's offsets. Until the switch, writes to them are forwarded to the
    source, so clients can move one at a time.
    """
    link_path(name)
    body = to_spec(include=include or [], exclude=exclude or [], sync_acls=acls, sync_quotas=quotas)
    body |= read_source(servers, client_config)
    body |= {"name": name, "mode": "standby" if standby else "migration"}
    link = admin_client(admin, timeout).post(LINKS, body)
    emit(fmt, link, text.created(link))


@app.command("update")
def update(
    name: NameArgument,
    servers: Annotated[
        str | None,
        typer.Option("--from", metavar="HOST:PORT,...", help="Bootstrap servers of the source."),
    ] = None,
    client_config: ClientConfigOption = None,
    include: Annotated[
        list[str] | None,
        typer.Option("--topic", metavar="PATTERN", help="Replace the topic patterns. Repeatable."),
    ] = None,
    exclude: Annotated[
        list[str] | None,
        typer.Option(
            "--exclude",
            metavar="PATTERN",
            help="Replace the excluded patterns; '' removes them. Repeatable.",
        ),
    ] = None,
    acls: Annotated[bool | None, ACLS] = None,
    quotas: Annotated[bool | None, QUOTAS] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 90,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Change a link. Omitted options keep their values.

    Topics that no longer match stay mirrored until you delete or switch them.
    """
    from headrace.cli.link.apply import update as update_link

    changes = to_spec(include=include, exclude=exclude, sync_acls=acls, sync_quotas=quotas)
    _, security = read_client_file(client_config)
    api = admin_client(admin, timeout)
    current = find_link(api, name)
    source = read_source(servers or ",".join(current["servers"]), None) | {"security": security}
    changed = update_link(api, name, current | changes | source)
    emit_changes(fmt, [f"update link {name}"] if changed else [])


@app.command("apply")
def apply(
    file: Annotated[Path, file_argument("YAML manifest of links, or - for standard input.")],
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 90,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create and update links from a manifest. Never switches or deletes one.

    A dry run does not detect changed credentials, because the cluster does not reveal them.
    """
    from headrace.cli.link.apply import read, reconcile

    specs = read(file)
    changes = reconcile(admin_client(admin, timeout), specs, dry_run=dry_run)
    emit_changes(fmt, changes, dry_run=dry_run)


@app.command("list")
def list_links(
    admin: AdminOption = None, timeout: TimeoutOption = 30, fmt: FormatOption = Format.TEXT
) -> None:
    """List links."""
    links = admin_client(admin, timeout).get(LINKS)
    emit(fmt, links, text.links(links))


@app.command("status")
def status(
    name: NameArgument,
    partitions: Annotated[bool, typer.Option("--partitions", help="List each partition.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show a link's topics, lag, writers at the source and problems."""
    link = admin_client(admin, timeout).get(link_path(name))
    emit(fmt, link, text.status(link, by_partition=partitions))


@app.command("pause")
def pause(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Stop copying in both directions. Producers of mirror topics get a retriable error."""
    emit(fmt, admin_client(admin, timeout).post(f"{link_path(name)}/pause"), f"paused {name}")


@app.command("resume")
def resume(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Resume a paused link, and retry the topics that an error has stopped."""
    emit(fmt, admin_client(admin, timeout).post(f"{link_path(name)}/resume"), f"resumed {name}")


@app.command("switch")
def switch(
    name: NameArgument,
    topics: TopicsOption = None,
    back: Annotated[
        bool, typer.Option("--back", help="Make the source the owner of reversed topics again.")
    ] = False,
    no_reverse: Annotated[
        bool,
        typer.Option("--no-reverse", help="Do not copy new records back. Rules out --back."),
    ] = False,
    force: Annotated[
        bool, typer.Option("--force", help="Ignore lag and recent writers at the source.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only run the checks.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 120,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Make this cluster the owner of mirror topics. Writes pause briefly.

    Refused if a topic has errors, high lag or missing partitions, or if a producer wrote directly
    to the source in the last 10 seconds. Afterward, new records are copied back to the source until
    `headrace link end-reverse`.
    """
    if back and (no_reverse or force):
        raise CliError("--back cannot be combined with --no-reverse or --force", USAGE)
    body: dict[str, Any] = {"topics": topics or [], "dry_run": dry_run}
    if not back:
        body |= {"reverse": not no_reverse, "force": force}
    path = f"{link_path(name)}/{'switch_back' if back else 'switch'}"
    result = admin_client(admin, timeout).post(path, body)
    _report(fmt, result, text.switched(name, result, dry_run=dry_run))


@app.command("end-reverse")
def end_reverse(
    name: NameArgument,
    topics: TopicsOption = None,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Stop copying switched topics back to the source. They can no longer be switched back."""
    api, path = admin_client(admin, timeout), f"{link_path(name)}/end_reverse"
    if dry_run:
        result = api.post(path, {"topics": topics or [], "dry_run": True})
        _report(fmt, result, f"would end reverse copying of {text.topics(result['topics'])}")
        return
    if not yes:
        topics = api.post(path, {"topics": topics or [], "dry_run": True})["topics"]
        confirm(f"End reverse copying of {text.topics(topics)}? There is no way back.")
    result = api.post(path, {"topics": topics or []})
    _report(fmt, result, f"ended reverse copying of {text.topics(result['topics'])}")


@app.command("failover")
def failover(
    name: NameArgument,
    topics: TopicsOption = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only show what has not been mirrored.")
    ] = False,
    yes: YesOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Make mirror topics writable without waiting for the source. This cannot be undone.

    Aborts open transactions, and lists the records that had not been mirrored. If the source is
    available, use `headrace link switch`, which loses nothing.
    """
    api, path = admin_client(admin, timeout), f"{link_path(name)}/failover"
    if not (yes or dry_run):
        preview = api.post(path, {"topics": topics or [], "dry_run": True})
        question = f"Fail over {text.topics(preview['topics'])}? This cannot be undone."
        confirm("\n".join([text.losses(preview["partitions"]), *text.warnings(preview), question]))
        topics = preview["topics"]
    result = api.post(path, {"topics": topics or [], "dry_run": dry_run})
    _report(fmt, result, text.failed_over(name, result, dry_run=dry_run))


@app.command("resync")
def resync(
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="A mirror topic.")],
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 90,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete the local copy of a mirror topic, and mirror it anew.

    Repairs a topic that has stopped because it differs from the source, which is not changed.
    """
    api, body = admin_client(admin, timeout), {"topics": [topic]}
    path = f"{link_path(link_of(api, topic))}/resync"
    if dry_run:
        _report(fmt, api.post(path, body | {"dry_run": True}), f"would mirror topic {topic} anew")
        return
    if not yes:
        api.post(path, body | {"dry_run": True})
        confirm(
            f"Delete this cluster's records and committed offsets of {topic}, and copy them again?"
        )
    _report(fmt, api.post(path, body), f"mirroring topic {topic} anew")


@app.command("failback")
def failback(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the link to create.")],
    servers: Annotated[
        str | None,
        typer.Option("--from", metavar="HOST:PORT,...", help="Servers of the promoted cluster."),
    ] = None,
    client_config: ClientConfigOption = None,
    save: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="The file for the records that were not mirrored. It must be new, or from an "
            "interrupted run of this failback. Default: unmirrored-TIME.jsonl.",
            dir_okay=False,
        ),
    ] = None,
    restored: Annotated[
        bool | None,
        typer.Option(
            "--restored/--intact",
            help="Whether this cluster has lost records, as after a restore from a snapshot. "
            "Needed if compaction or retention prevents comparing the logs.",
            show_default=False,
        ),
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only show where the logs diverged.")
    ] = False,
    yes: YesOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 120,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Make the old primary a standby of the promoted cluster. Run it on the old primary.

    Shows where the logs diverged. After your confirmation, all topics become read-only mirrors,
    and the records that were not mirrored are saved. The diverged topics are then copied anew.
    After an interruption, the same command resumes the same file.
    """
    from headrace.cli.link.saved_records import check_resumable
    from headrace.cluster.links import UNCOMPARED

    api, path = admin_client(admin, timeout), link_path(name)
    body = read_source(servers, client_config) | {"restored": restored}
    result = api.post(f"{path}/failback", body | {"dry_run": True}) | {"saved": 0, "file": None}
    if result["topics"] and not dry_run:
        body["restored"] = result["restored"]
        if result["uncompared"] and result["restored"] is None:
            raise CliError(f"{abridged(result['uncompared'])}: {UNCOMPARED}", USAGE)
        if save:
            check_resumable(save, result["fences"])
        if not yes:
            confirm(text.failback_question(result))
        try:
            result = api.post(f"{path}/failback", body)
            result |= _save_records(api, path, result, save)
            _replace_diverged(api, path, result, fmt)
        except KeyboardInterrupt:
            note("the topics may be read-only until you repeat this command")
            raise
    _report(fmt, result, text.failed_back(name, result, dry_run=dry_run))


def _save_records(
    api: AdminApi, path: str, plan: dict[str, Any], file: Path | None
) -> dict[str, Any]:
    """Save the unmirrored records of fenced topics, and return their count and file."""
    from headrace.cli.link.saved_records import RecordFile

    fenced = time.gmtime(plan["fenced_ms"] / 1000 if plan["fenced_ms"] else None)
    file = file or Path(time.strftime("unmirrored-%Y%m%dT%H%M%SZ.jsonl", fenced))
    with RecordFile(api, f"{path}/unmirrored", file, plan["fences"]) as records:
        records.save(plan["partitions"])
        records.save_deletions([p for p in plan["partitions"] if p["topic"] in plan["recopied"]])
    return {"saved": records.count, "file": str(file) if records.count else None}


def _replace_diverged(api: AdminApi, path: str, result: dict[str, Any], fmt: Format) -> None:
    from headrace.cli.link.saved_records import SaveState

    if result["saved"] and fmt is Format.TEXT:
        note(f"keep {result['file']}: it is about to be the only copy of its records")
    if result["recopied"]:
        resync = {
            "topics": result["recopied"],
            "discard_diverged": True,
            "fences": result["fences"],
        }
        api.post(f"{path}/resync", resync)
    if result["saved"]:
        SaveState(Path(result["file"])).remove()


@app.command("replay")
def replay(
    file: Annotated[
        Path,
        typer.Argument(metavar="FILE", help="Saved by link failback.", exists=True, dir_okay=False),
    ],
    topics: TopicsOption = None,
    again: Annotated[
        bool, typer.Option("--again", help="Also produce topics that were replayed before.")
    ] = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Produce the records that a failback has saved. Run it once, on the promoted cluster.

    They keep their partitions, keys, headers and timestamps, but follow the newer records. In a
    compacted topic, they therefore replace newer values of the same keys. Leave out topics that
    applications derive from the others. After a failure, continue with the file that it names.
    FILE.replayed lists the topics of earlier runs.
    """
    from headrace.cli.clients.kafka import Session
    from headrace.cli.link.replay import replay_file

    if not file.is_file():
        raise CliError(f"{file}: expected a regular file, because it is read twice", USAGE)
    count = replay_file(file, Session(brokers, timeout), topics or [], again=again)
    emit(fmt, {"produced": count}, f"produced {counted(count, 'record')}")


@app.command("delete")
def delete(
    name: NameArgument,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 90,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a link whose topics have all been switched or failed over.

    Copies committed offsets a last time. Topics, ACLs and quotas are kept. To abandon a migration,
    pause the link and delete its mirror topics first.
    """
    api = admin_client(admin, timeout)
    if dry_run:
        from headrace.cluster.links import OWNED

        states = api.get(link_path(name))["topics"]
        if mirrors := [topic["name"] for topic in states if topic["state"] not in OWNED]:
            raise CliError(f"link '{name}' still mirrors {text.topics(mirrors)}", REJECTED)
        emit_deletion(fmt, {"deleted": name}, name, dry_run=True)
        return
    if not yes:
        servers = ",".join(find_link(api, name)["servers"])
        confirm(f"Delete link {name} to {servers}? No switch back or failback is possible then.")
    result = api.delete(link_path(name))
    _report(fmt, {"deleted": name, **result}, f"deleted {name}")


def _report(fmt: Format, result: dict[str, Any], summary: str) -> None:
    emit(fmt, result, summary)
    if fmt is Format.TEXT:
        for warning in result["warnings"]:
            note(f"warning: {warning}")
