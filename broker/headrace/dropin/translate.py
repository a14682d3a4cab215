"""Translate Kafka broker properties to node settings, users and cluster properties."""

import re
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from headrace.cluster.topic_spec import TopicSpec
from headrace.dropin.properties import Properties, jaas_options
from headrace.dropin.storage import data_directory, pending_users
from headrace.readers.textfile import read_text
from headrace.settings.addresses import DEFAULT_RPC_PORT, is_wildcard
from headrace.settings.table import GIB, MIB, REPLICATED_BATCH_MAX_BYTES, NodeSettings
from headrace.words import split_list

ENDPOINT = r"(?:\[([^\]]+)\]|([^:/\s]*)):([0-9]{1,5})"
HTTP_PORTS = {"console": 8080, "schema_registry": 8081, "http_proxy": 8082, "admin": 9644}
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
NODE_INTEGERS = {
    "broker.id": "node_id",
    "node.id": "node_id",
    "socket.request.max.bytes": "kafka_request_max_bytes",
    "max.connections": "kafka_connections_max",
}
# Kafka accepts up to 2147483647, which Compose files use to mean "unlimited".
MAXIMUMS = {"socket.request.max.bytes": GIB, "max.connections": 1_000_000}
# These also go into the configuration file, because they must apply before the first request.
INITIAL_INTEGERS = ("num.partitions", "default.replication.factor", "offsets.topic.num.partitions")
# In order of precedence.
DURATIONS_MS = {
    "log.retention.minutes": 60_000,
    "log.retention.hours": 3_600_000,
    "log.roll.hours": 3_600_000,
}


@dataclass(frozen=True)
class Translation:
    settings: dict[str, Any]
    passwords: dict[str, str]
    # Cluster properties without which the broker must not run.
    access: dict[str, str]
    topics: list[TopicSpec]
    warnings: list[str]


def translate(properties: Properties) -> Translation:
    """Take the properties that configure the node, and leave the rest. Raise CliError."""
    directory = data_directory(properties)
    settings: dict[str, Any] = {
        "node_id": 1,
        "rack": properties.take("broker.rack") or None,
        "data_directory": str(directory),
        "developer_mode": True,
        "shards": 1,
        "journal_bytes": 16 * MIB,
        "offsets_topic_num_partitions": 8,
        "group_initial_rebalance_delay_ms": 0,
        # Docker kills a container ten seconds after it asks it to stop.
        "shutdown_timeout_ms": 5000,
    }
    warnings = _lower_to_maximums(properties)
    for key, name in NODE_INTEGERS.items():
        if key in properties.values:
            # A broker ID of -1 means a generated one.
            if (number := properties.integer(key)) != -1:
                settings[name] = number
            properties.take(key)
    # Other images ignore wurstmeister's topics, and their init jobs would fail if those existed.
    is_kraft = properties.values.keys() & {"process.roles", "controller.quorum.voters"}
    topics = [] if is_kraft or properties.has_cfg_prefix else _topics(properties, warnings)
    settings |= _quorum(properties, settings["node_id"])
    settings |= _listeners(properties) | _topic_defaults(properties)
    listeners = settings["kafka_api"]
    has_sasl = any("sasl_mechanisms" in listener for listener in listeners)
    passwords = pending_users(directory)
    if has_sasl:
        passwords = _sasl_users(properties, passwords, warnings)
    access = {
        "authorization": "on" if properties.take("authorizer.class.name") else "off",
        "super.users": properties.take("super.users"),
    }
    # The HTTP ports must not offer a way around SASL or ACLs.
    login = has_sasl or access["authorization"] == "on"
    for service, port in HTTP_PORTS.items():
        if all(listener["port"] != port for listener in listeners):
            settings[service] = {"address": "any", "port": port, "login": login}
    if "console" in settings:
        settings["console"]["anonymous"] = not login
    return Translation(settings, passwords, access, topics, warnings)


def _lower_to_maximums(properties: Properties) -> list[str]:
    """Lower the limits that exceed what Headrace supports, and return a warning for each."""
    warnings = []

    def lower(key: str, maximum: int) -> None:
        if key in properties.values and properties.integer(key) > maximum:
            properties.values[key] = str(maximum)
            warnings.append(f"lowering {properties.source(key)} to its maximum, {maximum}")

    for key, maximum in MAXIMUMS.items():
        lower(key, maximum)
    # In Kafka too, a batch must fit in a request.
    batch_max: int = NodeSettings.model_fields["kafka_request_max_bytes"].default
    if "socket.request.max.bytes" in properties.values:
        batch_max = properties.integer("socket.request.max.bytes")
    if len(split_list(properties.values.get("controller.quorum.voters", ""))) > 1:
        batch_max = min(batch_max, REPLICATED_BATCH_MAX_BYTES)
    lower("message.max.bytes", batch_max)
    return warnings


def _topics(properties: Properties, warnings: list[str]) -> list[TopicSpec]:
    """Parse wurstmeister's list of topics. As in that image, an invalid entry is not fatal."""
    topics = []
    # A separator of white space arrives as unset, so white space always separates.
    separators = re.escape(properties.take("create.topics.separator", ","))
    for item in re.findall(rf"[^\s{separators}]+", properties.take("create.topics").strip("\"'")):
        if match := re.fullmatch(r"([\w.-]+):([0-9]{1,5}):[0-9]+(?::([a-z,]*))?", item):
            config = [("cleanup.policy", match[3])] if match[3] else []
            topics.append(TopicSpec(match[1], int(match[2]), 1, config))
        else:
            warnings.append(
                f"ignoring {item!r} in {properties.source('create.topics')}: "
                "expected NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]"
            )
    return topics


def _topic_defaults(properties: Properties) -> dict[str, Any]:
    for key, unit_ms in DURATIONS_MS.items():
        if key in properties.values:
            duration_ms = max(-1, properties.integer(key) * unit_ms)
            properties.values.setdefault(f"{key.rpartition('.')[0]}.ms", str(duration_ms))
            properties.take(key)
    key = "auto.create.topics.enable"
    auto_create = properties.values[key] = properties.take(key, "true").lower()
    if auto_create not in {"true", "false"}:
        raise properties.error(key, f"expected true or false, not {auto_create!r}")
    return {"auto_create_topics_enable": auto_create == "true"} | {
        key.replace(".", "_"): properties.integer(key)
        for key in INITIAL_INTEGERS
        if key in properties.values
    }


def _endpoints(properties: Properties, key: str, separator: str) -> dict[str, tuple[str, int]]:
    """Parse a list such as `NAME://HOST:PORT,...` into hosts and ports by name."""
    endpoints: dict[str, tuple[str, int]] = {}
    for item in split_list(properties.take(key)):
        match = re.fullmatch(rf"([\w-]+){separator}{ENDPOINT}", item)
        if match is None:
            raise properties.error(key, f"expected NAME{separator}HOST:PORT, not {item!r}")
        if match[1].upper() in endpoints:
            raise properties.error(key, f"{match[1]} is listed twice")
        endpoints[match[1].upper()] = (match[2] or match[3], int(match[4]))
    return endpoints


def _quorum(properties: Properties, node_id: int) -> dict[str, Any]:
    """Make the controller quorum voters the seeds, with RPC on their controller ports."""
    roles = split_list(properties.take("process.roles", "broker,controller"))
    if set(roles) != {"broker", "controller"}:
        raise properties.error(
            "process.roles",
            "separate controllers are not supported; use broker,controller on every node",
        )
    key = "controller.quorum.voters"
    voters = _endpoints(properties, key, "@")
    if len(split_list(properties.take("controller.quorum.bootstrap.servers"))) > 1 and not voters:
        raise properties.error(key, "is required, because dynamic quorums are not supported")
    if len(voters) <= 1:
        return {"rpc_server": {"address": "127.0.0.1", "port": DEFAULT_RPC_PORT}}
    if str(node_id) not in voters:
        raise properties.error(key, f"does not list this node's ID, {node_id}")
    host, port = voters[str(node_id)]
    return {
        "rpc_server": {"address": "any", "port": port},
        "advertised_rpc_api": {"address": host, "port": port},
        "seed_servers": [{"host": host, "port": port} for host, port in sorted(voters.values())],
        "empty_seed_starts_cluster": False,
    }


def _listeners(properties: Properties) -> dict[str, Any]:
    listeners = _endpoints(properties, "listeners", "://")
    advertised = _endpoints(properties, "advertised.listeners", "://")
    if not advertised and "advertised.host.name" in properties.values:
        # Before Kafka 3.0, these properties described the PLAINTEXT listener.
        listeners = listeners or {"PLAINTEXT": ("", _port(properties, "port", 9092))}
        if "PLAINTEXT" in listeners:
            port = _port(properties, "advertised.port", listeners["PLAINTEXT"][1])
            advertised = {"PLAINTEXT": (properties.take("advertised.host.name"), port)}
    if not listeners:
        default_host = "" if properties.is_bitnami else "localhost"
        advertised = advertised or {"PLAINTEXT": (default_host, 9092)}
        listeners = {name: ("", port) for name, (_, port) in advertised.items()}
    if unknown := advertised.keys() - listeners.keys():
        problem = f"{min(unknown)} is not in {properties.source('listeners')}"
        raise properties.error("advertised.listeners", problem)
    controllers = split_list(properties.take("controller.listener.names", "CONTROLLER").upper())
    map_key = "listener.security.protocol.map"
    protocols = dict(re.findall(r"([\w-]+)\s*:\s*(\w+)", properties.take(map_key).upper()))
    mechanisms = properties.take("sasl.enabled.mechanisms", ",".join(MECHANISMS))
    settings: dict[str, Any] = {"kafka_api": [], "advertised_kafka_api": []}
    for name, (host, port) in listeners.items():
        if name in controllers:
            continue
        protocol = protocols.get(name, name)
        if protocol not in {"PLAINTEXT", "SASL_PLAINTEXT"}:
            problem = f"map {name} to PLAINTEXT or SASL_PLAINTEXT; this image does not support TLS"
            raise properties.error(map_key, problem)
        bind_host = "" if is_wildcard(host) else host
        listener: dict[str, Any] = {"name": name, "address": bind_host or "any", "port": port}
        if protocol == "SASL_PLAINTEXT":
            listener["security_protocol"] = protocol
            listener["sasl_mechanisms"] = _mechanisms(properties, name, mechanisms)
        public_host, public_port = advertised.get(name, (bind_host, port))
        settings["kafka_api"].append(listener)
        settings["advertised_kafka_api"].append(
            {"name": name, "address": public_host or socket.gethostname(), "port": public_port}
        )
    return settings


def _port(properties: Properties, key: str, default: int) -> int:
    # Kubernetes sets KAFKA_PORT to a URL if a service is named kafka.
    return int(properties.take(key)) if properties.values.get(key, "").isdecimal() else default


def _mechanisms(properties: Properties, listener: str, default: str) -> list[str]:
    key = f"listener.name.{listener.lower()}.sasl.enabled.mechanisms"
    # Variables rarely escape the underscores in a listener's name.
    names = split_list(
        properties.take(key, properties.take(key.replace("_", "."), default)).upper()
    )
    if unsupported := set(names) - set(MECHANISMS):
        problem = f"{min(unsupported)} is not supported; use {', '.join(MECHANISMS)}"
        raise properties.error("sasl.enabled.mechanisms", problem)
    return names


def _sasl_users(
    properties: Properties, pending: dict[str, str], warnings: list[str]
) -> dict[str, str]:
    """Return the passwords from all sources. The JAAS file may be absent if another has users."""
    jaas = ""
    problem = None
    if match := re.search(r"auth\.login\.config=+([^\s\"']+)", properties.values.get("opts", "")):
        properties.take("opts")
        try:
            jaas = read_text(Path(match[1]))
        except (FileNotFoundError, IsADirectoryError):
            # Bitnami's image generates the file, and Docker mounts an absent one as a directory.
            problem = f"JAAS file {match[1]} not found"
            warnings.append(f"ignoring {properties.source('opts')}: {problem}")
    passwords = _passwords(properties, jaas) | pending
    if problem and not passwords:
        raise properties.error("opts", f"{problem}; mount it, or set KAFKA_CLIENT_USERS")
    return passwords


def _passwords(properties: Properties, jaas: str) -> dict[str, str]:
    """Collect the users from JAAS configurations and from Bitnami's variables."""
    keys = [key for key in properties.values if key.endswith("sasl.jaas.config")]
    configurations = [properties.take(key) for key in keys]
    string = r'"(?:\\.|[^"\\])*"'
    jaas = re.sub(rf"(?s)({string})|/\*.*?\*/|//[^\n]*", r"\1", jaas)
    configurations += re.findall(rf'KafkaServer\s*\{{((?:{string}|[^}}"])*)', jaas)
    passwords = {}
    for configuration in configurations:
        options = jaas_options(configuration)
        if "ScramLoginModule" in configuration and {"username", "password"} <= options.keys():
            passwords[options["username"]] = options["password"]
        for name, password in options.items():
            if name.startswith("user_"):
                passwords[name.removeprefix("user_")] = password
    if {"inter.broker.user", "inter.broker.password"} <= properties.values.keys():
        passwords[properties.take("inter.broker.user")] = properties.take("inter.broker.password")
    # Bitnami's image has a default user.
    user, password = (
        ("user", "bitnami") if properties.has_cfg_prefix and not configurations else ("", "")
    )
    users = re.findall(r"[^,;\s]+", properties.take("client.users", user))
    secrets = re.findall(r"[^,;\s]+", properties.take("client.passwords", password))
    if len(users) != len(secrets):
        raise properties.error("client.users", "needs one entry in KAFKA_CLIENT_PASSWORDS per user")
    return passwords | dict(zip(users, secrets, strict=True))
