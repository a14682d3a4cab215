# The Rust engine, built from broker/engine. It runs a node on its own threads in this process.
#
# Operations are defined in broker/engine/crates/pybridge/src/ops and called through
# `headrace.bridge.client`.

from collections.abc import Callable, Sequence
from typing import Any, TypeAlias, final

Headers: TypeAlias = Sequence[tuple[str, bytes | None]]
InputRecord: TypeAlias = tuple[int, int, bytes | None, bytes | None, Headers]
OutputRecord: TypeAlias = tuple[str, bytes | None, bytes | None, Headers, int]
TrialResult: TypeAlias = tuple[list[OutputRecord], str | None, list[tuple[bool, str]]]

__version__: str

# False for the engine of `make build-dev`, which must not be packaged or benchmarked.
OPTIMIZED: bool

# Every code that an EngineError may carry; headrace.errors.TABLE has a row for each.
ERROR_CODES: tuple[str, ...]
WITHOUT_EFFECT: tuple[str, ...]

# The operations that Engine.submit accepts.
OPERATIONS: tuple[str, ...]

# Kafka's errors as (code, name, is retriable, message).
KAFKA_ERRORS: list[tuple[int, str, bool, str]]

# The maximum number of requests in flight.
MAX_REQUESTS: int

# The engine's default configuration as JSON; a test compares it with headrace.settings.table.
DEFAULTS: str

# The largest record batch that nodes send each other.
MAX_REPLICATED_BATCH_BYTES: int

# Return a certificate for the hosts, its key and the CA certificate as PEM. For development
# clusters only: the CA key is discarded.
def make_certificate(hosts: list[str]) -> tuple[str, str, str]: ...
def certificate_cluster(pem: bytes) -> str | None: ...
def request_certificate(
    name: str, hosts: list[str], cluster: str | None = None, known: str | None = None
) -> tuple[str, str]: ...

# Return the JSON Schema from which headrace.bridge.generated is derived.
def result_schema() -> str: ...

# Compile a .proto file and its imports, given as (name, source), to a FileDescriptorSet. Raises
# ValueError with the location of the error.
def compile_protobuf(name: str, files: list[tuple[str, str]]) -> bytes: ...

# Run this process as a transform worker until the node exits. `load` takes the code directory, the
# topics and the variables, and returns a function from a record to output records or an error.
def run_transform(load: Callable[..., Any], readable: list[str], is_locked: bool) -> None: ...

# Run records (offset, timestamp, key, value, headers) through a worker. For each, return the output
# (topic, key, value, headers, timestamp), the error, and the log lines (is a warning, text). Raises
# ValueError if the code cannot be loaded.
def try_transform(
    command: list[str], setup: str, records: Sequence[InputRecord]
) -> list[TrialResult]: ...

# args = (code, message, setting).
class EngineError(Exception):
    args: tuple[str, str, str]

# MAX_REQUESTS are already in flight.
class EngineBusy(EngineError): ...  # noqa: N818 - named like queue.Full

# The Kafka client of links. `security_json` has the fields of `headrace.links.models.LinkSecurity`.
@final
class SourceClient:
    # The client is read-only, unless it gets `admin_id` as its client ID.
    def __init__(
        self,
        security_json: str,
        timeout_s: float,
        admin_id: str | None = None,
        verifies_certificates: bool = True,
    ) -> None: ...
    # Set the OAuth token for new connections.
    def set_token(self, token: str) -> None: ...
    # Send a request. Blocks with the GIL released. Raises ConnectionError.
    def call(self, address: tuple[str, int], api: str, request_json: str) -> str: ...
    # End all current and later calls.
    def close(self) -> None: ...

@final
class Engine:
    # Validate the configuration without opening anything. Raises EngineError.
    def __init__(self, config_json: str) -> None: ...
    # Open the data directory and the listeners. Blocks with the GIL released. Raises EngineError.
    def start(self) -> None: ...
    # An eventfd that is readable while completions are queued; valid for the engine's lifetime.
    def fileno(self) -> int: ...
    # Start an operation and return its ID. Raises EngineError or EngineBusy.
    def submit(self, op: str, args_json: str) -> int: ...
    # Return the completions, oldest first, as (ID, succeeded, result or error as JSON).
    def drain(self) -> list[tuple[int, bool, str]]: ...
    # Return OpenMetrics text without the EOF marker.
    def metrics(self) -> str: ...
    # Return the node's local status as JSON: state, readiness, IDs and listeners.
    def status(self) -> str: ...
    # Make an ongoing shutdown skip the remaining leadership transfers.
    def hurry(self) -> None: ...
    # Transfer leadership and close the logs. Blocks with the GIL released. Idempotent.
    def stop(self) -> None: ...
