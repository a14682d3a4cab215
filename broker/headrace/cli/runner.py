"""Run a command tree and map exceptions to error messages and exit statuses."""

import io
import os
import sys
import traceback
from collections.abc import Callable

import typer

from headrace.cli.errors import FAILED, INTERRUPTED, SUCCESS, USAGE, CliError
from headrace.cli.output import note
from headrace.errors import HeadraceError

TRACEBACK_VARIABLE = "HEADRACE_TRACEBACK"
# The base class of Typer's errors. Older versions do not export it as TyperException.
TYPER_ERROR: "type[typer.TyperException]" = next(
    base for base in typer.BadParameter.__mro__ if Exception in base.__bases__
)


def root_command() -> typer.Typer:
    """Return the `headrace` command without any subcommands."""
    return typer.Typer(
        name="headrace",
        help="Run and operate Headrace, a Kafka-API-compatible event streaming platform.",
        no_args_is_help=True,
        # The packages do not ship rich.
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["--help", "-h"]},
    )


def run_app(app: Callable[..., object], arguments: list[str]) -> int:
    """Run a command line, print any error to standard error, and return the exit status."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # Escape characters that the terminal's encoding cannot represent.
            stream.reconfigure(errors="backslashreplace")
    try:
        status = app(args=arguments, prog_name="headrace", standalone_mode=False)
        sys.stdout.flush()
    except KeyboardInterrupt:
        status = INTERRUPTED
    except BrokenPipeError:
        # The reader closed the pipe (`| head`). Avoid a second error when Python flushes at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED
    except Exception as error:  # noqa: BLE001 - top-level error handler
        return _report_error(error)
    if status == INTERRUPTED:
        print("interrupted", file=sys.stderr)
    return status if isinstance(status, int) else SUCCESS


def _report_error(error: Exception) -> int:
    """Print an error and return its exit status."""
    if os.environ.get(TRACEBACK_VARIABLE):
        traceback.print_exception(error)
    if isinstance(error, OverflowError):
        # The Kafka client rejects numbers that do not fit the fields of the protocol.
        error = CliError(f"a number is out of range: {error}", USAGE)
    if isinstance(error, HeadraceError):
        _print_error(str(error))
        return error.exit_status
    if isinstance(error, TYPER_ERROR):
        context = getattr(error, "ctx", None)
        message = error.format_message()
        if message.lstrip().startswith("Usage:"):
            print(message, file=sys.stderr)
            return USAGE
        command_path = context.command_path if context is not None else "headrace"
        _print_error(f"{message.rstrip('.')} (see `{command_path} --help`)")
        return error.exit_code
    if isinstance(error, typer.Abort):
        print("interrupted", file=sys.stderr)
        return INTERRUPTED
    if isinstance(error, OSError):
        name = f"{error.filename}: " if error.filename else ""
        _print_error(f"{name}{error.strerror or error}")
        return FAILED
    _print_error(
        f"internal error: {type(error).__name__}: {error} "
        f"(set {TRACEBACK_VARIABLE}=1 to print a traceback for a bug report)"
    )
    return FAILED


def _print_error(message: str) -> None:
    for line in message.removesuffix("\n").split("\n"):
        note(f"error: {line}")
