"""`headrace topic produce`: produce records from lines of text, a record file or a table."""

import os

from headrace.cli.clients.kafka import Session
from headrace.cli.clients.target import resolve
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.names import TopicArgument
from headrace.cli.options import (
    AllowInternalOption,
    BrokersOption,
    Format,
    FormatOption,
    RegistryOption,
    TimeoutOption,
    split_assignment,
)
from headrace.cli.topic.produce_options import (
    AcksOption,
    CompressionOption,
    DecimalMarkOption,
    DelimiterOption,
    EncodingOption,
    FileOption,
    HeadersOption,
    Input,
    InputOption,
    KeyColumnsOption,
    KeyMessageTypeOption,
    KeyOption,
    KeySchemaOption,
    MessageTypeOption,
    Options,
    PartitionerChoice,
    PartitionerOption,
    PartitionOption,
    SchemaOption,
    TombstonesOption,
)
from headrace.cluster.internal_topics import refusal
from headrace.readers.textfile import AUTO, BINARY, STDIN


def produce(
    topic: TopicArgument,
    file: FileOption = None,
    encoding: EncodingOption = AUTO,
    key: KeyOption = None,
    delimiter: DelimiterOption = None,
    tombstones: TombstonesOption = False,
    headers: HeadersOption = None,
    partition: PartitionOption = -1,
    acks: AcksOption = "all",
    compression: CompressionOption = "none",
    schema: SchemaOption = None,
    registry: RegistryOption = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
    input_: InputOption = Input.TEXT,
    partitioner: PartitionerOption = PartitionerChoice.AUTO,
    key_schema: KeySchemaOption = None,
    message_type: MessageTypeOption = "",
    key_message_type: KeyMessageTypeOption = "",
    key_columns: KeyColumnsOption = None,
    decimal_mark: DecimalMarkOption = None,
    allow_internal: AllowInternalOption = False,
) -> None:
    """Produce records from lines of text, JSON Lines or CSV.

    A line of text is `KEY<TAB>VALUE`, or just `VALUE` if it has no tab. At an invalid line, the
    lines before it are delivered and the command exits with status 2. A JSON Lines or CSV file is
    checked first, so that nothing is written from an invalid one. With --acks all, retries do not
    create duplicates. --format json prints one line per delivered record. Exits with status 1 or 3
    if a record cannot be delivered.
    """
    from headrace.cli.topic.destination import Destination
    from headrace.cli.topic.lines import LineProducer, LineSplitter, unescape
    from headrace.cli.topic.schema_choice import SchemaChoice, Selections, require_registry

    _check_encoding(encoding)
    applicable = {
        "--key": (key is not None, {Input.TEXT}),
        "--tombstones": (tombstones, {Input.TEXT}),
        "--acks": (acks not in {"all", "-1"}, {Input.TEXT}),
        "--delimiter": (delimiter is not None, {Input.TEXT, Input.CSV}),
        "--key-column": (bool(key_columns), {Input.CSV}),
        "--decimal-mark": (decimal_mark is not None, {Input.CSV}),
        "--partitioner keep": (partitioner is PartitionerChoice.KEEP, {Input.JSON}),
    }
    _check_applicable(input_, applicable)
    pairs, file = _parse_headers(headers or []), file or STDIN
    options = Options(topic, file, encoding, pairs, partition, partitioner, compression, fmt)
    _check_destination(options, allow_internal=allow_internal)
    chosen: Selections = {"key": (key_schema, key_message_type), "value": (schema, message_type)}
    target = resolve(brokers=brokers, registry=registry)
    require_registry(target, chosen)
    session = Session(target, timeout)
    lines = LineProducer(session, options, acks) if input_ is Input.TEXT else None
    destination = Destination(session, topic)
    schemas = SchemaChoice(target, timeout, destination, chosen)
    separator = None if delimiter is None else unescape(delimiter)
    if lines:
        splitter = LineSplitter(b"\t" if separator is None else separator, key, tombstones)
        lines.run(destination, schemas, splitter)
        return
    from headrace.cli.topic.imports import CsvSource, Import, JsonSource

    if input_ is Input.JSON:
        source = JsonSource(options, schemas).records
    else:
        source = CsvSource(options, schemas, separator, key_columns or [], decimal_mark).records
    Import(session, destination, options).run(source)


def _check_applicable(input_: Input, options: dict[str, tuple[bool, set[Input]]]) -> None:
    for option, (is_given, inputs) in options.items():
        if is_given and input_ not in inputs:
            raise CliError(f"{option} does not apply to --input {input_}", USAGE)


def _check_destination(options: Options, *, allow_internal: bool) -> None:
    if not allow_internal and (reason := refusal(options.topic, "write to it")):
        raise CliError(reason, REJECTED)
    if options.partition >= 0 and options.partitioner is not PartitionerChoice.AUTO:
        raise CliError("--partition cannot be combined with --partitioner", USAGE)


def _check_encoding(encoding: str) -> None:
    try:
        if encoding not in {AUTO, BINARY}:
            "a".encode(encoding)
    except (LookupError, ValueError):
        message = f"--encoding {encoding}: expected auto, binary or a name such as cp1252"
        raise CliError(message, USAGE) from None


def _parse_headers(assignments: list[str]) -> list[tuple[str, bytes]]:
    headers = (split_assignment("--header", text, "NAME=VALUE") for text in assignments)
    return [(name, os.fsencode(value)) for name, value in headers]
