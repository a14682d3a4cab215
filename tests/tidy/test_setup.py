"""`tools/setup build` with stand-ins for the package managers, which must not run for real."""

import shutil
import subprocess
import sys

import pytest

from support.nodes.devcluster import ROOT

REAL = ("bash", "cat", "cut", "dirname", "env", "grep", "mkdir", "rm", "sed", "sha256sum", "sort")
STAND_INS = {
    **dict.fromkeys(("cargo", "cc", "cmp", "flock", "git", "make", "python3"), ""),
    "id": "echo 1000",
    "rustc": "echo rustc 1.100.0",
    "sudo": 'echo "$@" >>"$HOME/as-root"',
}


@pytest.fixture
def setup(tmp_path):
    """Return a function that runs the script with more programs, or without those set to None."""
    programs = tmp_path / "venv/bin"

    def run(**changes):
        shutil.rmtree(programs, ignore_errors=True)
        programs.mkdir(parents=True)
        for name in REAL:
            (programs / name).symlink_to(shutil.which(name))
        for name, script in (
            STAND_INS | {"python": f'exec "{sys.executable}" "$@"', "uv": ""} | changes
        ).items():
            if script is not None:
                (programs / name).write_text(f"#!/bin/sh\n{script}\n")
                (programs / name).chmod(0o755)
        env = {"PATH": programs, "HOME": tmp_path, "HEADRACE_CACHE": tmp_path}
        command = [ROOT / "tools/setup", "build"]
        return subprocess.run(command, env=env, check=False, capture_output=True, text=True)

    return run


@pytest.mark.parametrize("manager", ["apt-get", "dnf", "pacman", "zypper"])
def test_only_a_missing_program_is_installed(setup, tmp_path, manager):
    assert setup(**{manager: ""}).returncode == 0
    assert not (tmp_path / "as-root").exists()
    assert f"as root with {manager}: git\n" in setup(**{manager: ""}, git=None).stderr
    command = (tmp_path / "as-root").read_text().splitlines()[-1].split()
    assert (command[2], command[-1]) == (manager, "git")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"cc": None}, "install these packages, then try again: gcc"),
        ({"cc": None, "dnf": "", "sudo": None}, "as root, then try again: dnf install -y gcc"),
        ({"cc": None, "dnf": "", "sudo": "exit 1", "tail": ""}, "the installation failed"),
        ({"rustc": "echo rustc 1.85.1"}, "Rust 1.85.1 is too old"),
    ],
)
def test_refusals_name_the_remedy(setup, changes, message):
    process = setup(**changes)
    assert process.returncode == 1
    assert message in process.stderr


def test_crates_of_another_clone_are_compiled_again(setup, tmp_path):
    setup()
    ours, dependency = (
        tmp_path / "target/release/.fingerprint" / n for n in ("headrace-log-1", "a")
    )
    ours.mkdir(parents=True)
    dependency.mkdir()
    setup()
    assert ours.exists()
    (tmp_path / "target/checkout").write_text("/another/clone\n")
    setup()
    assert (ours.exists(), dependency.exists()) == (False, True)
