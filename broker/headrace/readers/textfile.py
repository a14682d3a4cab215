"""Reads the text files that users supply: encodings, line ends and size limits.

Every function takes `-` for standard input, and raises InputError or OSError.
"""

import codecs
import io
import json
import os
import re
import select
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import chain
from pathlib import Path
from typing import Any, cast

import webencodings

from headrace.readers.units import InvalidValueError

STDIN = Path("-")
MIB = 1024 * 1024
TEXT_MAX_BYTES = MIB
PEM_MAX_BYTES = 4 * MIB
# Far above the batch size that brokers accept by default.
LINE_MAX_BYTES = 64 * MIB
AUTO, BINARY = "auto", "binary"

_CHUNK_BYTES = 64 * 1024
_HEAD_BYTES = 4096
_IDLE_S = 0.02
_MEMORY_DIRECTORY = "/dev/shm"  # noqa: S108 - only for unnamed files
_BOM = "\ufeff"
# Fewer characters than this could be binary data that looks like UTF-16 by chance.
_WIDE_MIN_CHARS = 4
_CONTROL = re.compile("[\0-\x08\x0e-\x19]")
_UNDECODED = re.compile("[\udc80-\udcff]")
_UNSUPPORTED = "UTF-32, UTF-16 without a byte order mark, or binary data; save text as UTF-8"


class InputError(InvalidValueError):
    """A file has invalid content. `line` starts at 1."""

    def __init__(self, file: Path | str, reason: str, line: int | None = None) -> None:
        name = "standard input" if str(file) == "-" else file
        super().__init__(f"{name}, line {line}: {reason}" if line else f"{name}: {reason}")
        self.reason = reason
        self.line = line


def _open(file: Path) -> AbstractContextManager[io.BufferedReader]:
    if file == STDIN:
        return nullcontext(cast("io.BufferedReader", sys.stdin.buffer))
    return file.open("rb")


def read_bytes(file: Path, max_bytes: int) -> bytes:
    """Read a file unchanged. The limit also applies to pipes and devices."""
    with _open(file) as stream:
        raw = stream.read(max_bytes + 1)
    if len(raw) > max_bytes:
        raise InputError(file, f"is larger than the limit of {max_bytes // MIB} MiB")
    return raw


def read_text(
    file: Path, max_bytes: int = TEXT_MAX_BYTES, *, comment: str = "", keep_crlf: bool = False
) -> str:
    """Read UTF-8, or UTF-16 with a byte order mark, as text with LF line ends and no marks.

    A legacy code page cannot be identified, so it is tolerated only where a wrong guess is
    harmless: after the part of a line that matches the pattern `comment`.
    """
    return _decode(file, read_bytes(file, max_bytes), comment=comment, keep_crlf=keep_crlf)


def _decode(file: Path, raw: bytes, *, comment: str = "", keep_crlf: bool = False) -> str:
    try:
        text: str
        text, encoding = webencodings.decode(raw, "utf-8", "surrogateescape")
        if encoding is not webencodings.UTF8:
            text.encode()  # Only UTF-8 may have escaped bytes, in its comments.
    except UnicodeError:
        raise InputError(file, "is not valid UTF-16; save it as UTF-8") from None
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise InputError(file, f"contains a NUL byte, so it is {_UNSUPPORTED}", line)
    # DOS tools end a file with Ctrl-Z, and `cat` leaves byte order marks at the start of lines.
    text = text.removesuffix("\x1a").replace("\r\r\n", "\r\n")
    if not keep_crlf or "\n" not in text:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    text = text.lstrip(_BOM).replace(f"\n{_BOM}", "\n")
    return "".join(_decode_comments(file, text, comment)) if _UNDECODED.search(text) else text


def _decode_comments(file: Path, text: str, comment: str) -> Iterator[str]:
    for number, line in enumerate(io.StringIO(text), 1):
        if (invalid := _UNDECODED.search(line)) is None:
            yield line
            continue
        valid, rest = line[: invalid.start()], line[invalid.start() :]
        if not comment or not re.match(comment, valid):
            reason = "is not UTF-8 (it may be Windows-1252); save the file as UTF-8"
            raise InputError(file, reason, number)
        yield valid + rest.encode(errors="surrogateescape").decode("cp1252", "replace")


def read_secret(file: Path) -> str:
    """Return the first line of a file exactly as written."""
    if file == STDIN and sys.stdin.isatty():
        from getpass import getpass  # noqa: PLC0415

        secret = getpass()
    elif file == STDIN:
        # The writer may keep the pipe open, so only UTF-16 is read to its end.
        raw = sys.stdin.buffer.readline(TEXT_MAX_BYTES + 1)
        if len(raw) > TEXT_MAX_BYTES:
            raise InputError(file, f"is larger than the limit of {TEXT_MAX_BYTES // MIB} MiB")
        if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            raw += read_bytes(file, TEXT_MAX_BYTES)
        secret = _decode(file, raw).partition("\n")[0]
    else:
        secret = read_text(file).partition("\n")[0]
    if not secret:
        raise InputError(file, "the first line is empty; it must be the password")
    return secret


def read_json(file: Path) -> Any:
    try:
        return json.loads(read_text(file))
    except json.JSONDecodeError as error:
        raise InputError(file, f"invalid JSON: {error.msg}", error.lineno) from None
    except RecursionError:
        raise InputError(file, "is nested too deeply") from None


def read_pem(file: Path) -> str:
    """Read certificates or a key, undoing what editors and `cat` do to them, as the engine does."""
    raw = read_bytes(file, PEM_MAX_BYTES)
    if not (blocks := raw.replace(b"\0", b"").count(b"-----BEGIN ")):
        reason = "is not a PEM file; convert DER and PKCS #12 with openssl, or JKS with keytool"
        raise InputError(file, reason)
    # PEM is ASCII. The text around its blocks is a comment.
    text = _decode(file, raw, comment=".*").encode("ascii", "ignore").decode()
    if text.count("-----BEGIN ") < blocks:
        raise InputError(file, "mixes UTF-16 and UTF-8; save each part as UTF-8")
    lines = text.replace("----------BEGIN", "-----\n-----BEGIN").splitlines()
    text = "".join(f"{line.strip()}\n" for line in lines if line.strip())
    # An empty line ends the headers of an encrypted key (RFC 1421).
    return re.sub(r"(?m)^DEK-Info:.*\n", "\\g<0>\n", text)


@contextmanager
def pem_path(file: Path) -> Iterator[Path]:
    """Yield a path from which OpenSSL can load a PEM file: its own, or that of an unnamed copy."""
    pem = read_pem(file).encode()
    if file.is_file() and pem == read_bytes(file, PEM_MAX_BYTES):
        yield file
        return
    with memory_file(pem) as descriptor:
        yield Path(f"/proc/self/fd/{descriptor}")


@contextmanager
def memory_file(content: bytes) -> Iterator[int]:
    """Yield the descriptor of an unnamed file, in memory if possible, to keep keys off the disk."""
    directory = _MEMORY_DIRECTORY if os.access(_MEMORY_DIRECTORY, os.W_OK) else None
    with tempfile.TemporaryFile(dir=directory) as copy:
        copy.write(content)
        copy.flush()
        yield copy.fileno()


def read_lines(
    file: Path, encoding: str = AUTO, on_idle: Callable[[], None] | None = None
) -> Iterator[tuple[int, bytes]]:
    """Yield the number and content of each line as it arrives, in bounded memory.

    Text is converted to UTF-8, and other data stays unchanged. BINARY only splits at LF.
    `on_idle` is called before waiting for more input.
    """
    with _open(file) as stream:

        def read() -> bytes:
            if on_idle and not select.select([stream], [], [], _IDLE_S)[0]:
                on_idle()
            return stream.read1(_CHUNK_BYTES)

        chunks: Iterator[bytes] = iter(read, b"")
        if encoding == BINARY:
            yield from _split(file, chunks)
            return
        head = b""
        # A pipe can deliver single bytes.
        for chunk in chunks:
            head += chunk
            if len(head) >= _HEAD_BYTES or "\n" in webencodings.decode(head, "utf-8")[0]:
                break
        source = _marked_encoding(file, head) if encoding == AUTO else encoding
        chunks = chain([head], chunks)
        if source:
            chunks = _transcode(file, chunks, source)
        text = _text_prefix(head, source or "utf-8")
        if "\n" not in text and text.count("\r") > 1:
            chunks = (chunk.replace(b"\r\n", b"\n").replace(b"\r", b"\n") for chunk in chunks)
        for number, line in _split(file, chunks):
            trimmed = line.removeprefix(codecs.BOM_UTF8).removesuffix(b"\r")
            yield number, line if trimmed != line and _is_binary(line) else trimmed


def _marked_encoding(file: Path, head: bytes) -> str | None:
    """Return the UTF-16 of a byte order mark, or None for input that needs no conversion."""
    text, encoding = webencodings.decode(head, "utf-8")
    first_line, newline, _ = text.partition("\n")
    if encoding is webencodings.UTF8:
        # Records may contain NUL, so it takes more than that to reject a wide encoding.
        texts = (_text_prefix(head, f"utf-{form}") for form in ("16le", "16be", "32le", "32be"))
        is_unsupported = head.startswith(codecs.BOM_UTF32_BE) or any(
            2 * len(text.encode("ascii", "ignore")) > len(text) >= _WIDE_MIN_CHARS for text in texts
        )
    else:
        # Binary data can start like a byte order mark. Its LF is a single byte.
        is_doubtful = head.endswith(b"\n") or _CONTROL.search(text) or (text and b"\0" not in head)
        is_unsupported = "\0" in first_line or bool(is_doubtful and not newline)
    if is_unsupported:
        raise InputError(file, f"is {_UNSUPPORTED}, or pass --encoding to `topic produce`")
    return None if encoding is webencodings.UTF8 else encoding.name


def _is_binary(line: bytes) -> bool:
    text = line.decode(errors="surrogateescape")
    return bool(_UNDECODED.search(text) and _CONTROL.search(text))


def _split(file: Path, chunks: Iterable[bytes]) -> Iterator[tuple[int, bytes]]:
    number, pending = 1, bytearray()
    for chunk in chunks:
        first, *others = chunk.split(b"\n")
        pending += first
        if len(pending) > LINE_MAX_BYTES:
            reason = f"is longer than the limit of {LINE_MAX_BYTES // MIB} MiB"
            raise InputError(file, reason, number)
        if others:
            yield from enumerate([bytes(pending), *others[:-1]], number)
            number, pending = number + len(others), bytearray(others[-1])
    if pending and pending != codecs.BOM_UTF8:
        yield number, bytes(pending)


def _transcode(file: Path, chunks: Iterable[bytes], encoding: str) -> Iterator[bytes]:
    """Convert chunks to UTF-8. Everything before an invalid sequence is still yielded."""
    decoder, line = codecs.getincrementaldecoder(encoding)(), 1
    try:
        for chunk in chunks:
            text = decoder.decode(chunk)
            line += text.count("\n")
            yield text.encode()
        yield decoder.decode(b"", final=True).encode()
    except UnicodeError as error:
        if isinstance(error, UnicodeDecodeError):
            text = error.object[: error.start].decode(encoding, "replace")
            line += text.count("\n")
            yield text.encode()
        raise InputError(file, f"is not valid {encoding.upper()}", line) from None


def _text_prefix(head: bytes, encoding: str) -> str:
    """Decode the start of a file, or return "" if it is not text in this encoding."""
    try:
        text = codecs.getincrementaldecoder(encoding)().decode(head)
    except UnicodeError:
        return ""
    return "" if _CONTROL.search(text) else text
