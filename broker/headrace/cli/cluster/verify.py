"""`headrace cluster verify`: comparison of the replicas of each partition."""

import sys
from collections import Counter
from typing import Annotated, Any
from urllib.parse import quote, urlencode

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import INCOMPLETE, REJECTED, SUCCESS, USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, seconds_option
from headrace.cli.output import emit, note
from headrace.readers.units import parse_byte_rate
from headrace.words import counted, plural

MIN_BYTES_PER_S = 2**20
# In order of precedence.
EXIT_STATUSES = {"different": REJECTED, "not_compared": INCOMPLETE, "equal": SUCCESS}
SUBJECTS = {
    "records": "records differ",
    "keys": "the latest value of a key differs",
    "voters": "voters differ",
    "transactions": "open or aborted transactions differ",
    "producers": "producer sequences differ",
}
DELETED = {
    "status": "deleted",
    "differences": [],
    "compared": [],
    "not_compared": [],
    "bytes_read": 0,
}


def verify(
    topics: Annotated[
        list[str] | None,
        typer.Argument(metavar="[TOPIC...]", help="Default: all topics, including internal ones."),
    ] = None,
    rate: Annotated[
        str, typer.Option("--rate", metavar="RATE", help="The most that each node reads.")
    ] = "32MiB/s",
    admin: AdminOption = None,
    timeout: Annotated[
        float, seconds_option("--timeout", "How long to wait for each response.", 5, 3600)
    ] = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Compare the committed records and state of all replicas.

    Allows for compaction and retention. Changes no records, but starts the repair of a corrupt
    batch that it finds. Exits with status 3 if replicas differ, or 4 if a replica could not be
    compared. Ctrl-C stops the comparison.
    """
    bytes_per_s = parse_byte_rate("--rate", rate)
    if bytes_per_s < MIN_BYTES_PER_S:
        raise CliError(f"--rate {rate}: expected at least 1MiB/s", USAGE)
    api = admin_client(admin, timeout)
    paths = [_path(topic) for topic in dict.fromkeys(topics or [])] or ["/v1/partitions"]
    partitions = [partition for path in paths for partition in api.get(path)]
    results: list[dict[str, Any]] = []
    for partition in partitions:
        topic, index = partition["topic"], partition["partition_id"]
        if index == 0 and sys.stderr.isatty():
            note(f"verifying {topic} ({len(results)} of {len(partitions)} partitions done)")
        result = {"topic": topic, "partition": index, **_verify(api, topic, index, bytes_per_s)}
        results.append(result)
        if fmt is Format.TEXT and (lines := _describe(result, partition["replicas"])):
            emit(fmt, result, "\n".join(lines))
            sys.stdout.flush()
    statuses = {result["status"] for result in results}
    status = next((status for status in EXIT_STATUSES if status in statuses), "equal")
    emit(fmt, {"status": status, "partitions": results}, _summarize(results))
    raise typer.Exit(EXIT_STATUSES[status])


def _path(topic: str) -> str:
    return f"/v1/partitions/kafka/{quote(topic, safe='')}"


def _verify(api: AdminApi, topic: str, index: int, bytes_per_s: int) -> dict[str, Any]:
    """Run a partition's verification step by step, and return its result."""
    query: dict[str, int | str] = {"bytes_per_second": bytes_per_s}
    while True:
        try:
            step = api.post(f"{_path(topic)}/{index}/verify?{urlencode(query)}")
        except CliError as error:
            if error.exit_status != REJECTED or _exists(api, topic, index):
                raise
            return DELETED
        if step["result"] is not None:
            return dict(step["result"])
        query["resume"] = step["resume"]


def _exists(api: AdminApi, topic: str, index: int) -> bool:
    partitions = api.get("/v1/partitions")
    return any((p["topic"], p["partition_id"]) == (topic, index) for p in partitions)


def _describe(result: dict[str, Any], replicas: list[int]) -> list[str]:
    if result["status"] == "deleted":
        return []
    name = f"{result['topic']}/{result['partition']}"
    lines = []
    for difference in result["differences"]:
        nodes = difference["nodes"]
        line = f"{name}: {SUBJECTS[difference['kind']]} on {plural('node', len(nodes))} "
        line += ", ".join(map(str, nodes))
        if difference["offsets"]:
            first, end = difference["offsets"]
            offsets = f"offset {first}" if end == first + 1 else f"offsets {first} to {end - 1}"
            line += f", first at {offsets}"
        lines.append(line)
    if lines:
        lines.append(f"  {_advice(result, replicas)}")
    return lines + [
        f"{name}: node {replica['node_id']} was not compared: {replica['reason']}"
        for replica in result["not_compared"]
    ]


def _advice(result: dict[str, Any], replicas: list[int]) -> str:
    differing = {node for difference in result["differences"] for node in difference["nodes"]}
    command = f"headrace cluster reassign {result['topic']} {result['partition']}"
    if differing >= set(result["compared"]):
        return (
            "No majority confirms a replica. Decide which is correct, remove the others with "
            f"`{command} NODE`, and then add them again."
        )
    remaining = ",".join(str(node) for node in replicas if node not in differing)
    return (
        f"To copy the partition again, run `{command} {remaining}`, wait until it finishes, "
        f"and run `{command} {','.join(map(str, replicas))}`."
    )


def _summarize(results: list[dict[str, Any]]) -> str:
    def label(result: dict[str, Any]) -> str:
        is_single = result["status"] == "equal" and len(result["compared"]) == 1
        return "with only one replica" if is_single else str(result["status"]).replace("_", " ")

    counts = Counter({"equal": 0, "different": 0, "not compared": 0})
    counts.update(map(label, results))
    totals = ", ".join(f"{count} {label}" for label, count in counts.items())
    return f"{counted(len(results), 'partition')}: {totals}"
