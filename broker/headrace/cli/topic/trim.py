"""`headrace topic trim`: delete records by advancing the log start offset."""

from typing import Annotated

import typer

from headrace.cli.clients.kafka import Session, format_broker_error
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import BrokersOption, Format, FormatOption, TimeoutOption, TopicArgument
from headrace.cli.output import dict_table, emit


def trim(
    topic: TopicArgument,
    before: Annotated[
        int, typer.Option(metavar="OFFSET", help="First offset to keep; -1 deletes all.", min=-1)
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
    metadata = session.topic_partitions(admin, topic)
    request = [TopicPartition(topic, number, before) for number in partitions or metadata]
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
        text = dict_table(("PARTITION", "START"), trimmed)
        emit(fmt, {"name": topic, "partitions": trimmed}, text)
    if failed:
        raise CliError("\n".join(failed), REJECTED)
