"""Argument parsing and connections for the Kafka tools."""

import argparse
import re
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, KafkaException, admin

from headrace.cli.clients.remote import RemoteAdmin, RemoteKafka
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import split_assignment
from headrace.dropin.properties import jaas_options
from headrace.readers.client_properties import read_entries, read_properties

# Init containers rely on the tools waiting for the broker as long as Kafka's do.
TIMEOUT_S = 60
JAVA_PROPERTIES = {
    "max.request.size": "message.max.bytes",
    "fetch.max.wait.ms": "fetch.wait.max.ms",
}
# Java properties that affect what is read or written, and that librdkafka has too.
BEHAVIOR = re.compile(
    r"group\.(id|instance\.id|protocol)|auto\.offset\.reset|enable\.(auto\.commit|idempotence)"
    r"|allow\.auto\.create\.topics|acks|compression\.type|max\.request\.size"
)
# Java tuning without an equivalent.
IGNORED = re.compile(r"buffer\.memory|(send|receive)\.buffer\.bytes|max\.(poll\.records|block\.ms)")


class Parser(argparse.ArgumentParser):
    """Accepts the connection options that all tools share."""

    def __init__(self, tool: str) -> None:
        description = f"The common options of Apache Kafka's {tool}. See also: headrace --help"
        super().__init__(tool, description=description)
        self.add_argument("--bootstrap-server", "--broker-list", required=True)
        self.add_argument("--command-config", "--producer.config", "--consumer.config", type=Path)
        self.repeated("--command-property", "--producer-property", "--consumer-property")

    def repeated(self, *names: str) -> None:
        self.add_argument(*names, action="append", default=[], metavar="KEY=VALUE")

    def flags(self, *names: str) -> None:
        for name in names:
            self.add_argument(name, action="store_true")

    def one_of(self, *names: str) -> None:
        group = self.add_mutually_exclusive_group(required=True)
        for name in names:
            group.add_argument(name, action="store_true")


def assignments(option: str, items: list[str]) -> dict[str, str]:
    return dict(split_assignment(option, item) for item in items)


def require(options: argparse.Namespace, name: str) -> Any:
    """Return an option that the chosen action needs, or raise CliError."""
    if (value := getattr(options, name)) is None:
        raise CliError(f"--{name.replace('_', '-')} is required", USAGE)
    return value


def client_config(options: argparse.Namespace) -> dict[str, Any]:
    """Translate the Java client properties of a command line to librdkafka's."""
    java = {}
    if file := options.command_config:
        entries = read_entries(file).settings
        java = read_properties(file) | {k: v for k, v in entries.items() if BEHAVIOR.fullmatch(k)}
    java |= assignments("--command-property", options.command_property)
    login = jaas_options(java.pop("sasl.jaas.config", ""))
    servers = [server.rpartition("://")[2] for server in options.bootstrap_server.split(",")]
    return {
        **{
            JAVA_PROPERTIES.get(key, key): value
            for key, value in java.items()
            if not IGNORED.fullmatch(key)
        },
        **{f"sasl.{name}": login[name] for name in ("username", "password") if name in login},
        "bootstrap.servers": ",".join(f"localhost{s}" if s[:1] == ":" else s for s in servers),
        "reconnect.backoff.max.ms": 1000,
        "log_level": 2,
    }


def remote_admin(options: argparse.Namespace) -> RemoteAdmin:
    config = client_config(options)
    origin = options.command_config or Path("--command-property")
    return RemoteAdmin(RemoteKafka(config["bootstrap.servers"], config, TIMEOUT_S, origin))


def connect(options: argparse.Namespace) -> Any:
    """Return librdkafka's admin client once the broker responds. Raise CliError."""
    errors: list[KafkaError] = []
    client = admin.AdminClient(client_config(options) | {"error_cb": errors.append})
    for _ in range(TIMEOUT_S // 2):
        try:
            client.list_topics(timeout=2)
        except KafkaException:
            client.poll(0)
        else:
            return client
        for error in errors:
            if error.name() == "_AUTHENTICATION":
                raise CliError(error.str())
    reason = errors[0].str() if errors else "timed out"
    raise CliError(f"no response from {options.bootstrap_server}: {reason}")
