"""Prepare the shared Cargo target directory for the checkout in the current directory.

Cargo compares modification times and ignores the checkout's path, so it would take the crates of
another clone for up to date. A change of checkout therefore discards them. Dependencies stay.

Only a disposable checkout, with CI=true, inherits crates: those that were compiled between a call
and the next one with `--built`. Each call records since when every source file has been unchanged.
The inheriting checkout's files get those times if their content is the same.
"""

import argparse
import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import time
from pathlib import Path
from typing import NamedTuple

ENGINE = Path("broker/engine")
# A file in a crate's fingerprint directory, valid for as long as it is the newest one there.
MARKER = "reusable"


class Source(NamedTuple):
    digest: str
    # Unlike the modification time, this also changes with `mv` and `cp -p`.
    ctime_ns: int
    unchanged_since_ns: int


def read_sources(record: dict[str, Source], *, inherit: bool) -> dict[str, Source]:
    """Return the new record. With `inherit`, also set the files' modification times from it."""
    sources = {}
    for directory, subdirectories, names in os.walk(ENGINE):
        if Path(directory) == ENGINE and "target" in subdirectories:
            subdirectories.remove("target")
        for path in filter(Path.is_file, (Path(directory, name) for name in names)):
            with contextlib.suppress(FileNotFoundError):  # Editors create short-lived files.
                sources[str(path)] = read_source(path, record.get(str(path)), inherit=inherit)
    return sources


def read_source(path: Path, recorded: Source | None, *, inherit: bool) -> Source:
    # Cargo does not track this variable, which makes the location part of the content.
    content = path.read_bytes().replace(b"CARGO_MANIFEST_DIR", bytes(path.absolute()))
    digest, since_ns = hashlib.sha256(content).hexdigest(), time.time_ns()
    is_same_file = recorded is not None and recorded.ctime_ns == path.stat().st_ctime_ns
    if recorded is not None and recorded.digest == digest and (inherit or is_same_file):
        since_ns = recorded.unchanged_since_ns
    if inherit:
        os.utime(path, ns=(since_ns, since_ns))
    return Source(digest, path.stat().st_ctime_ns, since_ns)


def take_record(file: Path) -> tuple[dict[str, Source], int]:
    """Return the record and its time, and delete it so that an interrupted call leaves none."""
    try:
        entries = dict(json.loads(file.read_bytes()))
        return {name: Source(*entry) for name, entry in entries.items()}, file.stat().st_mtime_ns
    except (FileNotFoundError, TypeError, ValueError):
        return {}, time.time_ns()
    finally:
        file.unlink(missing_ok=True)


def fingerprints(target: Path) -> list[Path]:
    return [*target.glob("*/.fingerprint/headrace-*"), *target.glob("*/*/.fingerprint/headrace-*")]


def compiled_ns(fingerprint: Path) -> int:
    files = [file for file in fingerprint.iterdir() if file.name != MARKER]
    return max((file.stat().st_mtime_ns for file in files), default=0)


def mark_compiled(target: Path, since_ns: int) -> None:
    for fingerprint in fingerprints(target):
        # Every version of the engine's library has the same file name.
        if compiled_ns(fingerprint) > since_ns and "pybridge" not in fingerprint.name:
            # Cargo would keep watching an absolute path, such as that of a file outside the crate.
            contents = (file.read_bytes() for file in fingerprint.iterdir())
            if not any(bytes(Path.cwd()) in content for content in contents):
                (fingerprint / MARKER).touch()


def is_marked(fingerprint: Path) -> bool:
    marker = fingerprint / MARKER
    return marker.exists() and marker.stat().st_mtime_ns > compiled_ns(fingerprint)


def claim(target: Path, *, built: bool) -> None:
    owner, record_file = target / "checkout", target / "sources.json"
    checkout = bytes(Path.cwd()) + b"\n"
    record, recorded_ns = take_record(record_file)
    is_owner = owner.exists() and owner.read_bytes() == checkout
    inherit = not is_owner and os.environ.get("CI") == "true"
    if not is_owner:
        for fingerprint in fingerprints(target):
            if not (inherit and is_marked(fingerprint)):
                shutil.rmtree(fingerprint)
    elif built:
        mark_compiled(target, recorded_ns)
    sources = read_sources(record, inherit=inherit)
    owner.write_bytes(checkout)
    record_file.write_text(json.dumps(sources), encoding="utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", type=Path)
    parser.add_argument("--built", action="store_true", help="this checkout has just run Cargo")
    options = parser.parse_args()
    options.target.mkdir(parents=True, exist_ok=True)
    with (options.target / "claim.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        claim(options.target, built=options.built)


if __name__ == "__main__":
    main()
