"""Dispatch on the name under which the development image's program was called."""

from pathlib import PurePath

from headrace import __version__
from headrace.cli.errors import FAILED, INTERRUPTED, SUCCESS, USAGE, CliError
from headrace.cli.output import note
from headrace.errors import HeadraceError

# Scripts choose options by the version that a tool prints, so print that of the protocol.
KAFKA_VERSION = "4.4.0"
UNSUPPORTED_OPTIONS = {"--zookeeper", "--bootstrap-controller"}


def main(argv: list[str]) -> int:
    """Run a Kafka tool or the broker, and return the exit status."""
    name = PurePath(argv[0]).name.removesuffix(".sh")
    try:
        if not name.startswith("kafka-") and name != "cub":
            from headrace.dropin.server import serve

            return serve()
        if "--version" in argv:
            print(f"{KAFKA_VERSION} (Headrace {__version__})")
        elif name == "kafka-server-start":
            from headrace.dropin.server import server_start

            return server_start(argv[1:])
        elif name == "kafka-storage":
            from headrace.dropin.storage import storage

            storage(argv[1:])
        else:
            _run_tool(name, argv[1:])
    except KeyboardInterrupt:
        return INTERRUPTED
    except (HeadraceError, OSError, UnicodeError) as error:
        note(f"error: {error}")
        return error.exit_status if isinstance(error, HeadraceError) else FAILED
    return SUCCESS


def _run_tool(name: str, arguments: list[str]) -> None:
    from confluent_kafka import KafkaException

    from headrace.dropin import acls, administration, groups, readiness, records
    from headrace.dropin.client import Parser

    if unsupported := UNSUPPORTED_OPTIONS & {argument.partition("=")[0] for argument in arguments}:
        remedy = "use --bootstrap-server with the address of a running broker"
        raise CliError(f"{min(unsupported)} is not supported; {remedy}", USAGE)
    # packaging/image/dev/install creates a link for each of these names.
    tools = {
        "kafka-acls": acls.acls,
        "kafka-broker-api-versions": administration.brokers,
        "kafka-cluster": administration.cluster,
        "kafka-configs": administration.configs,
        "kafka-console-consumer": records.consume,
        "kafka-console-producer": records.produce,
        "kafka-consumer-groups": groups.groups,
        "kafka-get-offsets": administration.offsets,
        "kafka-metadata-quorum": readiness.metadata_quorum,
        "kafka-topics": administration.topics,
    }
    try:
        if name == "cub":
            readiness.cub(arguments)
        else:
            tools[name](Parser(name), arguments)
    except CliError as error:
        # Kafka's tools have no separate status for a rejected request.
        error.exit_status = USAGE if error.exit_status == USAGE else FAILED
        raise
    except KafkaException as error:
        raise CliError(f"{error.args[0].str()} ({error.args[0].name()})") from error
    except (ValueError, OverflowError) as error:
        # The client rejected an argument.
        raise CliError(str(error), USAGE) from error
