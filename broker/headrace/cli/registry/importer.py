"""Copies schemas from registry to registry, with their ids."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from urllib.parse import quote

from headrace import __version__
from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import REFUSED, CliError
from headrace.registry import names

Schema = dict[str, Any]
FAILURES_SHOWN_MAX = 20


def copy(source: AdminApi, target: AdminApi, prefix: str = "") -> dict[str, int]:
    """Copies all versions of the subjects that begin so. Returns how many. Raises CliError."""
    return write(*read(source, prefix), target, prefix)


def read(source: AdminApi, prefix: str = "") -> tuple[list[Schema], dict[str, Schema]]:
    """All versions of the subjects that begin so, and what was set for single subjects."""
    found = list(_all(source, prefix))
    return found, _levels(source, {schema["subject"] for schema in found})


def write(
    found: list[Schema], levels: dict[str, Schema], target: AdminApi, prefix: str = ""
) -> dict[str, int]:
    """Add missing versions, then apply soft deletions and subject settings. Return the counts.

    Raises:
        CliError: A version has another id in the target, in which case nothing is changed. Or the
            target rejected some requests, in which case all others have been applied.
    """
    existing = {_key(schema): schema for schema in _all(target, prefix)}
    for schema in found:
        id_ = existing.get(_key(schema), schema)["id"]
        if id_ != schema["id"]:
            raise CliError(
                f"{schema['subject']} version {schema['version']} is schema {id_} here and "
                f"{schema['id']} there: delete the subject for good, or import into a context",
                REFUSED,
            )
    ordered = list(_in_order(found))
    missing = [schema for schema in ordered if _key(schema) not in existing]
    with _Importer(
        target, {s["subject"] for s in existing.values() if s.get("deleted")}
    ) as importer:
        for schema in missing:
            subject, version = _key(schema)
            with importer.step(f"{subject} version {version}"):
                importer.enter_import_mode(subject)
                existing[subject, version] = target.post(_versions_path(subject), schema)
        # Referring schemas first. This includes versions that an earlier run copied.
        for subject, version in (_key(s) for s in reversed(ordered) if s.get("deleted")):
            if (subject, version) in existing and not existing[subject, version].get("deleted"):
                with importer.step(f"deletion of {subject} version {version}"):
                    importer.enter_import_mode(subject)
                    target.delete(f"{_versions_path(subject)}/{version}")
        current = _levels(target, set(levels))
        for subject, config in levels.items():
            if config != current.get(subject):
                with importer.step(f"configuration of {subject}"):
                    importer.enter_import_mode(subject)
                    target.put(f"/config/{quote(subject, safe='')}", config)
    if importer.failures:
        summary = f"{len(importer.failures)} of the changes failed; all others were applied:"
        raise CliError("\n  ".join([summary, *importer.failures[:FAILURES_SHOWN_MAX]]), REFUSED)
    subjects = len({schema["subject"] for schema in missing})
    return {"schemas": len(missing), "subjects": subjects, "there": len(found) - len(missing)}


class _Importer(ExitStack):
    """Collects rejected requests, and restores the subjects' modes on exit."""

    def __init__(self, target: AdminApi, subjects_with_deleted: set[str]) -> None:
        super().__init__()
        self.failures: list[str] = []
        self._target = target
        self._subjects_with_deleted = subjects_with_deleted
        self._importing: set[str] = set()

    @contextmanager
    def step(self, description: str) -> Iterator[None]:
        try:
            yield
        except CliError as error:
            if error.status != REFUSED:
                raise
            self.failures.append(f"{description}: {error}")

    def enter_import_mode(self, subject: str) -> None:
        if subject in self._importing:
            return
        target, path = self._target, f"/mode/{quote(subject, safe='')}"
        if subject in self._subjects_with_deleted:
            release = target.get("/v1/metadata/version")["version"]
            if release != __version__ and release.startswith("0.2."):
                reason = f"release {release} would purge soft-deleted versions; upgrade the node"
                raise CliError(reason, REFUSED)
        previous = _own_setting(target, path)
        target.put(f"{path}?force=true", {"mode": "IMPORT"})
        self._importing.add(subject)
        # IMPORT is what an interrupted run leaves behind.
        if previous is None or previous["mode"] == "IMPORT":
            self.callback(target.delete, path)
        else:
            self.callback(target.put, path, previous)


def _key(schema: Schema) -> tuple[str, int]:
    return schema["subject"], schema["version"]


def _versions_path(subject: str) -> str:
    return f"/subjects/{quote(subject, safe='')}/versions"


def _all(registry: AdminApi, prefix: str) -> Iterator[Schema]:
    """Every version, deleted ones too: records may need them."""
    subjects = registry.get("/subjects", subjectPrefix=f":*:{prefix}", deleted=True)
    live_subjects = set(registry.get("/subjects", subjectPrefix=f":*:{prefix}"))
    for subject in subjects:
        path = _versions_path(subject)
        versions = registry.get(path, deleted=True)
        # Not every registry marks a soft-deleted version in its response.
        live = set(registry.get(path)) if subject in live_subjects else set()
        for version in versions:
            schema = registry.get(f"{path}/{version}", deleted=True)
            # An alias answers with the versions of its target.
            is_deleted = version not in live and schema["subject"] == subject
            yield {**schema, "deleted": True} if is_deleted else schema


def _in_order(schemas: list[Schema]) -> Iterator[Schema]:
    """What others refer to comes first."""
    by_key = {_key(schema): schema for schema in schemas}
    waiting = dict(by_key)
    in_progress: set[tuple[str, int]] = set()

    def targets(key: tuple[str, int], parent: str) -> list[tuple[str, int]]:
        references = by_key.get(key, {}).get("references") or ()
        return [(names.relative_to(parent, to["subject"]), to["version"]) for to in references]

    def has_to_wait(key: tuple[str, int], seen: set[tuple[str, int]]) -> bool:
        seen.add(key)
        unseen = (to for to in targets(key, key[0]) if to not in seen)
        return key in in_progress or any(has_to_wait(to, seen) for to in unseen)

    def take(key: tuple[str, int]) -> Iterator[Schema]:
        schema = waiting.pop(key, None)
        if schema is not None:
            in_progress.add(key)
            for target in targets(key, key[0]):
                yield from take(target)
            # Release 0.2 resolved references in the default context.
            for target in targets(key, ""):
                if target in waiting and not has_to_wait(target, set()):
                    yield from take(target)
            in_progress.remove(key)
            yield schema

    for key in by_key:
        yield from take(key)


def _levels(source: AdminApi, subjects: set[str]) -> dict[str, Schema]:
    """What was set for single subjects."""
    found = {}
    for subject in subjects:
        config = _own_setting(source, f"/config/{quote(subject, safe='')}")
        if config is not None:
            found[subject] = {"compatibility": config.pop("compatibilityLevel", None), **config}
    return found


def _own_setting(registry: AdminApi, path: str) -> Schema | None:
    """Return a subject's configuration or mode, or None if it inherits it."""
    try:
        setting: Schema = registry.get(path)
    except CliError as error:
        if error.status != REFUSED:
            raise
        return None
    return setting
