"""`packaging/release check`, run in a copy of the files that it reads."""

import os
import shutil
import subprocess

import pytest

from headrace import __version__

from support.nodes.devcluster import ROOT

VERSIONED = (
    "broker/engine/Cargo.toml",
    "broker/headrace/__init__.py",
    "galaxy.yml",
    "packaging/chart/headrace/Chart.yaml",
    "pulumi/pyproject.toml",
)
SETTINGS = ("URL", "HEADRACE_SIGNING_KEY", "HEADRACE_MAINTAINER", "HEADRACE_HOMEPAGE")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("", ""),
        *((f"sed -i s/{__version__}/9.9.9/ {name}", f"{name} does not have") for name in VERSIONED),
        (f"git tag v{__version__}", "already released"),
        (f"echo '## {__version__} (Unreleased)' >CHANGELOG.md", "CHANGELOG.md must start"),
        ("touch stray", "commit or discard"),
    ],
)
def test_check(tmp_path, change, message):
    for name in (*VERSIONED, "packaging/release"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "CHANGELOG.md").write_text(f"## {__version__} (2030-01-01)\n")
    script = f"""
        git init -q && git add . && git -c user.name=t -c user.email=t@test commit -qm test
        {change}
        packaging/release check {__version__}
    """
    environment = {"PATH": os.environ["PATH"], **dict.fromkeys(SETTINGS, "set")}
    process = subprocess.run(
        ["bash", "-ec", script],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert message in process.stderr
    assert process.returncode == bool(message), process.stderr
