# The engine: a whole node in this process, on its own threads. Built from broker/engine.
#
# Operations and their arguments are in broker/engine/crates/pybridge/src/ops;
# `headrace.node.engine` is what the rest of Headrace calls.

from collections.abc import Callable, Sequence
from typing import Any, TypeAlias, final

Headers: TypeAlias = Sequence[tuple[str, bytes | None]]
Given: TypeAlias = tuple[int, int, bytes | None, bytes | None, Headers]
Result: TypeAlias = tuple[str, bytes | None, bytes | None, Headers, int]
Tried: TypeAlias = tuple[list[Result], str | None, list[tuple[bool, str]]]

__version__: str

# Every code that an EngineError may carry; headrace.errors.TABLE has a row for each.
ERROR_CODES: tuple[str, ...]
WITHOUT_EFFECT: tuple[str, ...]

# Every operation that Engine.submit takes.
OPERATIONS: tuple[str, ...]

# Kafka's error codes: number, name, whether clients try again after it, what it means.
KAFKA_ERRORS: list[tuple[int, str, bool, str]]

# Requests that may be under way at once.
MAX_REQUESTS: int

# JSON of the configuration that an engine begins from; headrace.settings.table is compared with it.
DEFAULTS: str

# The largest record batch that nodes send each other.
MAX_REPLICATED_BATCH_BYTES: int

# A certificate for these hosts, its key, and the authority that signed it, in PEM. For clusters of
# one machine: the authority's key is gone.
def make_certificate(hosts: list[str]) -> tuple[str, str, str]: ...
def certificate_cluster(pem: bytes) -> str | None: ...
def request_certificate(
    name: str, hosts: list[str], cluster: str | None = None, known: str | None = None
) -> tuple[str, str]: ...

# The descriptors (a FileDescriptorSet) of a file of Protobuf's language and of all that it imports,
# from the names and texts of files. Raises ValueError: what is wrong, and where.
def compile_protobuf(name: str, files: list[tuple[str, str]]) -> bytes: ...

# Runs this process as the worker of a transform until its node is gone. `load` makes a function of
# the folder, the topics and the variables; that gets the parts of a record and returns results, or
# the reason why there are none.
def run_transform(load: Callable[..., Any], readable: list[str], is_locked: bool) -> None: ...

# Runs records (offset, time, key, value, headers) one by one through a worker. For each: results
# (topic, key, value, headers, time), why it failed, and what was logged (is a warning, text).
# Raises ValueError: why the code cannot be run.
def try_transform(command: list[str], setup: str, records: Sequence[Given]) -> list[Tried]: ...

# The engine said no. args = (code, message, setting).
class EngineError(Exception):
    args: tuple[str, str, str]

# MAX_REQUESTS are under way.
class EngineBusy(EngineError): ...  # noqa: N818 - as queue.Full: a state, not a fault

@final
class Engine:
    # Checks the configuration and opens nothing. Raises EngineError.
    def __init__(self, config_json: str) -> None: ...
    # Opens the data folder and the sockets; blocks, without the GIL. Raises EngineError.
    def start(self) -> None: ...
    # An eventfd that is readable while completions wait. It lives as long as the engine.
    def fileno(self) -> int: ...
    # Starts an operation and returns its id. Raises EngineError, EngineBusy.
    def submit(self, op: str, args_json: str) -> int: ...
    # Completions, oldest first: (id, went well, JSON of the result or of the error).
    def drain(self) -> list[tuple[int, bool, str]]: ...
    # Metrics in OpenMetrics' text form, without its end mark.
    def metrics(self) -> str: ...
    # JSON of what is known without asking anybody: state, ready, ids, listeners.
    def status(self) -> str: ...
    # A stop that is under way no longer waits for leaderships to be handed over.
    def hurry(self) -> None: ...
    # Hands leadership over and closes the logs; blocks, without the GIL. May be repeated.
    def stop(self) -> None: ...
