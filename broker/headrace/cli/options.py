"""Options shared by many commands, and discovery of the dev cluster."""

from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from typer.core import TyperCommand

from headrace.cli import invocation
from headrace.cli.errors import USAGE, CliError
from headrace.readers.units import InvalidValueError, parse_duration_ms
from headrace.words import split_list

if TYPE_CHECKING:
    from headrace.cli.dev.cluster import DevCluster

# Default cluster directories of `headrace dev up` and `make dev`.
DEV_DIR = "headrace-dev"
MAKE_DEV_DIR = "build/dev"
# The help panel of the options that select a command's cluster, by which they are recognized.
CLUSTER_PANEL = "Cluster"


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


def _address_option(flag: str, short: str, description: str, variable: str) -> Any:
    """`clients.target` reads the variable, because it ranks below --profile."""
    return typer.Option(
        flag,
        short,
        metavar="HOST:PORT,...",
        help=f"{description} Default: ${variable}, the profile, the running dev cluster or the "
        "local node.",
        rich_help_panel=CLUSTER_PANEL,
    )


BrokersOption = Annotated[
    str | None, _address_option("--brokers", "-b", "Kafka bootstrap servers.", "HEADRACE_BROKERS")
]
AdminOption = Annotated[
    str | None,
    _address_option("--admin", "-a", "Admin API addresses, tried in order.", "HEADRACE_ADMIN"),
]
ProfileOption = Annotated[
    str | None,
    typer.Option(
        "--profile",
        metavar="NAME",
        help="Profile with the cluster's addresses and credentials. Default: $HEADRACE_PROFILE or "
        "the current profile.",
    ),
]
TimeoutOption = Annotated[
    float, seconds_option("--timeout", "How long to wait for the cluster.", 0.1, 3600)
]
RegistryOption = Annotated[
    str | None,
    _address_option(
        "--registry", "-r", "Schema registry addresses, tried in order.", "HEADRACE_REGISTRY"
    ),
]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the changes without applying them.")
]
AllowInternalOption = Annotated[
    bool,
    typer.Option(
        "--allow-internal",
        help="Allow changes to internal topics, which can destroy schemas or other state.",
    ),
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


@cache
def _profile_parameter() -> Any:
    def declaration(profile: ProfileOption = None) -> None: ...

    app = typer.Typer(add_completion=False)
    app.command()(declaration)
    return typer.main.get_command(app).params[0]


class _Command(TyperCommand):
    """Adds --profile to a command with an address option, and records its `Invocation`."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        positions = [
            position
            for position, parameter in enumerate(self.params)
            if getattr(parameter, "rich_help_panel", None) == CLUSTER_PANEL
        ]
        self._addresses = [str(self.params[position].name) for position in positions]
        if positions:
            self.params.insert(positions[0], _profile_parameter())

    def invoke(self, ctx: Any) -> Any:
        command = ctx.command_path.removeprefix(f"{ctx.find_root().command_path} ")
        for name in self._addresses:
            # An unset shell variable must not select the default cluster.
            if isinstance(text := ctx.params[name], str) and not split_list(text):
                option = next(each.opts[0] for each in self.params if each.name == name)
                raise CliError(f"{option} is empty; omit it to use the default cluster", USAGE)
        running = invocation.Invocation(
            {name: ctx.params[name] for name in self._addresses},
            ctx.params.pop("profile") if self._addresses else None,
            invocation.destructive_action(command, ctx.params),
        )
        with invocation.running(running):
            return super().invoke(ctx)


class _Group(typer.Typer):
    def command(self, *args: Any, **kwargs: Any) -> Any:
        return super().command(*args, cls=_Command, **kwargs)


def command_group(description: str) -> typer.Typer:
    return _Group(help=description, no_args_is_help=True, rich_markup_mode=None)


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
