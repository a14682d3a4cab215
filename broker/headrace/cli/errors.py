"""Exit statuses and the CLI's exception type."""

from headrace import errors

SUCCESS = 0
FAILED = errors.EXIT_FAILED
USAGE = errors.EXIT_USAGE
REJECTED = errors.EXIT_REFUSED
INCOMPLETE = 4
INTERRUPTED = 130


class CliError(errors.HeadraceError):
    """Aborts a command with a message on standard error and the given exit status."""

    def __init__(self, message: str, exit_status: int = FAILED) -> None:
        super().__init__(message)
        self.exit_status = exit_status
