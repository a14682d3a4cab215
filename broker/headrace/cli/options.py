"""Options shared by many commands, and discovery of the default cluster."""

from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli.errors import USAGE, CliError
from headrace.readers.units import InvalidValueError, parse_duration_ms

if TYPE_CHECKING:
    from headrace.cli.dev.cluster import DevCluster
    from headrace.settings.table import Settings

# Default cluster directories of `headrace dev up` and `make dev`.
DEV_DIR = "headrace-dev"
MAKE_DEV_DIR = "build/dev"


class Format(StrEnum):
    TEXT = "text"
    JSON = "json"


def seconds_option(flag: str, description: str, minimum: float, maximum: float) -> Any:
    """Declare an option that takes seconds, or a duration with a unit."""

    def parse(text: str) -> float:
        try:
            seconds = float(text)
        except ValueError:
            try:
                seconds = parse_duration_ms(flag, text, "s") / 1000
            except InvalidValueError as error:
                raise CliError(str(error), USAGE) from None
        if not minimum <= seconds <= maximum:
            raise CliError(f"{flag} {text}: expected {minimum} to {maximum} seconds", USAGE)
        return seconds

    return typer.Option(
        flag, metavar="SECONDS", help=description, parser=parse, min=minimum, max=maximum
    )


FormatOption = Annotated[Format, typer.Option("--format", help="Output format.")]
ConfigOption = Annotated[
    Path | None,
    typer.Option(
        "--config",
        "-c",
        help="Node configuration file. Default: $HEADRACE_CONFIG or /etc/headrace/headrace.yaml.",
        dir_okay=False,
    ),
]
BrokersOption = Annotated[
    str | None,
    typer.Option(
        "--brokers",
        "-b",
        envvar="HEADRACE_BROKERS",
        metavar="HOST:PORT,...",
        help="Kafka bootstrap servers. Default: the running dev cluster or the local node.",
    ),
]
AdminOption = Annotated[
    str | None,
    typer.Option(
        "--admin",
        "-a",
        envvar="HEADRACE_ADMIN",
        metavar="HOST:PORT,...",
        help="Admin API addresses, tried in order. Default: the running dev cluster or the "
        "local node.",
    ),
]
TimeoutOption = Annotated[
    float, seconds_option("--timeout", "How long to wait for the cluster.", 0.1, 3600)
]
RegistryOption = Annotated[
    str | None,
    typer.Option(
        "--registry",
        "-r",
        envvar="HEADRACE_REGISTRY",
        metavar="HOST:PORT,...",
        help="Schema registry addresses, tried in order. Default: the running dev cluster or the "
        "local node.",
    ),
]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the changes without applying them.")
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt.")]
PartitionsOption = Annotated[
    list[int] | None,
    typer.Option("--partition", "-p", max=2**31 - 1, help="Only this partition. Can be repeated."),
]


def file_argument(description: str, *, dir_okay: bool = False) -> Any:
    """Declare a FILE argument that also accepts `-`."""
    return typer.Argument(metavar="FILE", help=description, allow_dash=True, dir_okay=dir_okay)


def split_assignment(option: str, assignment: str, syntax: str = "KEY=VALUE") -> tuple[str, str]:
    key, separator, value = assignment.partition("=")
    if not separator or not key:
        raise CliError(f"{option} {assignment}: expected {syntax}", USAGE)
    return key, value


def command_group(description: str) -> typer.Typer:
    return typer.Typer(help=description, no_args_is_help=True, rich_markup_mode=None)


def option_aliases(**aliases: str) -> dict[str, Any]:
    """Return context settings that accept `--OLD` as a hidden alias for each `OLD="new"`."""
    return {"token_normalize_func": lambda name: aliases.get(name, name)}


def dev_cluster() -> "DevCluster | None":
    """Return the running dev cluster in the current directory or one of its parents, if any."""
    from headrace.cli.dev.temporary import started_in

    cwd = Path.cwd()
    for directory in (
        path
        for parent in (cwd, *cwd.parents)
        for path in (parent / DEV_DIR, parent / MAKE_DEV_DIR, *started_in(parent))
    ):
        if not (directory / "cluster.json").exists():
            continue
        from headrace.cli.dev.cluster import DevCluster

        cluster = DevCluster.load(directory)
        if cluster is not None and any(node.is_running() for node in cluster.nodes):
            return cluster
    return None


def local_node_settings(option: str, variable: str) -> "Settings":
    """Load the local node's settings, for commands that were not given an address.

    If the file is missing or unreadable, raise a CliError that suggests `option` and `variable`.
    """
    from headrace.settings import find_config, load

    file = find_config()
    message = f"no cluster specified: pass {option} HOST:PORT or set {variable}"
    try:
        file.open("rb").close()
    except FileNotFoundError as error:
        raise CliError(f"{message} ({file} does not exist)", USAGE) from error
    except PermissionError as error:
        raise CliError(f"{message} (permission denied reading {file}; try sudo)", USAGE) from error
    return load(file)
