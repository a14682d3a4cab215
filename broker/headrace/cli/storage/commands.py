"""`headrace storage`: the cluster's bucket and the state of its uploads."""

import time
from typing import Annotated

import typer

from headrace.cli.clients.admin import admin_client
from headrace.cli.errors import CliError
from headrace.cli.options import (
    AdminOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
    seconds_option,
)
from headrace.cli.output import StatusLine, emit, escape, note
from headrace.cli.storage.text import describe_check, describe_status
from headrace.words import abridged

STORAGE = "/v1/storage"
# A step takes a few seconds, or up to 15 if the controller has just failed.
FLUSH_STEP_TIMEOUT_S = 60

app = command_group("Back up and tier topics to an object store.")


@app.command("set")
def set_(
    url: Annotated[
        str,
        typer.Argument(
            metavar="URL",
            help="s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX?account=NAME, or "
            "the absolute path of a directory that all nodes share. For another store with an S3 "
            "API, add ?endpoint=URL.",
        ),
    ],
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only probe the bucket.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 300,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Probe a bucket from every node, and back up all topics to it.

    The URL must not contain credentials. Each node reads them from the file storage-credentials
    beside headrace.yaml, or uses its environment or the identity of its instance or pod.
    """
    check = admin_client(admin, timeout).put(STORAGE, {"url": url, "dry_run": dry_run})
    emit(fmt, check | {"dry_run": dry_run}, describe_check(check, dry_run=dry_run))
    for node in check["unchecked_nodes"]:
        note(f"warning: node {node} is down; repeat this command to check it when it is back")


@app.command("unset")
def unset(
    admin: AdminOption = None, timeout: TimeoutOption = 60, fmt: FormatOption = Format.TEXT
) -> None:
    """Stop backing up to the bucket.

    Its objects are not deleted. Refused while a topic is tiered.
    """
    check = admin_client(admin, timeout).delete(STORAGE)
    text = "nothing to change: the cluster has no bucket"
    if previous := check["previous_url"]:
        text = f"stopped backing up to {escape(previous)}; its objects were not deleted"
    emit(fmt, check, text)


@app.command("status")
def status(
    admin: AdminOption = None, timeout: TimeoutOption = 30, fmt: FormatOption = Format.TEXT
) -> None:
    """Show the age of the backup, and the uploads and restores of each topic.

    Failing topics come first, then those being restored, then those with the oldest record that
    is not uploaded.
    """
    current = admin_client(admin, timeout).get(STORAGE)
    emit(fmt, current, describe_status(current))


@app.command("flush")
def flush(
    admin: AdminOption = None,
    timeout: Annotated[
        float, seconds_option("--timeout", "How long to wait for the uploads.", 1, 7 * 86400)
    ] = 600,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Wait until everything that is committed now is in the bucket.

    That includes settings, users, ACLs, schemas and committed offsets.
    """
    api = admin_client(admin, FLUSH_STEP_TIMEOUT_S)
    deadline = time.monotonic() + timeout
    ticket = None
    with StatusLine() as line:
        while not (progress := api.post(f"{STORAGE}/flush", {"ticket": ticket}))["is_done"]:
            ticket = progress["ticket"]
            obstacle = progress["waiting_for"] or "the checkpoint is being saved"
            if time.monotonic() >= deadline:
                raise CliError(
                    f"the flush did not finish within {timeout:g} s: {obstacle}; uploads continue, "
                    "see: headrace storage status"
                )
            line.show(f"waiting: {obstacle}")
    current = api.get(STORAGE)
    paused = [topic["name"] for topic in current["topics"] if topic["is_paused"]]
    data = {"is_done": True, "url": current["url"], "paused_topics": paused}
    emit(fmt, data, f"flushed to {escape(str(current['url']))}")
    if paused:
        note(f"warning: remote.log.copy.disable=true excludes {abridged(paused)}")
