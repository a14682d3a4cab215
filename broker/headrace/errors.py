"""The exception hierarchy. Each class declares its CLI exit status and its HTTP status.

HeadraceError
├── EngineError            an engine operation failed; TABLE maps its codes to the subclasses
├── CodedError             has a Confluent-style code: RequestError, KafkaError, RegistryError
├── VersionMismatchError
└── the errors of individual packages, such as CliError, ConfigError and WorkerError

A test checks that TABLE has exactly the codes in `headrace._engine.ERROR_CODES`.
"""

import json
from dataclasses import dataclass

EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_REFUSED = 3


class HeadraceError(Exception):
    """The base of all errors that are reported to users as a message, without a traceback."""

    exit_status = EXIT_FAILED
    http_status = 500


class CodedError(HeadraceError):
    """An error with a Confluent-style code: an HTTP status, optionally followed by two digits."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.http_status = int(str(code)[:3])


class VersionMismatchError(HeadraceError):
    """The engine and the Python package have different versions."""

    exit_status = EXIT_USAGE


class EngineError(HeadraceError):
    """An engine operation failed.

    `code` is a key of TABLE. `setting` is the headrace.yaml property at fault, or empty.
    """

    def __init__(self, code: str, message: str, setting: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.setting = setting


class ConfigurationError(EngineError):
    """A setting is invalid."""

    # systemd does not restart the node after this status.
    exit_status = EXIT_USAGE
    http_status = 400


class AddressInUseError(EngineError):
    """A port is in use, or an address does not belong to this host."""


class DataDirectoryError(EngineError):
    """The data directory is locked, corrupt, too new, or belongs to another cluster or node."""


class DecommissionedError(EngineError):
    """The node has been removed from its cluster."""

    # systemd does not restart the node after this status.
    exit_status = EXIT_USAGE


class InvalidArgumentError(EngineError):
    """The request is invalid."""

    exit_status = EXIT_USAGE
    http_status = 400


class NotFoundError(EngineError):
    """The resource does not exist."""

    http_status = 404


class AlreadyExistsError(EngineError):
    """The resource already exists."""

    http_status = 409


class RefusedError(EngineError):
    """The request conflicts with the current state of the cluster."""

    exit_status = EXIT_REFUSED
    http_status = 409


class UnavailableError(EngineError):
    """A temporary failure; the request can be retried."""

    exit_status = EXIT_REFUSED
    http_status = 503


class DeadlineError(EngineError):
    """The request timed out, but may still take effect."""

    http_status = 504


class InternalError(EngineError):
    """A bug or a disk failure."""


TABLE: dict[str, type[EngineError]] = {
    "config_invalid": ConfigurationError,
    "address_in_use": AddressInUseError,
    "other_cluster": DataDirectoryError,
    "other_node": DataDirectoryError,
    "decommissioned": DecommissionedError,
    "data_folder_in_use": DataDirectoryError,
    "data_folder_damaged": DataDirectoryError,
    "data_folder_newer": DataDirectoryError,
    "storage": InternalError,
    "invalid_argument": InvalidArgumentError,
    "unknown_operation": InvalidArgumentError,
    "not_found": NotFoundError,
    "already_exists": AlreadyExistsError,
    "refused": RefusedError,
    "not_ready": UnavailableError,
    "no_leader": UnavailableError,
    "busy": UnavailableError,
    "unavailable": UnavailableError,
    "shutting_down": UnavailableError,
    "timed_out": DeadlineError,
    "internal": InternalError,
}


@dataclass(frozen=True)
class Failure:
    """An error as the engine sends it over the bridge."""

    code: str
    message: str
    setting: str = ""


def engine_error(failure: Failure) -> EngineError:
    """Return the exception for a failure; an InternalError if its code is unknown."""
    error_type = TABLE.get(failure.code)
    if error_type is None:
        return InternalError("internal", f"{failure.message} (unknown code {failure.code!r})")
    return error_type(failure.code, failure.message, failure.setting)


def engine_error_from_json(text: str) -> EngineError:
    """Return the exception for a failed completion: {"code", "message", "setting"}."""
    fields = json.loads(text)
    failure = Failure(
        str(fields.get("code", "internal")),
        str(fields.get("message", "unknown engine error")),
        str(fields.get("setting", "")),
    )
    return engine_error(failure)
