"""`headrace link apply`: reconcile links with a manifest. Other links are left unchanged."""

from pathlib import Path
from typing import Any

from pydantic import Field

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.link.spec import LINKS, SPEC_KEYS, current_specs, link_path, read_source, to_spec
from headrace.cli.manifest import Section, TextList, validate
from headrace.cli.output import note
from headrace.readers.yamlfile import Document, read_yaml
from headrace.words import abridged


class Link(Section):
    """Omitted fields have their default, except that a link without a file keeps its login."""

    name: str
    servers: TextList = Field(default=[], alias="from")
    topics: TextList = []
    exclude: TextList = []
    standby: bool = False
    acls: bool = True
    quotas: bool = True
    # Relative to the manifest.
    client_config: str | None = None


class LinkManifest(Section):
    links: list[Link] = []


def read(file: Path) -> dict[str, dict[str, Any]]:
    """Return the request for each link of a manifest. Raise InputError or OSError.

    `include` is None if the list of topics is present but empty.
    """
    document = Document(read_yaml(file), str(file), LinkManifest.model_fields)
    specs: dict[str, dict[str, Any]] = {}
    for index, link in enumerate(validate(LinkManifest, document).links):
        if link.name in specs:
            raise document.error("appears twice", "links", index, "name")
        if not link.servers and not link.client_config:
            raise document.error("needs from: HOST:PORT", "links", index)
        client_config = None
        if link.client_config:
            client_config = file.parent / Path(link.client_config).expanduser()
        with document.at("links", index):
            link_path(link.name)
            specs[link.name] = {
                "mode": "standby" if link.standby else "migration",
                **to_spec(include=link.topics, exclude=link.exclude),
                **to_spec(sync_acls=link.acls, sync_quotas=link.quotas),
                **read_source(",".join(link.servers) or None, client_config),
            }
        if "topics" in document.data["links"][index] and not link.topics:
            specs[link.name]["include"] = None
    return specs


def reconcile(api: AdminApi, specs: dict[str, dict[str, Any]], *, dry_run: bool) -> list[str]:
    """Return a description of each change."""
    current = current_specs(api)
    for name in specs.keys() & current.keys():
        if (mode := current[name]["mode"]) != specs[name]["mode"]:
            raise CliError(f"link {name} is a {mode} link, and its mode cannot change", REJECTED)
    for name, spec in specs.items():
        if spec["include"] is None and (name not in current or current[name]["include"]):
            reason = "`topics` is empty; list the topics, or write '*' to mirror all"
            raise CliError(f"link {name}: {reason}", USAGE)
        spec["include"] = spec["include"] or []
    changes = []
    for name, spec in specs.items():
        if name not in current:
            if not dry_run:
                api.post(LINKS, {"name": name, **spec})
            changes.append(f"create link {name}")
            continue
        is_changed = any(spec[key] != current[name][key] for key in SPEC_KEYS)
        if not dry_run and (is_changed or spec["security"]):
            is_changed = update(api, name, spec)
        if is_changed:
            changes.append(f"update link {name}")
    return changes


def update(api: AdminApi, name: str, spec: dict[str, Any]) -> bool:
    """Return whether the link changed, and name the topics that this has added."""
    result = api.put(link_path(name), spec)
    if added := result["added_topics"]:
        note(f"link {name} now also mirrors {abridged(added, 50)}")
    return bool(result["changed"])
