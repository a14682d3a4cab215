"""`headrace cluster`: status, configuration, backup and restore."""

import re
import time
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import admin_client
from headrace.cli.clients.endpoint import Service
from headrace.cli.clients.target import Target, resolve
from headrace.cli.cluster import placement, properties, reassignments, verify
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.options import (
    AdminOption,
    AllowInternalOption,
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    RegistryOption,
    TimeoutOption,
    command_group,
    file_argument,
    seconds_option,
)
from headrace.cli.output import emit, emit_changes, pairs, table
from headrace.cli.storage import restore as from_bucket
from headrace.words import (
    CONTROLLER_NAME,
    describe_loss,
    describe_nodes,
    describe_quorum_risk,
    offline_remedy,
    quorum_remedy,
)

app = command_group("Inspect, configure, resize and back up the cluster.")
WATCH_INTERVAL_S = 1.0
# With more offline partitions, health suggests one command for all.
MAX_REMEDIES = 3
BELOW_TARGET = (
    "{topic} has replication factor {replication_factor}, below its target of "
    "{target_replication_factor}; if this persists, run: headrace cluster rebalance"
)
reassignments.register(app)
app.command("replicate")(placement.replicate)
app.command("elect-leaders")(placement.elect_leaders)
app.command("config")(properties.config)
app.command("verify")(verify.verify)


@app.command("info")
def info(
    admin: AdminOption = None, timeout: TimeoutOption = 5, fmt: FormatOption = Format.TEXT
) -> None:
    """Show the cluster ID, controller and nodes."""
    from headrace.settings.addresses import join_host_port

    api = admin_client(admin, timeout)
    uuid = api.get("/v1/cluster/uuid").get("cluster_uuid")
    nodes = api.get("/v1/brokers")
    health = api.get("/v1/cluster/health_overview")
    rows = [
        (
            node["node_id"],
            "yes" if node.get("is_alive") else "no",
            join_host_port(str(node.get("internal_rpc_address")), node.get("internal_rpc_port")),
            node.get("rack"),
            node.get("version"),
        )
        for node in nodes
    ]
    data = {"cluster_uuid": uuid, "controller_id": health.get("controller_id"), "nodes": nodes}
    summary = pairs([("cluster", uuid), ("controller", health.get("controller_id"))])
    body = table(("ID", "ALIVE", "RPC", "RACK", "VERSION"), rows)
    emit(fmt, data, f"{summary}\n\n{body}")


@app.command("health")
def health(
    watch: Annotated[
        bool,
        typer.Option(
            "--watch",
            "-w",
            help="Print every change until the cluster is healthy (with --no-exit-code, "
            "until Ctrl-C).",
        ),
    ] = False,
    exit_code: Annotated[
        bool,
        typer.Option(
            "--exit-code/--no-exit-code", help="Exit with status 3 if the cluster is unhealthy."
        ),
    ] = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 5,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show cluster health.

    In a healthy cluster, all nodes are up, every partition has a leader and all replicas are in
    sync.
    """
    api = admin_client(admin, timeout)
    previous = None
    while True:
        overview = api.get("/v1/cluster/health_overview")
        if overview != previous:
            emit(fmt, overview, _format_health(overview))
            previous = overview
        if not watch or (exit_code and overview.get("is_healthy")):
            break
        time.sleep(WATCH_INTERVAL_S)
    if exit_code and not overview.get("is_healthy"):
        raise typer.Exit(REJECTED)


@app.command("apply")
def apply(
    file: Annotated[
        Path,
        file_argument("YAML manifest of cluster properties and topics, or - for standard input."),
    ],
    dry_run: DryRunOption = False,
    allow_internal: AllowInternalOption = False,
    admin: AdminOption = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Apply cluster properties and topics from a manifest.

    Anything that the manifest omits is left unchanged. `null` removes a topic's override.
    """
    from headrace.cli.cluster.apply import Reconciler, read
    from headrace.readers.yamlfile import read_yaml

    manifest = read(read_yaml(file), str(file))
    target = resolve(admin=admin, brokers=brokers)
    if manifest.topics or brokers:
        target.check_brokers(timeout)
    api = admin_client(target, timeout)
    reconciler = Reconciler(api, target, timeout, dry_run=dry_run, allow_internal=allow_internal)
    reconciler.apply(manifest)
    emit_changes(fmt, reconciler.changes, dry_run=dry_run)


@app.command("backup")
def backup(
    file: Annotated[Path, file_argument("Output file, or - for standard output.", dir_okay=True)],
    admin: AdminOption = None,
    brokers: BrokersOption = None,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Back up cluster metadata to a file.

    The backup contains cluster properties, topics, ACLs, roles, quotas, schemas and committed
    offsets. It does not contain records or passwords; `headrace storage set` backs those up.
    """
    from headrace.cli.cluster import backup as backups

    target = resolve(admin=admin, brokers=brokers, registry=registry)
    target.check_brokers(timeout)
    snapshot = backups.collect(admin_client(target, timeout), target, timeout)
    if str(file) == "-":
        print(backups.to_yaml(snapshot), end="")
        return
    backups.write(file, backups.to_yaml(snapshot))
    counts = {
        "topics": len(snapshot.topics),
        "schemas": len(snapshot.schemas),
        "groups": len(snapshot.groups),
    }
    text = ", ".join(f"{count} {name}" for name, count in counts.items())
    emit(fmt, {"file": str(file), **counts}, f"{file}: {text}")


@app.command("restore")
def restore(
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="FILE", help="Backup file, or - for standard input.", allow_dash=True
        ),
    ] = None,
    url: Annotated[
        str | None,
        typer.Option("--from", metavar="URL", help="Restore everything from this bucket."),
    ] = None,
    cluster_id: from_bucket.ClusterIdOption = None,
    configs: from_bucket.ConfigsOption = None,
    skip_damaged: from_bucket.SkipDamagedOption = False,
    dry_run: from_bucket.PlanOption = False,
    no_wait: from_bucket.NoWaitOption = False,
    admin: AdminOption = None,
    brokers: BrokersOption = None,
    registry: RegistryOption = None,
    timeout: Annotated[
        float | None,
        seconds_option(
            "--timeout",
            "How long to wait for a response. Default: 30, or 3600 with --from.",
            0.1,
            3600,
        ),
    ] = None,
    fmt: FormatOption = Format.TEXT,
    at: from_bucket.AtOption = None,
    only: from_bucket.OnlyOption = None,
    exclude: from_bucket.ExcludeOption = None,
    first: from_bucket.FirstOption = None,
) -> None:
    """Restore a cluster from a bucket, or only its metadata from a file.

    --from restores records, topics, settings, users, ACLs, schemas and committed offsets into a
    cluster without topics. It only reads the bucket. After Ctrl-C the restore continues, and the
    same command waits for it again.

    FILE comes from `headrace cluster backup`. It contains no passwords, so users must be
    recreated. Nothing is deleted.
    """
    if file is None and url is not None:
        request = from_bucket.build_request(url, cluster_id, configs, dry_run=dry_run)
        request |= {"skip_damaged": skip_damaged, **from_bucket.at_field(at)}
        request |= from_bucket.selection_field(only=only, exclude=exclude, first=first)
        timeout = timeout or from_bucket.PLANNING_TIMEOUT_S
        from_bucket.run(request, admin, timeout, fmt, wait=not no_wait)
    elif file is None or url is not None:
        raise CliError("pass either FILE or --from URL", USAGE)
    elif re.match(r"(s3a?|gc?s|az|azure|file):/", str(file), re.IGNORECASE):
        raise CliError("to restore from a bucket, pass --from URL", USAGE)
    elif cluster_id or configs or skip_damaged or no_wait:
        options = "--cluster-id, --config, --skip-damaged and --no-wait"
        raise CliError(f"{options} need --from URL", USAGE)
    elif at or only or exclude or first:
        raise CliError("--at, --topic, --exclude and --first need --from URL", USAGE)
    else:
        target = resolve(admin=admin, brokers=brokers, registry=registry)
        _restore_file(file, target, timeout or 30, fmt, dry_run=dry_run)


def _restore_file(
    file: Path, target: Target, timeout: float, fmt: Format, *, dry_run: bool
) -> None:
    from headrace.cli.cluster import backup as backups

    snapshot = backups.read(file)
    # A missing address must not stop the restore halfway.
    if snapshot.topics or snapshot.groups:
        target.check_brokers(timeout)
    if snapshot.schemas:
        target.endpoint(Service.REGISTRY)
    api = admin_client(target, timeout)
    if dry_run:
        emit_changes(fmt, backups.plan(snapshot, api, target, timeout), dry_run=True)
    else:
        emit_changes(fmt, backups.restore(snapshot, api, target, timeout))


@app.command("finalize")
def finalize(
    admin: AdminOption = None, timeout: TimeoutOption = 30, fmt: FormatOption = Format.TEXT
) -> None:
    """Finalize an upgrade by raising the feature level.

    Enables the features that all nodes support. Afterward, nodes that run an older release cannot
    join. This happens automatically unless the cluster property feature.level.auto.raise is false.
    """
    level = admin_client(admin, timeout).post("/v1/features/finalize")["level"]
    emit(fmt, {"feature_level": level}, f"the cluster is at feature level {level}")


def _format_health(overview: dict[str, Any]) -> str:
    def summarize(key: str) -> str:
        partitions = [name for name in overview[f"{key}_partitions"] if name != CONTROLLER_NAME]
        count = overview[f"{key}_count"]
        ellipsis = ", ..." if count > len(partitions) > 0 else ""
        return (
            f"{count} ({', '.join(map(str, partitions))}{ellipsis})" if partitions else str(count)
        )

    return pairs(
        [
            ("healthy", bool(overview.get("is_healthy"))),
            ("reasons", overview["unhealthy_reasons"]),
            ("controller", overview.get("controller_id")),
            ("nodes", overview["all_nodes"]),
            ("nodes down", overview["nodes_down"]),
            *((f"node {node['node_id']}", node["message"]) for node in overview["healing"]),
            *(
                (f"node {node['node_id']}", node["why"])
                for node in overview["nodes_out_of_service"]
            ),
            ("nodes with clock skew", overview["nodes_with_wrong_clock"]),
            ("leaderless partitions", summarize("leaderless")),
            ("under-replicated partitions", summarize("under_replicated")),
            *_offline_lines(overview["offline_partitions"]),
            *(
                ("warning", "a controller replica is down or lagging")
                for name in overview["under_replicated_partitions"]
                if name == CONTROLLER_NAME
            ),
            *(
                ("warning", BELOW_TARGET.format_map(topic))
                for topic in overview["internal_topics_below_target"]
            ),
            *(
                (
                    "warning",
                    f"losing {describe_quorum_risk(risk)}; if this persists, {quorum_remedy(risk)}",
                )
                for risk in overview["quorum_risks"]
            ),
            *_loss_lines(overview["lost_offsets"]),
            *_backup_lines(overview["backup_problems"]),
            *_missing_topic_lines(overview["missing_topics"]),
            *(("security", alert) for alert in overview["security_alerts"]),
        ]
    )


def _offline_lines(offline: list[dict[str, Any]]) -> list[tuple[str, str]]:
    if len(offline) <= MAX_REMEDIES:
        return [
            ("offline", f"{p['partition']}: {offline_remedy(p['nodes_down'], p['command'])}")
            for p in offline
        ]
    lines = [
        ("offline", f"{p['partition']}: {describe_nodes(p['nodes_down'])} down")
        if p["nodes_down"]
        else ("offline", f"{p['partition']}: its nodes are running")
        for p in offline
    ]
    down = sorted({node for p in offline for node in p["nodes_down"]})
    return [*lines, ("next step", offline_remedy(down, "headrace partition recover --all"))]


def _backup_lines(problems: list[dict[str, Any]]) -> list[tuple[str, str]]:
    lines = [
        ("backup", ": ".join(filter(None, [problem["partition"], problem["problem"]])))
        for problem in problems[:MAX_REMEDIES]
    ]
    has_more = len(problems) > len(lines)
    return (
        [*lines, ("backup", "for the others, run: headrace storage status")] if has_more else lines
    )


def _missing_topic_lines(missing: list[dict[str, Any]]) -> list[tuple[str, str]]:
    lines = [("missing topic", f"{m['topic']}, used by client {m['client_id']}") for m in missing]
    remedy = "create it, or run: headrace cluster config --set auto.create.topics.enable=true"
    return [*lines, ("next step", remedy)] if lines else []


def _loss_lines(losses: list[dict[str, Any]]) -> list[tuple[str, str]]:
    lines = [
        (
            "data loss",
            f"{describe_loss(loss['partition'], loss['ranges'])}; see node {loss['node_id']}",
        )
        for loss in losses
    ]
    if any(loss["partition"] == CONTROLLER_NAME for loss in losses):
        lines.append(
            ("warning", "no node removes a replica until the controller's loss is acknowledged")
        )
    if losses:
        lines.append(
            ("next step", "note the loss, then run: headrace partition acknowledge-loss --all")
        )
    return lines
