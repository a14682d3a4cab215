"""Validated, atomic edits of the configuration file."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from headrace import files
from headrace.settings.describe import dotted, properties, template_key
from headrace.settings.errors import ConfigError
from headrace.settings.loader import check, unknown_key_message
from headrace.settings.source import KeyPath, Source, parse, read
from headrace.settings.yamltext import EditError, remove, set_value

# Marks a key that is absent from the file.
UNSET = object()


@dataclass(frozen=True)
class Change:
    """The old and new value of a setting. Either may be `UNSET`."""

    key: str
    before: Any
    after: Any

    def as_json(self) -> dict[str, Any]:
        entry = {"key": self.key, "before": self.before, "after": self.after}
        return {name: value for name, value in entry.items() if value is not UNSET}


class ConfigFile:
    """A configuration file being edited. Nothing is written before `save`."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.source: Source = read(file)
        self._original = self.source.text
        self.changes: list[Change] = []

    def get(self, path: KeyPath) -> Any:
        """Return the value at `path`, or UNSET."""
        data = self.source.data
        for part in path:
            try:
                data = data[part]
            except (KeyError, IndexError, TypeError):
                return UNSET
        return data

    def set(self, path: KeyPath, value: Any) -> None:
        """Set the value at `path`. Raise ConfigError for an unknown key."""
        if template_key(path).removesuffix("[]") not in properties():
            raise ConfigError.single(self.file, unknown_key_message(path), key=dotted(path))
        before = self.get(path)
        if before is not UNSET and type(before) is type(value) and before == value:
            return
        self._apply(path, set_value, value)
        self.changes.append(Change(dotted(path), before, value))

    def unset(self, path: KeyPath) -> None:
        """Remove a key so that its default applies. Unknown keys can be removed too."""
        before = self.get(path)
        if before is UNSET:
            raise ConfigError.single(self.file, "is not set", key=dotted(path))
        self._apply(path, remove)
        self.changes.append(Change(dotted(path), before, UNSET))

    def _apply(self, path: KeyPath, edit: Any, *arguments: Any) -> None:
        try:
            text = edit(self.source.text, path, *arguments)
        except EditError as error:
            raise ConfigError.single(
                self.file, str(error), key=dotted(path), line=self.source.line_of(path)
            ) from error
        self.source = parse(text, self.file)

    def save(self) -> bool:
        """Validate and write the edited text, and return whether the file changed.

        Raise ConfigError, leaving the file untouched, if the result is invalid.
        """
        check(self.source)
        if self.source.text == self._original:
            return False
        if read(self.file).text != self._original:
            raise ConfigError.single(self.file, "was modified by another process; try again")
        write_atomically(self.file, self.source.text)
        return True


def write_atomically(file: Path, text: str) -> None:
    """Call `files.write_atomically`, reporting a failure as a ConfigError."""
    try:
        files.write_atomically(file, text)
    except OSError as error:
        raise ConfigError.single(file, f"cannot be written: {error.strerror or error}") from error
