"""Crash-safe file replacement."""

from __future__ import annotations

import os
import stat
import tempfile
from pathlib import Path


def write_atomically(file: Path, content: str | bytes, *, new_file_mode: int = 0o640) -> None:
    """Replace a file's content atomically and durably. Raises OSError.

    An existing file keeps its mode, owner and group. Symbolic links are followed.
    """
    try:
        _replace(file.resolve(), content, new_file_mode)
    except OSError as error:
        # Report the caller's file rather than the temporary one.
        raise OSError(error.errno, error.strerror, str(file)) from error


def _replace(target: Path, content: str | bytes, new_file_mode: int) -> None:
    try:
        existing: os.stat_result | None = target.stat()
    except FileNotFoundError:
        existing = None
    descriptor, name = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    temporary = Path(name)
    try:
        with os.fdopen(descriptor, "wb") as stream:
            os.fchmod(descriptor, stat.S_IMODE(existing.st_mode) if existing else new_file_mode)
            created = os.fstat(descriptor)
            if existing and (existing.st_uid, existing.st_gid) != (created.st_uid, created.st_gid):
                os.fchown(descriptor, existing.st_uid, existing.st_gid)
            stream.write(content.encode() if isinstance(content, str) else content)
            stream.flush()
            os.fsync(descriptor)
        temporary.replace(target)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    directory = os.open(target.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
