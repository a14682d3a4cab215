"""Crash-safe file replacement."""

import os
import stat
import tempfile
from pathlib import Path


def write_atomically(
    file: Path, content: str | bytes, *, new_file_mode: int = 0o640, inherit: bool = True
) -> None:
    """Replace a file's content atomically and durably. Raises OSError.

    With `inherit`, symbolic links are followed and an existing file keeps its mode, owner and
    group. Turn it off if another user may have created the file or link.
    """
    try:
        target = file.resolve() if inherit else file
        existing = target.stat() if inherit and target.exists() else None
        _replace(target, content, existing, new_file_mode)
    except OSError as error:
        # Report the caller's file rather than the temporary one.
        raise OSError(error.errno, error.strerror, str(file)) from error


def _replace(
    target: Path, content: str | bytes, existing: os.stat_result | None, new_file_mode: int
) -> None:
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
