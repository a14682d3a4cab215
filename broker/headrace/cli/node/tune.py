"""`headrace tune`: check and apply host settings."""

import textwrap
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.options import ConfigOption, DryRunOption, Format, FormatOption
from headrace.cli.output import emit, note, table

if TYPE_CHECKING:
    from headrace.tuner import Report, Tuner

MAX_VALUE_CHARS = 24
TEXT_WIDTH = 88


def tune(
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME...|all|list|undo|help NAME]",
            help="Tuners to run, or `all`. `list` lists the tuners, `help NAME` explains "
            "one, and `undo` restores the previous settings.",
        ),
    ] = None,
    from_config: Annotated[
        bool,
        typer.Option(
            "--from-config",
            help="Run the tuners enabled in the configuration, as headrace-tuner.service "
            "does. None are enabled in development mode.",
        ),
    ] = False,
    check: Annotated[
        bool,
        typer.Option("--check", help="Only check; exit with status 1 if a setting is not tuned."),
    ] = False,
    dry_run: DryRunOption = False,
    report: Annotated[
        Path | None,
        typer.Option(help="Also write the result as JSON to this file.", dir_okay=False),
    ] = None,
    output_script: Annotated[
        Path | None,
        typer.Option(
            help="Write the changes to a shell script instead of applying them.", dir_okay=False
        ),
    ] = None,
    config: ConfigOption = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Check and tune host settings.

    Applying changes requires root. They last until the next reboot; headrace-tuner.service
    reapplies them at boot. Settings that cannot be changed on this host, for example in a
    container, are reported as unsupported and are not failures. Exits with status 1 if a change
    fails or --check finds an untuned setting.
    """
    arguments = names or []
    if arguments[:1] == ["list"]:
        _list(arguments, fmt)
    elif arguments[:1] == ["help"]:
        _help(arguments, fmt)
    elif arguments == ["undo"]:
        _undo(fmt)
    elif check and dry_run:
        raise CliError("--check and --dry-run are mutually exclusive", USAGE)
    elif bool(arguments) == from_config:
        raise CliError(
            "specify either tuner names, `all` or --from-config (see `headrace tune list`)", USAGE
        )
    else:
        _run(
            arguments,
            config,
            fmt,
            check=check,
            dry_run=dry_run,
            report_file=report,
            script_file=output_script,
        )


def _undo(fmt: Format) -> None:
    from headrace.tuner import Host, undo

    restored = undo(Host())
    text = "\n".join(f"{target}: {value}" for target, value in restored.items())
    emit(fmt, {"restored": restored}, text or "no settings have been changed since the last boot")


def _run(
    arguments: list[str],
    config: Path | None,
    fmt: Format,
    *,
    check: bool,
    dry_run: bool,
    report_file: Path | None,
    script_file: Path | None,
) -> None:
    from headrace.settings import find_config, load
    from headrace.tuner import Action, Host, enabled_tuners, host, run, script, write

    file = find_config(config)
    mode: str | None = None
    machine = Host()
    if not arguments or config is not None or file.exists():
        settings = load(file)
        machine = host(settings)
        mode = "development" if settings.headrace.developer_mode else "production"
    selected = _select_tuners(arguments) if arguments else enabled_tuners(settings)
    if script_file is not None:
        script_file.write_text(script(selected, machine), encoding="utf-8")
        script_file.chmod(0o755)
        emit(
            fmt,
            {"script": str(script_file)},
            f"wrote {script_file}; review it, then run it as root",
        )
        return
    action = Action.CHECK if check else Action.DRY_RUN if dry_run else Action.APPLY
    report = run(selected, machine, action, mode)
    if report_file is not None:
        write(report, report_file)
    if not selected:
        reason = "development mode" if mode == "development" else "all tuners are disabled"
        note(f"no tuners are enabled ({file}: {reason})")
    for conflict in report.conflicts:
        note(f"warning: {conflict}")
    emit(fmt, report.as_json(), _format_report(report))
    if not report.ok:
        raise typer.Exit(FAILED)


def _select_tuners(arguments: list[str]) -> list["Tuner"]:
    from headrace.tuner import tuners

    by_name = {tuner.name: tuner for tuner in tuners()}
    if arguments == ["all"]:
        return list(by_name.values())
    for name in arguments:
        if name not in by_name:
            import difflib

            matches = difflib.get_close_matches(name, by_name, n=1)
            hint = f"; did you mean {matches[0]}?" if matches else ""
            raise CliError(f"unknown tuner {name!r} (available: {', '.join(by_name)}){hint}", USAGE)
    return [by_name[name] for name in dict.fromkeys(arguments)]


def _format_report(report: "Report") -> str:
    from headrace.tuner import Action, State

    rows = []
    for finding in report.findings:
        for setting in finding.items:
            state = setting.state.value
            if setting.changed:
                state = "changed"
            elif report.action is Action.DRY_RUN and setting.state is State.NOT_TUNED:
                state = "would change"
            current, reason = _truncate(setting.current), setting.reason or None
            rows.append((finding.tuner, setting.target, current, setting.wanted, state, reason))
    headers = ("TUNER", "SETTING", "CURRENT", "DESIRED", "STATE", "REASON")
    return table(headers, rows) if rows else "nothing to do"


def _truncate(value: str | None) -> str | None:
    if value is None or len(value) <= MAX_VALUE_CHARS:
        return value
    return f"{value[: MAX_VALUE_CHARS - 3]}..."


def _list(arguments: list[str], fmt: Format) -> None:
    from headrace.tuner import tuners

    if len(arguments) > 1:
        raise CliError("`tune list` takes no arguments", USAGE)
    entries = [_describe(tuner) for tuner in tuners()]
    rows = [(entry["name"], entry["summary"]) for entry in entries]
    emit(fmt, {"tuners": entries}, table(("NAME", "DESCRIPTION"), rows))


def _help(arguments: list[str], fmt: Format) -> None:
    if len(arguments) != len(("help", "NAME")):
        raise CliError("usage: headrace tune help NAME", USAGE)
    tuner = _select_tuners([arguments[1]])[0]
    wrapped = textwrap.fill(tuner.explain(), TEXT_WIDTH)
    text = f"{tuner.name}: {tuner.summary}\n\n{wrapped}\n\nConfiguration key: tuner.{tuner.switch}"
    emit(fmt, {**_describe(tuner), "explanation": tuner.explain()}, text)


def _describe(tuner: "Tuner") -> dict[str, str]:
    return {"name": tuner.name, "switch": f"tuner.{tuner.switch}", "summary": tuner.summary}
