"""Which classes a worker's plugins provide, and which ones a configuration needs."""

from __future__ import annotations

import re
import zipfile
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from pathlib import Path

_CLASS_KEY = re.compile(
    r"connector\.class|(key|value|header)\.converter|(transforms|predicates)\.[^.]+\.type"
    r"|config\.providers\.[^.]+\.class"
)
# Connect also accepts a class name without its package, and without one of these.
_SUFFIXES = ("Connector", "Converter")


def needed(config: Mapping[str, object]) -> set[str]:
    """Return the plugin classes that a connector's or a worker's configuration names."""
    return {str(value).strip() for key, value in config.items() if _CLASS_KEY.fullmatch(key)}


def provided(directories: Iterable[Path]) -> set[str]:
    """Return the name and the aliases of every class in the directories' JAR files."""
    names = set()
    for jar in (jar for directory in directories for jar in directory.rglob("*.jar")):
        # A worker cannot load classes from a damaged file either.
        with suppress(zipfile.BadZipFile, IsADirectoryError), zipfile.ZipFile(jar) as archive:
            for member in archive.namelist():
                if member.endswith(".class"):
                    name = member.removesuffix(".class").replace("/", ".")
                    simple = name.rpartition(".")[2]
                    names |= {name, simple, *map(simple.removesuffix, _SUFFIXES)}
    return names
