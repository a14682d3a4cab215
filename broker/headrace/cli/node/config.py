"""`headrace config`: manage the node configuration file."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import ConfigOption, Format, FormatOption, command_group
from headrace.cli.output import emit
from headrace.words import split_list

if TYPE_CHECKING:
    from headrace.settings.edit import Change, ConfigFile
    from headrace.settings.table import NodeSettings

app = command_group("Manage the node configuration file.")


def format_changes(changes: Sequence["Change"]) -> list[str]:
    from headrace.settings.edit import UNSET
    from headrace.settings.yamltext import flow

    def format_value(value: Any) -> str:
        return "(not set)" if value is UNSET else flow(value)

    lines = [f"  {c.key}: {format_value(c.before)} -> {format_value(c.after)}" for c in changes]
    return lines or ["  nothing to change"]


def open_config(config: Path | None) -> "ConfigFile":
    from headrace.settings import find_config
    from headrace.settings.edit import ConfigFile

    return ConfigFile(find_config(config))


def _save_and_report(config_file: "ConfigFile", fmt: Format) -> None:
    config_file.save()
    file, changes = config_file.file, config_file.changes
    data = {"file": str(file), "changes": [change.as_json() for change in changes]}
    emit(fmt, data, "\n".join([str(file), *format_changes(changes)]))


@app.command("init")
def init(
    config: ConfigOption = None,
    force: Annotated[bool, typer.Option("--force", help="Overwrite an existing file.")] = False,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create a default configuration file.

    The file is commented and configures a single node in development mode.
    """
    from headrace.settings import find_config
    from headrace.settings.edit import write_atomically

    file = find_config(config)
    if file.exists() and not force:
        raise CliError(f"{file} already exists; use --force to overwrite it")
    template = Path(__file__).parents[2] / "settings" / "default_config.yaml"
    write_atomically(file, template.read_text(encoding="utf-8"))
    emit(fmt, {"file": str(file)}, f"wrote {file}")


@app.command("bootstrap")
def bootstrap(
    self_address: Annotated[
        str | None,
        typer.Option(
            "--self",
            metavar="HOST",
            help="This node's IP address or name. Default: the host's only private IPv4 address.",
        ),
    ] = None,
    ips: Annotated[
        str | None,
        typer.Option(
            metavar="IP,IP,IP",
            help="Seed server addresses or host names, identical on every node. Append :PORT "
            "if the RPC port is not 33145. Default: this node only.",
        ),
    ] = None,
    advertised_kafka: Annotated[
        str | None,
        typer.Option(
            metavar="HOST[:PORT]",
            help="Address advertised to Kafka clients, if different from --self.",
        ),
    ] = None,
    config: ConfigOption = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Set the seed servers and this node's addresses.

    Loopback and wildcard addresses are replaced with --self; other addresses are kept. With more
    than one seed, `empty_seed_starts_cluster` is set to false. The command is idempotent.
    """
    from headrace.settings.addresses import DEFAULT_KAFKA_PORT, DEFAULT_RPC_PORT
    from headrace.settings.bootstrap import bootstrap as apply_bootstrap
    from headrace.settings.bootstrap import parse_endpoint, parse_node_host

    address = self_address if self_address is not None else _only_private_address()
    try:
        seeds = [parse_endpoint(part, DEFAULT_RPC_PORT) for part in split_list(ips or "")]
        address = parse_node_host(address, seeds)
        advertised = (
            parse_endpoint(advertised_kafka, DEFAULT_KAFKA_PORT) if advertised_kafka else None
        )
    except ValueError as error:
        raise CliError(str(error), USAGE) from error
    config_file = open_config(config)
    apply_bootstrap(config_file, address, seeds, advertised)
    _save_and_report(config_file, fmt)


def _only_private_address() -> str:
    """Return the host's private IPv4 address. Raise CliError unless there is exactly one."""
    import ipaddress
    import socket

    addresses: list[str] = []
    for candidate in _local_ipv4_addresses():
        address = ipaddress.IPv4Address(candidate)
        if address.is_private and not address.is_loopback and not address.is_link_local:
            addresses.append(candidate)
    if len(addresses) == 1:
        return addresses[0]
    problem = (
        f"several private addresses ({', '.join(addresses)})"
        if addresses
        else "no private IPv4 address"
    )
    raise CliError(
        f"{socket.gethostname()} has {problem}; specify an address with --self IP", USAGE
    )


def _local_ipv4_addresses() -> list[str]:
    """Return this host's addresses in the order of the kernel's local routing table."""
    addresses: list[str] = []
    previous = ""
    lines = Path("/proc/net/fib_trie").read_text(encoding="ascii").splitlines()
    for line in lines:
        text = line.strip()
        if text.startswith("/32 host LOCAL") and previous not in addresses:
            addresses.append(previous)
        if text.startswith("|-- "):
            previous = text.removeprefix("|-- ")
    return addresses


def _parse_key(key: str) -> tuple[str | int, ...]:
    from headrace.settings.loader import split_key

    try:
        return split_key(key)
    except ValueError as error:
        raise CliError(str(error), USAGE) from error


def _parse_assignments(arguments: list[str]) -> list[tuple[str, str]]:
    """Parse `KEY VALUE` or any number of `KEY=VALUE` arguments."""
    if len(arguments) == len(("KEY", "VALUE")) and "=" not in arguments[0]:
        return [(arguments[0], arguments[1])]
    pairs = [argument.partition("=") for argument in arguments]
    if not all(separator for _, separator, _ in pairs):
        raise CliError("expected KEY VALUE or one or more KEY=VALUE", USAGE)
    return [(key, value) for key, _, value in pairs]


@app.command("set", context_settings={"ignore_unknown_options": True})
def set_(
    arguments: Annotated[
        list[str],
        typer.Argument(
            metavar="KEY VALUE",
            help="A dotted key, such as headrace.kafka_api[0].port, and a YAML value. "
            "Alternatively, several KEY=VALUE pairs, which are validated together.",
        ),
    ],
    config: ConfigOption = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Set properties in the configuration file.

    Comments and key order are preserved. If the result is invalid, the file is not changed.
    """
    from ruamel.yaml.error import YAMLError

    from headrace.settings.describe import properties, template_key
    from headrace.settings.source import text_value, typed_value

    assignments = _parse_assignments(arguments)
    config_file = open_config(config)
    for key, text in assignments:
        path = _parse_key(key)
        entry = properties().get(template_key(path))
        unit = entry.unit if entry else None
        try:
            value = text_value(text) if entry and entry.is_text else typed_value(text, unit)
        except (YAMLError, ValueError) as error:
            raise CliError(f"{key}: {text!r} is not a YAML value", USAGE) from error
        config_file.set(path, value)
    _save_and_report(config_file, fmt)


@app.command("unset")
def unset(
    keys: Annotated[list[str], typer.Argument(metavar="KEY...", help="Dotted keys to remove.")],
    config: ConfigOption = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Reset properties to their defaults."""
    config_file = open_config(config)
    for key in keys:
        config_file.unset(_parse_key(key))
    _save_and_report(config_file, fmt)


@app.command("get")
def get(
    key: Annotated[str, typer.Argument(metavar="KEY", help="Dotted key, such as headrace.rack.")],
    config: ConfigOption = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Print the effective value of a property."""
    from headrace.settings import ConfigError, find_config, load
    from headrace.settings.describe import dotted, properties, template_key
    from headrace.settings.loader import unknown_key_message
    from headrace.settings.yamltext import flow

    path = _parse_key(key)
    file = find_config(config)
    value: Any = load(file).model_dump(mode="json")
    if template_key(path).removesuffix("[]") not in properties():
        raise ConfigError.single(file, unknown_key_message(path), key=dotted(path))
    for part in path:
        try:
            value = value[part]
        except (KeyError, IndexError, TypeError) as error:
            raise ConfigError.single(file, "is not set", key=dotted(path)) from error
    emit(fmt, value, value if isinstance(value, str) else flow(value))


@app.command("lint")
def lint(config: ConfigOption = None, fmt: FormatOption = Format.TEXT) -> None:
    """Validate the configuration file.

    Lists every error with its line number and exits with status 1 if there are any. If
    headrace.service is installed, also checks that the service can use `data_directory`. If the
    node is running, also lists values that the cluster configuration overrides.
    """
    from headrace.settings import ConfigError, check, find_config, read
    from headrace.settings.data_directory import unit_access_problem

    file = find_config(config)
    try:
        source = read(file)
        node = check(source).headrace
        directory = node.data_directory
        if problem := unit_access_problem(directory):
            line = source.line_of(("headrace", "data_directory"))
            message = f"{directory}: {problem}"
            raise ConfigError.single(file, message, line=line, key="headrace.data_directory")
        if problem := kerberos_rules_problem(node):
            line = source.line_of(("headrace", "kerberos", "principal_to_local_rules"))
            raise ConfigError.single(file, problem, line=line, key="headrace.kerberos")
    except ConfigError as error:
        if fmt is Format.JSON:
            problems = [
                {"file": str(p.file), "line": p.line, "key": p.key, "message": p.message}
                for p in error.problems
            ]
            emit(fmt, {"file": str(file), "valid": False, "problems": problems}, "")
            raise typer.Exit(1) from error
        raise
    ignored = _overridden(node)
    data = {"file": str(file), "valid": True, "problems": [], "overridden": ignored}
    emit(fmt, data, "\n".join([f"{file}: ok", *ignored]))


def kerberos_rules_problem(node: "NodeSettings") -> str | None:
    """Only the engine can tell whether it supports the rules' regular expressions."""
    from headrace.bridge.client import load_engine

    try:
        if node.kerberos:
            load_engine().check_kerberos_rules(node.kerberos.principal_to_local_rules)
    except ValueError as error:
        return str(error)
    return None


def _overridden(node: "NodeSettings") -> list[str]:
    """List the settings that the cluster overrides, or none if the cluster is unreachable."""
    from headrace.cli.clients.admin import admin_client
    from headrace.cli.clients.target import local_node
    from headrace.node.properties import overridden
    from headrace.settings.cluster_keys import CLUSTER_KEYS

    if not node.model_fields_set & CLUSTER_KEYS.keys():
        return []
    try:
        return overridden(admin_client(local_node(node), 2).get("/v1/cluster_config/schema"), node)
    except CliError:
        return []


@app.command("print")
def print_(
    config: ConfigOption = None,
    defaults: Annotated[
        bool, typer.Option("--defaults", help="Print the defaults without reading a file.")
    ] = False,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Print the effective configuration, including defaults."""
    from headrace.settings import Settings, load
    from headrace.settings.yamltext import block

    settings = Settings() if defaults else load(config)
    data = settings.model_dump(mode="json")
    emit(fmt, data, block(data).rstrip())
