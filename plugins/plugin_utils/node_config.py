"""Build headrace.yaml. Any change to its text, even a comment, restarts existing clusters."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import yaml
from ansible.plugins.filter.core import to_nice_yaml
from ansible.utils.vars import merge_hash

from . import kerberos
from .settings import Settings
from .variables import InventoryError, Variables, plain

HEADER = (
    "# Configuration of this Headrace node, written by Ansible: "
    "edit the inventory, not this file.\n"
)
CLOSED = "# headrace_open_ports: false (later runs read this line)\n"
# The order in which a running cluster enables TLS between nodes. Adjacent modes are compatible.
RPC_TLS_STEPS = ["off", "accepted", "preferred", "required"]
LOGIN = {"tls": True, "login": True}


def summarize(text: str) -> dict[str, Any]:
    """Return what the roles need to know about a node's active configuration."""
    try:
        node = (yaml.safe_load(text) or {}).get("headrace") or {}
        return {
            "is_valid": True,
            "rpc_tls": _mode(node),
            "rpc_address": (node.get("advertised_rpc_api") or {}).get("address"),
            "lists_certificates": bool((node.get("tls") or {}).get("node_certificates")),
            "has_sasl": "SASL_" in text,
        }
    except (AttributeError, yaml.YAMLError):
        return summarize("") | {"is_valid": False}


def _mode(node: Mapping[str, Any]) -> str:
    # YAML reads an unquoted `off` as false.
    mode = str(node.get("rpc_tls") or "off").lower()
    return mode if mode in RPC_TLS_STEPS else "off"


@dataclass(frozen=True)
class Peers:
    """The TLS modes of a cluster's brokers."""

    # Of the running brokers in the play.
    modes: list[str]
    # Whether the play has reached every broker, and whether it has tried to.
    is_complete: bool
    is_unlimited: bool
    # Whether a running broker outside the play requires TLS.
    other_requires_tls: bool = False


def next_rpc_tls(current: str | None, peers: Peers) -> str:
    """Return the mode for a secured node. `current` is None if its broker is stopped."""
    lowest = min(peers.modes, key=RPC_TLS_STEPS.index, default="required")
    if peers.is_complete:
        return [*RPC_TLS_STEPS, "required"][RPC_TLS_STEPS.index(lowest) + 1]
    # With --limit or a host down, running nodes keep their mode. If one requires TLS, all use it,
    # so a new node can require it too. Otherwise it must also accept plaintext.
    if current is not None:
        return current
    if peers.other_requires_tls or "required" in peers.modes:
        return "required"
    return lowest if peers.is_unlimited else "preferred"


def check_rpc_tls(current: str, document: Mapping[str, Any]) -> None:
    """Raise InventoryError if a restart would cut a running node off from its peers."""
    target = _mode(document["headrace"])
    if abs(RPC_TLS_STEPS.index(current) - RPC_TLS_STEPS.index(target)) > 1:
        raise InventoryError(
            f"rpc_tls is {current} and would become {target}, but nodes in these modes cannot "
            f"communicate. Step through {', '.join(RPC_TLS_STEPS)} with one rolling restart each "
            "(set headrace_security, or rpc_tls in headrace_node_properties)"
        )


class NodeConfig:
    """The configuration that the variables of the role headrace_configure describe."""

    def __init__(self, variables: Variables, settings: Settings) -> None:
        self._variables, self._settings = variables, settings
        self._address = self._text("listen_address")
        self._is_secured = variables.boolean("headrace_configure_security")
        self._is_open = not self._is_secured or variables.boolean("headrace_configure_open_ports")

    def _text(self, name: str) -> str:
        return self._variables.text(f"headrace_configure_{name}")

    def _port(self, name: str) -> int:
        return self._variables.integer(f"headrace_configure_{name}_port")

    def document(self, seeds: list[Variables], rpc_tls: str) -> dict[str, Any]:
        rpc_address, rpc_port = self._settings.replication_address, self._port("rpc")
        bound, advertised = self._listeners()
        node: dict[str, Any] = {
            "data_directory": self._text("data_directory"),
            "rack": str(self._variables.value("headrace_rack")),
            "seed_servers": [self._seed(seed) for seed in seeds],
            "empty_seed_starts_cluster": False,
            "rpc_server": {"address": rpc_address or self._address, "port": rpc_port},
            "advertised_rpc_api": {
                "address": rpc_address or self._settings.address,
                "port": rpc_port,
            },
            "kafka_api": bound,
            "advertised_kafka_api": advertised,
            **self._http_services(),
            "developer_mode": False,
        }
        if self._is_secured:
            files = {"certificate": "node.crt", "key": "node.key", "ca": "ca.crt"}
            if self._variables.text("headrace_certificate_directory"):
                files["node_certificates"] = "nodes.crt"
            directory = self._text("tls_directory")
            node["tls"] = {key: f"{directory}/{name}" for key, name in files.items()}
            node["rpc_tls"] = rpc_tls
        if self._variables.text(kerberos.KEYTAB):
            keytab = self._text("keytab_file")
            node["kerberos"] = {"keytab": keytab, **kerberos.node_settings(self._variables)}
        properties = self._variables.mapping("headrace_configure_properties")
        tuners = self._variables.mapping("headrace_configure_tuners")
        document = {"headrace": merge_hash(node, properties)}
        return dict(plain(document | ({"tuner": tuners} if tuners else {})))

    def render(self, document: Mapping[str, Any]) -> str:
        body = to_nice_yaml(document, indent=2, width=96, sort_keys=False)
        return f"{HEADER}{'' if self._is_open else CLOSED}{body}"

    def _seed(self, seed: Variables) -> dict[str, Any]:
        address = seed.text("headrace_advertised_address")
        if not address:
            host = seed.text("inventory_hostname")
            raise InventoryError(f"the seed {host} has no headrace_advertised_address")
        return {
            "host": seed.text("headrace_replication_address", address),
            "port": seed.integer("headrace_rpc_port", self._port("rpc")),
        }

    def _listeners(self) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
        """Return the Kafka listeners as they are bound, and as they are advertised."""
        listeners: list[dict[str, Any]] = []
        if self._is_open:
            listeners.append({"name": "internal", "port": self._port("kafka")})
        default = {"security_protocol": "SASL_SSL" if self._is_secured else "PLAINTEXT"}
        if self._is_secured:
            listeners.append({"name": "secure", "port": self._port("secure"), **default})
        listeners += [default | listener for listener in self._settings.listeners]
        security = ("security_protocol", "client_certificates", "sasl_mechanisms")
        bound = [
            {"name": entry["name"], "address": entry.get("address", self._address)}
            | {key: entry[key] for key in ("port", *security) if key in entry}
            for entry in listeners
        ]
        advertised = [
            {
                "name": entry["name"],
                "address": entry.get("advertised_address")
                or entry.get("address", self._settings.address),
                "port": entry.get("advertised_port", entry["port"]),
            }
            for entry in listeners
        ]
        return bound, advertised

    def _http_services(self) -> dict[str, Any]:
        login = {} if self._is_open else LOGIN
        # Without authentication, every user of the console has full access.
        console = (self._address, LOGIN) if self._is_secured else ("127.0.0.1", {})
        admin = {"address": self._text("admin_address"), "port": self._port("admin"), **login}
        services: dict[str, Any] = {"admin": admin}
        # A service is disabled if one before it has its port.
        taken = {0, *map(self._port, ("kafka", "secure", "rpc", "admin"))}
        for key, name, (address, options) in (
            ("schema_registry", "registry", (self._address, login)),
            ("http_proxy", "proxy", (self._address, login)),
            ("console", "console", console),
        ):
            port = self._port(name)
            services[key] = None if port in taken else {"address": address, "port": port, **options}
            taken.add(port)
        return services

    def drop_in(self) -> str:
        """Return the unit's drop-in file, or an empty string if it needs none."""
        directory, default = self._text("data_directory"), "/var/lib/headrace/data"
        # The unit's StateDirectory covers a mount at /var/lib/headrace.
        if directory == default and self._variables.text("headrace_data_mount") != default:
            return ""
        return (
            "# Written by Ansible: edit the inventory, not this file.\n"
            f'[Unit]\nRequiresMountsFor="{directory.replace("%", "%%")}"\n'
        )
