"""Build the admin API's link requests from options and client files."""

import re
from pathlib import Path
from typing import Any

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.migrate.commands import source_addresses
from headrace.words import split_list

LINKS = "/v1/links"
SPEC_KEYS = ("servers", "mode", "include", "exclude", "sync_acls", "sync_quotas")


def link_path(name: str) -> str:
    """Return the URL path of a link. Raise CliError if the name is invalid."""
    from headrace.links.selection import LINK_NAME

    if not re.fullmatch(LINK_NAME, name):
        rule = "up to 64 letters, digits, '.', '_' and '-', starting with a letter or digit"
        raise CliError(f"invalid link name: expected {rule}", USAGE)
    return f"{LINKS}/{name}"


def check_patterns(values: list[str] | None) -> list[str]:
    """Split values at commas, which no topic name contains. Raise CliError."""
    from headrace.links.selection import TOPIC_PATTERN

    patterns = [pattern for value in values or () for pattern in split_list(value)]
    for pattern in patterns:
        if not re.fullmatch(TOPIC_PATTERN, pattern) or pattern.startswith(".*"):
            reason = "expected a topic name or a shell-style pattern such as 'orders.*'"
            raise CliError(f"{pattern}: {reason}, not a regular expression", USAGE)
    return patterns


def to_spec(**options: list[str] | bool | None) -> dict[str, Any]:
    """Return the options that were given, with their patterns checked."""
    spec = {
        key: check_patterns(value) if isinstance(value, list) else value
        for key, value in options.items()
        if value is not None
    }
    # An unset shell variable must not select every topic.
    if options.get("include") and not spec["include"]:
        raise CliError("the topic pattern is empty; use '*' for all topics", USAGE)
    return spec


def read_client_file(client_config: Path | None) -> tuple[str, dict[str, Any] | None]:
    """Return the bootstrap servers and `security` of an optional client file."""
    from headrace.source.client_config import export_client_config

    return export_client_config(client_config) if client_config else ("", None)


def read_source(servers: str | None, client_config: Path | None) -> dict[str, Any]:
    """Return `servers`, and `security` if there is a client file."""
    bootstrap, security = read_client_file(client_config)
    addresses = source_addresses(servers, client_config, bootstrap)
    return {"servers": list(map(str, addresses)), "security": security}


def current_specs(api: AdminApi) -> dict[str, dict[str, Any]]:
    return {link["name"]: {key: link[key] for key in SPEC_KEYS} for link in api.get(LINKS)}


def find_link(api: AdminApi, name: str) -> dict[str, Any]:
    """Return the settings of a link, without `security`."""
    if (spec := current_specs(api).get(name)) is None:
        raise CliError(f"link '{name}' not found; list links with: headrace link list", REJECTED)
    return spec


def link_of(api: AdminApi, topic: str) -> str:
    """Return the name of the link that mirrors a topic, or else of one that did."""
    links = [api.get(link_path(name)) for name in current_specs(api)]
    current = [link for link in links if any(t["name"] == topic for t in link["topics"])]
    for link in current + [link for link in links if topic in link["retired_topics"]]:
        return str(link["name"])
    raise CliError(f"no link mirrors topic '{topic}'; see: headrace link list", REJECTED)
