"""`tools/setup build` with stand-ins for the package managers, which must not run for real."""

import shutil
import subprocess
import sys

import pytest

from headrace import __version__

from support.nodes.devcluster import ROOT

REAL = (
    *("bash", "cat", "comm", "cut", "dirname", "env", "grep", "mkdir", "rm", "sed", "sha256sum"),
    *("sort", "touch", "xargs"),
)
STAND_INS = {
    # The real `find` would make this checkout's sources look new.
    **dict.fromkeys(("cargo", "cc", "cmp", "find", "flock", "git", "make", "python3"), ""),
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


def test_setup_makes_cargo_notice_the_engine_of_another_version(setup, tmp_path):
    library = tmp_path / "target/release/deps/lib_engine.so"
    library.parent.mkdir(parents=True)
    library.touch()
    for version, is_kept in ((__version__, True), ("0.0.1", False)):
        library.with_name("_engine.d").write_text(f"# env-dep:CARGO_PKG_VERSION={version}\n")
        assert setup().returncode == 0
        assert library.exists() == is_kept
