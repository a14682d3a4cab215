"""Diagnosis of sandbox and permission problems with the data directory."""

from __future__ import annotations

import os
import pwd
import shlex
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from headrace.settings.data_directory import _acting_as, access_problem, sandbox_problem

NOBODY = pwd.getpwnam("nobody")
requires_root = pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")


@pytest.fixture
def disk():
    """A world-readable directory, like a new mount point."""
    with TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


def unprivileged_problem(directory: Path) -> str | None:
    with _acting_as(NOBODY):
        return access_problem(directory)


@pytest.mark.parametrize(
    ("path", "option", "parent"),
    [
        ("/run/user/none/data", "ProtectHome", "/run/user"),
        ("/var/tmp/no-such-data", "PrivateTmp", "/var/tmp"),  # noqa: S108
        ("/usr/local/no-such-data", "ProtectSystem", "/usr"),
    ],
)
def test_sandbox_option_blocks_only_its_own_paths(path, option, parent):
    others = {"ProtectHome", "PrivateTmp", "ProtectSystem"} - {option}
    problem = sandbox_problem(Path(path), [option])
    assert f"cannot store data under {parent}: " in problem
    assert f"change {option}= with `systemctl edit headrace.service`" in problem
    assert sandbox_problem(Path(path), others) is None


def test_symlink_is_resolved(disk):
    link = disk / "data"
    link.symlink_to("/run/user/none")
    assert "/run/user" in sandbox_problem(link, ["ProtectHome"])


def test_writable_or_creatable_directory_is_accepted(disk):
    assert access_problem(disk / "new/data") is None
    assert access_problem(disk) is None


def test_regular_file_is_rejected(disk):
    (disk / "data").touch()
    assert access_problem(disk / "data") == "is not a directory"


@requires_root
def test_suggested_install_command_creates_the_directory(disk):
    data = disk / "my data"
    command = f"install -d -o nobody -m 0750 '{data}'"
    assert unprivileged_problem(data) == (
        f"nobody cannot create it: if its disk is mounted, run `{command}`"
    )
    subprocess.run(shlex.split(command), check=True)
    assert unprivileged_problem(data) is None
    assert os.geteuid() == 0


@requires_root
def test_suggested_chown_command_fixes_ownership(disk):
    (disk / "lost+found").mkdir(mode=0o700)
    (disk / "identity.json").touch()
    command = f"chown -R nobody: {disk}"
    assert f"`{command}`" in unprivileged_problem(disk)
    os.chown(disk, NOBODY.pw_uid, NOBODY.pw_gid)
    assert f"`{command}`" in unprivileged_problem(disk)
    os.chown(disk / "identity.json", NOBODY.pw_uid, NOBODY.pw_gid)
    assert unprivileged_problem(disk) is None


@requires_root
def test_inaccessible_parent_is_named(disk):
    (disk / "closed").mkdir(mode=0o700)
    problem = unprivileged_problem(disk / "closed/below/data")
    assert problem == f"nobody cannot access {disk}/closed: run `chmod o+x {disk}/closed`"
