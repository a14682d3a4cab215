"""`tools/conda` with a channel in a local directory and a stand-in for micromamba."""

import hashlib
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PLATFORMS = ("linux-64", "linux-aarch64")
MICROMAMBA = """#!/bin/sh
while [ $# -gt 0 ]; do
  case $1 in --file) file=$2 ;; --prefix) prefix=$2 ;; esac
  shift
done
mkdir "$prefix" && cp "$file" "$prefix/requested"
"""


@pytest.fixture
def install(tmp_path):
    """Return a function that installs Helm after pinning micromamba to a digest."""
    tools = tmp_path / "tools"
    shutil.copytree(ROOT / "tools", tools)
    script = (tools / "conda").read_text()
    (tools / "conda").write_text(script.replace("\nchannel=", f"\nchannel={tmp_path.as_uri()} #"))
    (tools / "conda-packages/helm.txt").write_text("".join(f"{p} a.conda 12\n" for p in PLATFORMS))
    (tmp_path / "program").write_text(MICROMAMBA)
    (tmp_path / "program").chmod(0o755)
    package = tmp_path / "micromamba-0.1-0.tar.bz2"
    with tarfile.open(package, "w:bz2") as archive:
        archive.add(tmp_path / "program", "bin/micromamba")

    def run(digest=None):
        digest = digest or hashlib.sha256(package.read_bytes()).hexdigest()
        pins = "".join(f"{platform} {package.name} {digest}\n" for platform in PLATFORMS)
        (tools / "micromamba.txt").write_text(pins)
        command = ["env", f"HEADRACE_CACHE={tmp_path}", tools / "conda", "helm"]
        return subprocess.run(command, check=False, capture_output=True, text=True)

    return run


def test_pinned_micromamba_is_downloaded_and_gets_the_digests(install, tmp_path):
    requested = Path(install().stdout.strip(), "requested").read_text()
    assert requested == f"@EXPLICIT\n{tmp_path.as_uri()}/a.conda#sha256:12\n"


def test_micromamba_with_another_digest_is_not_run(install, tmp_path):
    process = install("0" * 64)
    assert (process.returncode, process.stdout) == (1, "")
    assert "has the wrong digest" in process.stderr
    assert not list(tmp_path.glob("conda/*/bin"))
