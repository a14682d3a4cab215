"""`headrace connect check-plugins`: keeps the Ansible role from removing a needed plugin."""

import asyncio
from pathlib import Path
from typing import Any

from headrace.cli.manifest import Section, validate
from headrace.connect import endpoint, plugins
from headrace.connect.client import Connect, ConnectError
from headrace.readers.client_properties import read_java_properties
from headrace.readers.textfile import InputError
from headrace.readers.yamlfile import Document, read_yaml
from headrace.words import split_list

TIMEOUT_S = 30


class Request(Section):
    # The runtime and the plugins that remain. Check mode does not install new ones.
    directories: list[Path]
    worker: dict[str, Any]
    connectors: list[dict[str, Any]]


def check(file: Path, properties: Path, connection_files: list[Path]) -> None:
    """Raise ConnectError if the worker with `properties` would lose a class that is needed."""
    request = validate(Request, Document(read_yaml(file), "the request"))
    active = read_java_properties(properties).get("plugin.path", "") if properties.exists() else ""
    dropped = {Path(directory) for directory in split_list(active)} - set(request.directories)
    pending = {_name(directory) for directory in request.directories if not directory.exists()}
    dropped = {directory for directory in dropped if _name(directory) not in pending}
    if not dropped:
        return
    kept = plugins.provided(request.directories)
    lost = {directory: plugins.provided([directory]) - kept for directory in sorted(dropped)}

    def require(user: str, config: dict[str, Any]) -> None:
        for directory, classes in lost.items():
            for name in sorted(plugins.needed(config) & classes):
                raise ConnectError(
                    f"{user} needs {name}; keep {_name(directory)} in headrace_connect_plugins, or "
                    "end that use in an earlier run"
                    + (" (check mode cannot tell whether a new plugin has it)" if pending else "")
                )

    require("the worker", request.worker)
    for connector in request.connectors:
        require(f"connector {connector['name']}", connector["config"])
    # Connectors outlive their entries, and are changed or deleted only after the restart.
    try:
        registered = asyncio.run(_registered(connection_files))
    except ConnectError as error:
        # An upgrade must remain possible, because it may be what repairs the workers.
        if removed := set(map(_name, dropped)) - set(map(_name, request.directories)):
            raise ConnectError(
                f"cannot tell whether a connector needs {', '.join(sorted(removed))}, because no "
                f"worker is healthy: {error}. Start a worker first, or set "
                "headrace_connect_force_plugin_removal"
            ) from None
    else:
        for name, config in registered.items():
            require(f"connector {name}", config)


def _name(directory: Path) -> str:
    """A plugin's directory ends in a checksum."""
    return directory.name.rpartition("-")[0]


async def _registered(connection_files: list[Path]) -> dict[str, dict[str, str]]:
    """Ask only a healthy worker, because one that is starting lists no connectors."""
    problems: list[str] = []
    for file in filter(Path.exists, connection_files):
        try:
            async with Connect(endpoint.read(file), TIMEOUT_S) as connect:
                workers = await connect.workers()
                if None in workers.values():
                    return {entry.name: entry.config for entry in await connect.connectors()}
                problems += [f"{url}: {problem}" for url, problem in workers.items()]
        except (ConnectError, InputError) as error:
            problems.append(str(error))
    raise ConnectError("; ".join(dict.fromkeys(problems)) or "no connection file")
