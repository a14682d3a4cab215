"""`headrace topic trim`: delete records by advancing the log start offset."""

from typing import Annotated

import typer

from headrace.cli.clients.kafka import Session, format_broker_error
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import BrokersOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, table


def trim(
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Topic name.")],
    before: Annotated[
        int,
        typer.Option(
            "--before", metavar="OFFSET", help="First offset to keep; -1 deletes all.", min=-1
        ),
    ],
    partitions: Annotated[
        list[int] | None,
        typer.Option("--partition", "-p", help="Trim only this partition. Can be repeated."),
    ] = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Permanently delete the records before an offset."""
    from confluent_kafka import KafkaException, TopicPartition

    session = Session(brokers, timeout)
    admin = session.admin()
    description = session.call(lambda: admin.list_topics(topic=topic, timeout=timeout)).topics[
        topic
    ]
    if description.error is not None:
        session.fail(description.error, topic)
    request = [
        TopicPartition(topic, number, before) for number in partitions or description.partitions
    ]
    futures = session.call(
        lambda: admin.delete_records(request, operation_timeout=timeout, request_timeout=timeout)
    )
    trimmed: list[dict[str, int]] = []
    failed: list[str] = []
    for partition, future in sorted(futures.items(), key=lambda item: item[0].partition):
        try:
            start = future.result().low_watermark
            trimmed.append({"partition": partition.partition, "start_offset": start})
        except KafkaException as error:
            failed.append(f"{topic}/{partition.partition}: {format_broker_error(error.args[0])}")
    if trimmed or not failed:
        rows = [(entry["partition"], entry["start_offset"]) for entry in trimmed]
        emit(fmt, {"name": topic, "partitions": trimmed}, table(("PARTITION", "START"), rows))
    if failed:
        raise CliError("\n".join(failed), REJECTED)
