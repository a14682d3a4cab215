"""Prepare the shared Cargo target directory for the checkout in the current directory.

Cargo compares modification times and ignores the checkout's path. It would therefore recompile
everything for a new clone, and take another clone's crates for up to date in an older one.

Each call records the content and modification time of every source file. A new clone receives the
recorded time for each file with the same content, so Cargo judges those files as it would have in
the previous clone. It inherits only the crates that were compiled between a call and the next one
with `--built`, because nothing says from which source the others came. Dependencies stay shared.
"""

import argparse
import fcntl
import hashlib
import json
import os
import shutil
from pathlib import Path
from typing import NamedTuple

ENGINE = Path("broker/engine")
# Other builds may rely on the modification times in a checkout that has one of these.
BUILD_OUTPUT = (Path("broker/headrace/_engine.abi3.so"), ENGINE / "target")
# A file in a crate's fingerprint directory, valid for as long as it is the newest one there.
MARKER = "reusable"

# The SHA-256 digest and the modification time in nanoseconds, by path.
Sources = dict[str, tuple[str, int]]


class Record(NamedTuple):
    sources: Sources
    written_ns: int


def read_sources() -> Sources:
    sources = {}
    for directory, subdirectories, names in os.walk(ENGINE):
        if Path(directory) == ENGINE and "target" in subdirectories:
            subdirectories.remove("target")
        for path in filter(Path.is_file, (Path(directory, name) for name in names)):
            # Cargo does not track this variable, which makes the location part of the content.
            content = path.read_bytes().replace(b"CARGO_MANIFEST_DIR", bytes(path.absolute()))
            # Read the time last: a concurrent edit must not pair new content with an old time.
            sources[str(path)] = hashlib.sha256(content).hexdigest(), path.stat().st_mtime_ns
    return sources


def read_record(file: Path) -> Record | None:
    try:
        return Record(json.loads(file.read_bytes()), file.stat().st_mtime_ns)
    except (FileNotFoundError, ValueError):
        return None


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


def align_times(record: Record, *, is_new_clone: bool) -> None:
    """Make the modification times agree with the content, which `mv` and `cp -p` do not."""
    for name, (digest, modified_ns) in read_sources().items():
        recorded_digest, recorded_ns = record.sources.get(name, (None, 0))
        if digest != recorded_digest and modified_ns <= record.written_ns:
            os.utime(name)
        elif digest == recorded_digest and (is_new_clone or modified_ns < recorded_ns):
            os.utime(name, ns=(recorded_ns, recorded_ns))


def claim(target: Path, *, built: bool) -> None:
    owner, record_file = target / "checkout", target / "sources.json"
    checkout = bytes(Path.cwd()) + b"\n"
    record = read_record(record_file)
    is_owner = owner.exists() and owner.read_bytes() == checkout
    is_new_clone = not is_owner and not any(path.exists() for path in BUILD_OUTPUT)
    inherits = record is not None and (is_owner or is_new_clone)
    for fingerprint in fingerprints(target):
        if not inherits or not (is_owner or is_marked(fingerprint)):
            shutil.rmtree(fingerprint)
    if record is not None and inherits:
        align_times(record, is_new_clone=is_new_clone)
        if built:
            mark_compiled(target, record.written_ns)
    # Without a record, the next call keeps no crate. That makes an interruption harmless.
    record_file.unlink(missing_ok=True)
    owner.write_bytes(checkout)
    record_file.write_text(json.dumps(read_sources()), encoding="utf-8")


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
