"""The tools with which health checks and init containers wait for a cluster."""

import argparse
import contextlib
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, admin

from headrace.cli.errors import USAGE, CliError
from headrace.dropin.client import TIMEOUT_S, Parser, client_config, connect
from headrace.retry import attempts

REQUEST_TIMEOUT_S = 2
RETRY_INTERVAL_S = 0.2


def cub(arguments: list[str]) -> None:
    """Run a command of Confluent's utility belt."""
    parser = argparse.ArgumentParser("cub")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("zk-ready").add_argument("ignored", nargs="*")
    ready = commands.add_parser("kafka-ready")
    ready.add_argument("brokers", type=int, help="the minimum number of brokers")
    ready.add_argument("timeout", type=int, help="in seconds")
    ready.add_argument("-b", "--bootstrap_broker_list", dest="bootstrap_server")
    ready.add_argument("-c", "--config", dest="command_config", type=Path)
    # The protocol only selects one of the listeners in ZooKeeper.
    ready.add_argument("-s", "--security-protocol", help=argparse.SUPPRESS)
    ready.add_argument("-z", "--zookeeper_connect", help=argparse.SUPPRESS)
    ready.set_defaults(command_property=[])
    options = parser.parse_args(arguments)
    if options.command == "zk-ready":
        print("Headrace needs no ZooKeeper.")
    elif options.bootstrap_server:
        _wait_for_brokers(options)
    else:
        raise CliError("-b HOST:PORT is required; Headrace does not use ZooKeeper", USAGE)


def _wait_for_brokers(options: argparse.Namespace) -> None:
    errors: list[KafkaError] = []
    client = admin.AdminClient(client_config(options) | {"error_cb": errors.append})
    for _ in attempts(options.timeout, 0):
        count = 0
        with contextlib.suppress(KafkaException):
            count = len(client.list_topics(timeout=REQUEST_TIMEOUT_S).brokers)
            if count >= options.brokers:
                return
        client.poll(RETRY_INTERVAL_S)
    causes = [error.str() for error in errors if error.name() != "_ALL_BROKERS_DOWN"]
    reason = f": {causes[-1]}" if causes and not count else ""
    raise CliError(f"found {count} of {options.brokers} brokers after {options.timeout} s{reason}")


def metadata_quorum(parser: Parser, arguments: list[str]) -> None:
    """Print the part of the quorum's status that is in the metadata. Fail without a leader."""
    parser.add_argument("command", choices=["describe"])
    parser.flags("--status")
    parser.add_argument("--replication", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    if options.replication or not options.status:
        raise CliError("only describe --status is supported; see `headrace cluster health`", USAGE)
    metadata = connect(options).list_topics(timeout=TIMEOUT_S)
    if metadata.controller_id < 0:
        raise CliError("the controller quorum has no leader")
    print(f"{'ClusterId:':24}{metadata.cluster_id}\n{'LeaderId:':24}{metadata.controller_id}")
