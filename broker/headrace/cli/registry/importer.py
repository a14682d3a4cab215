"""Copy schemas between registries, preserving their IDs."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from urllib.parse import quote

from headrace import __version__
from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import REJECTED, CliError
from headrace.registry import names

Schema = dict[str, Any]
MAX_REPORTED_FAILURES = 20


def read(source: AdminApi, prefix: str = "") -> tuple[list[Schema], dict[str, Schema]]:
    """Return all versions and subject-level configuration of the subjects matching `prefix`."""
    schemas = list(_all_versions(source, prefix))
    return schemas, _subject_configs(source, {schema["subject"] for schema in schemas})


def write(
    schemas: list[Schema], levels: dict[str, Schema], target: AdminApi, prefix: str = ""
) -> dict[str, int]:
    """Add missing versions, then apply soft deletions and subject settings. Return the counts.

    Raises:
        CliError: A version has a different ID in the target (nothing is changed), or the
            target rejected some requests (all others are applied).
    """
    existing = {_key(schema): schema for schema in _all_versions(target, prefix)}
    for schema in schemas:
        id_ = existing.get(_key(schema), schema)["id"]
        if id_ != schema["id"]:
            raise CliError(
                f"{schema['subject']} version {schema['version']} has schema ID {id_} in the "
                f"target but {schema['id']} in the source; permanently delete the subject or "
                "import into a context",
                REJECTED,
            )
    ordered = list(_dependency_order(schemas))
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
        current = _subject_configs(target, set(levels))
        for subject, config in levels.items():
            if config != current.get(subject):
                with importer.step(f"configuration of {subject}"):
                    importer.enter_import_mode(subject)
                    target.put(f"/config/{quote(subject, safe='')}", config)
    if importer.failures:
        summary = f"{len(importer.failures)} of the changes failed; all others were applied:"
        raise CliError("\n  ".join([summary, *importer.failures[:MAX_REPORTED_FAILURES]]), REJECTED)
    subjects = len({schema["subject"] for schema in missing})
    return {"schemas": len(missing), "subjects": subjects, "there": len(schemas) - len(missing)}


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
            if error.exit_status != REJECTED:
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
                raise CliError(reason, REJECTED)
        previous = _subject_override(target, path)
        target.put(f"{path}?force=true", {"mode": "IMPORT"})
        self._importing.add(subject)
        # An interrupted run leaves the subject in IMPORT mode, which must not be restored.
        if previous is None or previous["mode"] == "IMPORT":
            self.callback(target.delete, path)
        else:
            self.callback(target.put, path, previous)


def _key(schema: Schema) -> tuple[str, int]:
    return schema["subject"], schema["version"]


def _versions_path(subject: str) -> str:
    return f"/subjects/{quote(subject, safe='')}/versions"


def _all_versions(registry: AdminApi, prefix: str) -> Iterator[Schema]:
    """Yield every version, including soft-deleted ones, which records may still use."""
    subjects = registry.get("/subjects", subjectPrefix=f":*:{prefix}", deleted=True)
    live_subjects = set(registry.get("/subjects", subjectPrefix=f":*:{prefix}"))
    for subject in subjects:
        path = _versions_path(subject)
        versions = registry.get(path, deleted=True)
        # Not every registry marks a soft-deleted version in its response.
        live = set(registry.get(path)) if subject in live_subjects else set()
        for version in versions:
            schema = registry.get(f"{path}/{version}", deleted=True)
            # An alias returns the versions of its target.
            is_deleted = version not in live and schema["subject"] == subject
            yield {**schema, "deleted": True} if is_deleted else schema


def _dependency_order(schemas: list[Schema]) -> Iterator[Schema]:
    """Yield each schema after the schemas that it references."""
    by_key = {_key(schema): schema for schema in schemas}
    pending = dict(by_key)
    in_progress: set[tuple[str, int]] = set()

    def dependencies(key: tuple[str, int], parent: str) -> list[tuple[str, int]]:
        references = by_key.get(key, {}).get("references") or ()
        return [(names.relative_to(parent, ref["subject"]), ref["version"]) for ref in references]

    def is_blocked(key: tuple[str, int], seen: set[tuple[str, int]]) -> bool:
        seen.add(key)
        unseen = (dependency for dependency in dependencies(key, key[0]) if dependency not in seen)
        return key in in_progress or any(is_blocked(dependency, seen) for dependency in unseen)

    def visit(key: tuple[str, int]) -> Iterator[Schema]:
        schema = pending.pop(key, None)
        if schema is not None:
            in_progress.add(key)
            for target in dependencies(key, key[0]):
                yield from visit(target)
            # Release 0.2 resolved references in the default context.
            for target in dependencies(key, ""):
                if target in pending and not is_blocked(target, set()):
                    yield from visit(target)
            in_progress.remove(key)
            yield schema

    for key in by_key:
        yield from visit(key)


def _subject_configs(source: AdminApi, subjects: set[str]) -> dict[str, Schema]:
    configs = {}
    for subject in subjects:
        config = _subject_override(source, f"/config/{quote(subject, safe='')}")
        if config is not None:
            configs[subject] = {"compatibility": config.pop("compatibilityLevel", None), **config}
    return configs


def _subject_override(registry: AdminApi, path: str) -> Schema | None:
    """Return a subject's configuration or mode, or None if it inherits it."""
    try:
        setting: Schema = registry.get(path)
    except CliError as error:
        if error.exit_status != REJECTED:
            raise
        return None
    return setting
