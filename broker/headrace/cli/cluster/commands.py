"""`headrace cluster`: what the cluster knows about itself, through the admin API."""

import sys
import time
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.cluster import reassignments as moves
from headrace.cli.errors import REFUSED
from headrace.cli.options import (
    AdminOption,
    BrokersOption,
    Format,
    FormatOption,
    TimeoutOption,
)
from headrace.cli.output import emit, pairs, table
from headrace.cli.registry.commands import RegistryOption

app = typer.Typer(
    help="Show the cluster's nodes and its health; let nodes come and go; set its properties.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
WATCH_INTERVAL_S = 1.0
BELOW_TARGET = (
    "{topic} has replication factor {replication_factor}, below its target of "
    "{target_replication_factor}; if this persists, run: headrace cluster rebalance"
)
moves.register(app)


@app.command("info")
def info(
    admin: AdminOption = None,
    timeout: TimeoutOption = 5,
    form: FormatOption = Format.TEXT,
) -> None:
    """Show the cluster's id and its nodes."""
    api = AdminApi(admin_addresses(admin), timeout)
    uuid = api.get("/v1/cluster/uuid").get("cluster_uuid")
    nodes = api.get("/v1/brokers")
    health = api.get("/v1/cluster/health_overview")
    rows = [
        (
            node["node_id"],
            "yes" if node.get("is_alive") else "no",
            f"{node.get('internal_rpc_address')}:{node.get('internal_rpc_port')}",
            node.get("rack"),
            node.get("version"),
        )
        for node in nodes
    ]
    data = {"cluster_uuid": uuid, "controller_id": health.get("controller_id"), "nodes": nodes}
    head = pairs([("cluster", uuid), ("controller", health.get("controller_id"))])
    body = table(("ID", "ALIVE", "RPC", "RACK", "VERSION"), rows)
    emit(form, data, f"{head}\n\n{body}")


@app.command("health")
def health(
    watch: Annotated[
        bool,
        typer.Option(
            "--watch",
            "-w",
            help="Print again on every change, until healthy with --exit-code, else until Ctrl-C.",
        ),
    ] = False,
    exit_code: Annotated[
        bool,
        typer.Option(
            "--exit-code/--no-exit-code", help="Exit status 3 when the cluster is not healthy."
        ),
    ] = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 5,
    form: FormatOption = Format.TEXT,
) -> None:
    """Show whether all nodes serve, every partition has a leader, and every replica is in sync."""
    api = AdminApi(admin_addresses(admin), timeout)
    overview: dict[str, Any] = {}
    previous: dict[str, Any] | None = None
    while True:
        overview = api.get("/v1/cluster/health_overview")
        if overview != previous:
            emit(form, overview, _health_text(overview))
            previous = overview
        if not watch or (exit_code and overview.get("is_healthy")):
            break
        time.sleep(WATCH_INTERVAL_S)
    if exit_code and not overview.get("is_healthy"):
        raise typer.Exit(REFUSED)


@app.command("apply")
def apply(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            help="YAML with the cluster's properties and topics; -: standard input.",
            allow_dash=True,
            dir_okay=False,
        ),
    ],
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only say what would change.")] = False,
    admin: AdminOption = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Bring properties and topics to what a file says; what it leaves out stays."""
    from headrace.cli.cluster import apply as clusterapply

    text = sys.stdin.read() if str(file) == "-" else file.read_text(encoding="utf-8-sig")
    api = AdminApi(admin_addresses(admin), timeout)
    made = clusterapply.apply(api, brokers, file, text, timeout, dry=dry_run)
    emit(form, {"changes": made}, "\n".join(made) or "nothing to change")


@app.command("backup")
def backup(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE", help="The file to write; -: standard output.", allow_dash=True
        ),
    ],
    admin: AdminOption = None,
    brokers: BrokersOption = None,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Save what the cluster is set to: properties, topics, rules, quotas, schemas, groups' offsets.

    Records and passwords are not in it.
    """
    from headrace.cli.cluster import backup as saved

    found = saved.save(AdminApi(admin_addresses(admin), timeout), registry, brokers, timeout)
    if str(file) == "-":
        print(saved.text_of(found), end="")
        return
    saved.write(file, saved.text_of(found))
    counts = {
        "topics": len(found.topics),
        "schemas": len(found.schemas),
        "groups": len(found.groups),
    }
    text = ", ".join(f"{count} {name}" for name, count in counts.items())
    emit(form, {"file": str(file), **counts}, f"{file}: {text}")


@app.command("restore")
def restore(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE", help="What `backup` has written; -: standard input.", allow_dash=True
        ),
    ],
    admin: AdminOption = None,
    brokers: BrokersOption = None,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Bring a cluster to what was saved. Nothing is deleted; users need new passwords."""
    from headrace.cli.cluster import backup as saved

    text = sys.stdin.read() if str(file) == "-" else file.read_text(encoding="utf-8-sig")
    found = saved.read(text, str(file))
    api = AdminApi(admin_addresses(admin), timeout)
    made = saved.restore(found, api, registry, brokers, timeout)
    emit(form, {"changes": made}, "\n".join(made) or "nothing to change")


@app.command("finalize")
def finalize(
    admin: AdminOption = None, timeout: TimeoutOption = 30, form: FormatOption = Format.TEXT
) -> None:
    """Take up what all nodes' release can do; afterwards no older one can join.

    The cluster does so by itself unless its property feature.level.auto.raise is false.
    """
    level = AdminApi(admin_addresses(admin), timeout).post("/v1/features/finalize")["level"]
    emit(form, {"feature_level": level}, f"the cluster is at feature level {level}")


def _health_text(overview: dict[str, Any]) -> str:
    def some(key: str) -> str:
        listed = overview.get(f"{key}_partitions", [])
        count = overview.get(f"{key}_count", len(listed))
        more = ", …" if count > len(listed) > 0 else ""
        return f"{count} ({', '.join(map(str, listed))}{more})" if listed else str(count)

    return pairs(
        [
            ("healthy", bool(overview.get("is_healthy"))),
            ("reasons", overview.get("unhealthy_reasons", [])),
            ("controller", overview.get("controller_id")),
            ("nodes", overview.get("all_nodes", [])),
            ("nodes down", overview.get("nodes_down", [])),
            *(
                (f"node {node['node_id']}", node["why"])
                for node in overview.get("nodes_out_of_service", [])
            ),
            ("nodes with a wrong clock", overview.get("nodes_with_wrong_clock", [])),
            ("leaderless partitions", some("leaderless")),
            ("under-replicated partitions", some("under_replicated")),
            *(
                ("warning", BELOW_TARGET.format_map(topic))
                for topic in overview.get("internal_topics_below_target", [])
            ),
            *(("security", alert) for alert in overview.get("security_alerts", [])),
        ]
    )
