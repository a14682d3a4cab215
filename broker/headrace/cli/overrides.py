"""The --set and --unset options of topics, groups and the cluster."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import (
    Format,
    split_assignment,
)
from headrace.cli.output import emit, escape, table
from headrace.readers.units import config_value

if TYPE_CHECKING:
    from headrace.cluster.configs import ConfigEntry

SetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="KEY=VALUE",
        help="Set an override; units such as 7d work. Can be repeated.",
    ),
]
UnsetOption = Annotated[
    list[str] | None, typer.Option(metavar="KEY", help="Remove an override. Can be repeated.")
]


def parse(assignments: list[str] | None, unset: list[str] | None) -> dict[str, str | None]:
    """Return the new values, with None for the overrides to remove."""
    values: dict[str, str | None] = {key.strip(): None for key in unset or ()}
    for assignment in assignments or ():
        key, value = map(str.strip, split_assignment("--set", assignment))
        if key in values:
            raise CliError(f"{key} is given more than once", USAGE)
        values[key] = config_value(key, value)
    return values


def with_sources(entries: "list[ConfigEntry]") -> list[dict[str, Any]]:
    """Return the `name`, `value` and `source` of each property, sorted by name."""
    from headrace.cluster.configs import ConfigSource

    sources = {int(source): source.name.lower().removesuffix("_config") for source in ConfigSource}
    return [
        {
            "name": e["name"],
            "value": e["value"],
            "source": sources.get(e["config_source"], "unknown"),
        }
        for e in sorted(entries, key=lambda entry: entry["name"])
    ]


def changes(
    kind: str, current: list[dict[str, Any]], values: dict[str, str | None]
) -> list[dict[str, Any]]:
    """Compare new values with the overrides of a `kind` of resource."""
    old = {e["name"]: e["value"] if e["source"].endswith(kind) else None for e in current}
    if unknown := [key for key, value in values.items() if value is None and key not in old]:
        raise CliError(f"--unset: unknown {kind} configuration {', '.join(unknown)}", USAGE)
    return [
        {"name": key, "old": old.get(key), "new": value}
        for key, value in values.items()
        if old.get(key) != value
    ]


def report(fmt: Format, name: str, changed: list[dict[str, Any]], *, dry_run: bool) -> None:
    rows = [["(default)" if v is None else str(v) for v in change.values()] for change in changed]
    heading = f"{'would alter' if dry_run else 'altered'} {escape(name)}"
    text = f"{heading}\n{table(('SETTING', 'OLD', 'NEW'), rows)}" if rows else "nothing to change"
    emit(fmt, {"name": name, "changes": changed, "dry_run": dry_run}, text)


def show(fmt: Format, name: str, current: list[dict[str, Any]]) -> None:
    rows = [[entry[key] for key in ("name", "value", "source")] for entry in current]
    emit(fmt, {"name": name, "configs": current}, table(("SETTING", "VALUE", "SOURCE"), rows))
