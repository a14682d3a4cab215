"""The `headrace migrate` commands."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from headrace.cli.errors import INCOMPLETE, REJECTED, SUCCESS, USAGE, CliError
from headrace.cli.options import Format, FormatOption, TimeoutOption, command_group, seconds_option
from headrace.cli.output import emit, note
from headrace.readers.units import parse_byte_rate

if TYPE_CHECKING:
    from headrace.cli.migrate.report import Report
    from headrace.source.client_config import Address
    from headrace.source.cluster import SourceCluster

app = command_group("Prepare a migration from another Kafka cluster.")

DEFAULT_RATES = ["10MiB/s", "100MiB/s", "1GiB/s"]
EXIT_STATUSES = {"ready": SUCCESS, "blocked": REJECTED, "incomplete": INCOMPLETE}
FromOption = Annotated[
    str | None,
    typer.Option(
        "--from",
        metavar="HOST:PORT,...",
        help="Bootstrap servers of the source cluster. Default: those in --client-config.",
    ),
]
ClientConfigOption = Annotated[
    Path | None,
    typer.Option(
        "--client-config",
        metavar="FILE",
        help="Java or librdkafka client properties for the source cluster.",
        allow_dash=True,
        dir_okay=False,
    ),
]


@app.command("check")
def check(
    servers: FromOption = None,
    client_config: ClientConfigOption = None,
    rates: Annotated[
        list[str] | None,
        typer.Option(
            "--rate",
            metavar="RATE",
            help="Copy rate for the time estimate. Repeatable. Default: "
            f"{', '.join(DEFAULT_RATES)}.",
        ),
    ] = None,
    sample: Annotated[
        float,
        seconds_option("--sample", "How long to measure the write rate; 0 skips it.", 0, 3600),
    ] = 5.0,
    show_all: Annotated[
        bool, typer.Option("--all", help="List every finding, even beyond one page.")
    ] = False,
    timeout: TimeoutOption = 10.0,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Report what works on Headrace, what differs and how long the copy takes.

    Only reads from the source, and needs no running Headrace cluster. Exits with status 3 if there
    are blockers, or 4 if there are none but part of the source could not be read.
    """
    import asyncio
    from dataclasses import asdict

    from headrace.cli.migrate.page import render

    bytes_per_s = [parse_byte_rate("--rate", rate) for rate in rates or DEFAULT_RATES]
    if 0 in bytes_per_s:
        raise CliError("--rate: expected more than 0", USAGE)
    cluster = source_cluster(servers, client_config, timeout)
    if sys.stderr.isatty():
        note("reading the source cluster...")
    report = asyncio.run(_check(cluster, sample, bytes_per_s))
    emit(fmt, asdict(report), render(report, show_all=show_all))
    raise typer.Exit(EXIT_STATUSES[report.result])


def source_cluster(servers: str | None, file: Path | None, timeout_s: float) -> "SourceCluster":
    """Return a client for the values of --from and --client-config."""
    from headrace.source.client_config import export_client_config
    from headrace.source.cluster import SourceCluster

    # $HEADRACE_CLIENT_CONFIG is ignored: Headrace's credentials must not go to another cluster.
    bootstrap, security = export_client_config(file) if file else ("", None)
    return SourceCluster(source_addresses(servers, file, bootstrap), security, timeout_s)


def source_addresses(servers: str | None, file: Path | None, in_file: str) -> "list[Address]":
    """Parse --from, or else the bootstrap servers of the client file."""
    from headrace.source.client_config import parse_addresses

    if servers is not None:
        return parse_addresses("--from", servers)
    if in_file:
        return parse_addresses(f"{file}: bootstrap.servers", in_file)
    raise CliError("no source cluster specified: pass --from HOST:PORT", USAGE)


async def _check(cluster: "SourceCluster", sample_s: float, rates: list[int]) -> "Report":
    from headrace.cli.migrate.reference import reference_node
    from headrace.cli.migrate.report import build_report
    from headrace.source.reader import read_inventory

    with cluster:
        inventory = await read_inventory(cluster, sample_s)
    async with reference_node() as reference:
        return await build_report(inventory, reference, rates)
