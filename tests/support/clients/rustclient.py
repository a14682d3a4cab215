"""The rust-rdkafka program in tests/clients/rdkafka, which tests/prepare.py builds."""

import subprocess

from support.clients.javatools import ROOT, cache_dir

TARGET = cache_dir() / "rdkafka"
PROGRAM = TARGET / "release/rdkafka-check"


def build() -> None:
    """Compile the program with the crate's bundled librdkafka."""
    command = ["cargo", "build", "-q", "--release", "--locked", "--target-dir", TARGET]
    subprocess.run(command, check=True, cwd=ROOT / "tests/clients/rdkafka")
