"""`headrace mode`: development or production."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli.errors import USAGE, CliError
from headrace.cli.node.config import format_changes, open_config
from headrace.cli.options import ConfigOption, Format, FormatOption
from headrace.cli.output import emit

if TYPE_CHECKING:
    from headrace.settings import Settings


def mode(
    name: Annotated[
        str,
        typer.Argument(metavar="MODE", help="development or production, or a prefix of either."),
    ],
    config: ConfigOption = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Switch the node to development or production mode.

    Production mode enables the tuner and the host checks at startup; development mode disables
    both. Durability is the same in both modes: acknowledged records are on disk. Comments and key
    order in the configuration file are preserved. Restart the node to apply the change.
    """
    from headrace.settings import load
    from headrace.settings.modes import MODES, apply_mode, parse_mode

    new_mode = parse_mode(name)
    if new_mode is None:
        raise CliError(f"invalid mode {name!r}: expected {' or '.join(MODES)}", USAGE)
    config_file = open_config(config)
    file = config_file.file
    apply_mode(config_file, new_mode)
    config_file.save()
    settings = load(file)
    data: dict[str, Any] = {
        "file": str(file),
        "mode": new_mode,
        "changes": [change.as_json() for change in config_file.changes],
    }
    lines = [f"{file}: {new_mode} mode", *format_changes(config_file.changes)]
    if new_mode == "production":
        tuner_data, tuner_lines = _tuner_report(settings)
        data["tuner"] = tuner_data
        lines += tuner_lines
    emit(fmt, data, "\n".join(lines))


def _tuner_report(settings: "Settings") -> tuple[dict[str, list[str]], list[str]]:
    """Report the enabled, disabled and not yet applied tuners, as JSON data and as text lines."""
    from headrace.tuner import enabled_tuners, host, tuners

    enabled = enabled_tuners(settings)
    names = [tuner.name for tuner in enabled]
    disabled = [tuner.name for tuner in tuners() if tuner.name not in names]
    machine = host(settings)
    untuned = [tuner.name for tuner in enabled if not tuner.check(machine).is_tuned]
    lines = [f"enabled tuners: {', '.join(names) or 'none'}"]
    if disabled:
        lines.append(f"disabled tuners: {', '.join(disabled)} (tuner.tune_* is false)")
    if untuned:
        lines.append(
            f"not tuned yet: {', '.join(untuned)}; run `headrace tune --from-config` as root, or "
            "start headrace-tuner.service"
        )
    else:
        lines.append("the host is tuned")
    return {"on": names, "off": disabled, "not_tuned": untuned}, lines
