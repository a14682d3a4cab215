"""Prepare the shared Cargo target directory for the checkout in the current directory.

Cargo compares modification times and ignores the checkout's path. It would therefore recompile
everything for a new clone, and take another clone's crates for up to date in an older one.

Each call records the content and modification time of every source file. A new clone receives the
recorded time for each file with the same content, so Cargo judges those files as it would have in
the previous clone. Dependencies always stay shared.
"""

import hashlib
import json
import os
import shutil
import sys
from pathlib import Path

ENGINE = Path("broker/engine")
# Other builds may rely on the modification times in a checkout that has one of these.
BUILD_OUTPUT = (Path("broker/headrace/_engine.abi3.so"), ENGINE / "target")

# The SHA-256 digest and the modification time in nanoseconds, by path.
Sources = dict[str, tuple[str, int]]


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


def is_reusable(fingerprint: Path, checkout: str, recorded_ns: int) -> bool:
    """Return whether a crate was compiled before the record, and names no file in `checkout`."""
    return all(
        file.stat().st_mtime_ns < recorded_ns and os.fsencode(checkout) not in file.read_bytes()
        for file in fingerprint.iterdir()
    )


def take_over(target: Path, record: Path) -> None:
    """Keep only the crates that Cargo can judge correctly in this checkout."""
    stale = [*target.glob("*/.fingerprint/headrace-*"), *target.glob("*/*/.fingerprint/headrace-*")]
    if record.exists() and not any(path.exists() for path in BUILD_OUTPUT):
        previous = json.loads(record.read_text(encoding="utf-8"))
        recorded_ns = record.stat().st_mtime_ns
        stale = [path for path in stale if not is_reusable(path, previous["checkout"], recorded_ns)]
        for name, (digest, _) in read_sources().items():
            recorded_digest, modified_ns = previous["sources"].get(name, (None, 0))
            if digest == recorded_digest:
                os.utime(name, ns=(modified_ns, modified_ns))
            else:
                os.utime(name)
    for fingerprint in stale:
        shutil.rmtree(fingerprint)


def claim(target: Path) -> None:
    checkout = str(Path.cwd())
    owner, record = target / "checkout", target / "sources.json"
    target.mkdir(parents=True, exist_ok=True)
    if not owner.exists() or owner.read_bytes() != os.fsencode(f"{checkout}\n"):
        take_over(target, record)
        owner.write_bytes(os.fsencode(f"{checkout}\n"))
    partial = record.with_suffix(f".{os.getpid()}")
    partial.write_text(
        json.dumps({"checkout": checkout, "sources": read_sources()}), encoding="utf-8"
    )
    partial.replace(record)


if __name__ == "__main__":
    claim(Path(sys.argv[1]))
