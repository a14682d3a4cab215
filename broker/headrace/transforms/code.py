"""Splits a transform's code into chunks for storage, and unpacks it for workers."""

import base64
import hashlib
import io
import shutil
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from headrace.errors import InvalidArgumentError

MIB = 1024 * 1024
CODE_BYTES_MAX = 10 * MIB
UNPACKED_BYTES_MAX = 100 * MIB
FILES_MAX = 10_000
# Small enough to fit the topic's record size limit after base64 encoding.
CHUNK_BYTES = 700_000
WASM_MODULE = "module.wasm"
# Marks a directory that is still being unpacked.
PARTIAL_SUFFIX = ".part"


def language_of(code: bytes) -> Literal["python", "wasm"]:
    """Detect the language from the magic bytes. Raise InvalidArgumentError."""
    if code.startswith(b"\0asm"):
        return "wasm"
    if code.startswith(b"PK"):
        return "python"
    raise InvalidArgumentError(
        "invalid_argument", "the code is neither a WebAssembly module nor a zip with transform.py"
    )


def digest_of(code: bytes) -> str:
    return hashlib.sha256(code).hexdigest()


def chunks_of(code: bytes) -> Iterator[str]:
    """Yield base64 chunks that each fit in a record."""
    for start in range(0, len(code), CHUNK_BYTES):
        yield base64.b64encode(code[start : start + CHUNK_BYTES]).decode("ascii")


def unpack(code: bytes, directory: Path) -> None:
    """Unpack the code into a directory atomically. Raise InvalidArgumentError."""
    if directory.exists():
        return
    staging = directory.with_name(f"{directory.name}{PARTIAL_SUFFIX}")
    shutil.rmtree(staging, ignore_errors=True)
    staging.mkdir(parents=True)
    try:
        if language_of(code) == "wasm":
            (staging / WASM_MODULE).write_bytes(code)
        else:
            _unzip(code, staging)
        staging.rename(directory)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def _unzip(code: bytes, directory: Path) -> None:
    try:
        with zipfile.ZipFile(io.BytesIO(code)) as archive:
            files = archive.infolist()
            size = sum(file.file_size for file in files)
            if len(files) > FILES_MAX or size > UNPACKED_BYTES_MAX:
                raise InvalidArgumentError(
                    "invalid_argument",
                    f"the archive has {len(files)} files totaling {size // MIB} MiB; the limits "
                    f"are {FILES_MAX} files and {UNPACKED_BYTES_MAX // MIB} MiB",
                )
            # extractall strips path components that would escape the directory.
            archive.extractall(directory)
    except (zipfile.BadZipFile, zlib.error, EOFError, OSError, RuntimeError, ValueError) as error:
        # RuntimeError means an encrypted archive or an unsupported compression method.
        message = f"the zip cannot be unpacked: {error}"
        raise InvalidArgumentError("invalid_argument", message) from None
