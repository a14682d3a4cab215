"""What keeps the broker's unit from a data folder: its sandbox, and who owns what."""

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
only_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root sees files as another user")


@pytest.fixture
def disk():
    """A folder of root's that every user may enter, as a disk's mount point."""
    with TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


def nobodys_obstacle(folder: Path) -> str | None:
    with _acting_as(NOBODY):
        return access_problem(folder)


@pytest.mark.parametrize(
    ("place", "switch", "above"),
    [
        ("/run/user/none/data", "ProtectHome", "/run/user"),
        ("/var/tmp/no-such-data", "PrivateTmp", "/var/tmp"),  # noqa: S108
        ("/usr/local/no-such-data", "ProtectSystem", "/usr"),
    ],
)
def test_what_the_sandbox_takes_away_is_refused_while_it_does(place, switch, above):
    others = {"ProtectHome", "PrivateTmp", "ProtectSystem"} - {switch}
    found = sandbox_problem(Path(place), [switch])
    assert f"nothing below {above}: " in found
    assert f"change {switch}= with `systemctl edit headrace.service`" in found
    assert sandbox_problem(Path(place), others) is None


def test_a_link_counts_as_the_place_that_it_leads_to(disk):
    link = disk / "data"
    link.symlink_to("/run/user/none")
    assert "/run/user" in sandbox_problem(link, ["ProtectHome"])


def test_what_this_user_can_make_or_write_to_is_no_obstacle(disk):
    assert access_problem(disk / "new/data") is None
    assert access_problem(disk) is None


def test_a_file_is_no_folder(disk):
    (disk / "data").touch()
    assert access_problem(disk / "data") == "is not a folder"


@only_root
def test_the_command_that_makes_a_missing_folder_is_told_and_helps(disk):
    data = disk / "my data"
    command = f"install -d -o nobody -m 0750 '{data}'"
    assert nobodys_obstacle(data) == (
        f"nobody may not make it: if its disk is mounted, run `{command}`"
    )
    subprocess.run(shlex.split(command), check=True)
    assert nobodys_obstacle(data) is None
    assert os.geteuid() == 0


@only_root
def test_the_command_that_hands_over_what_root_has_copied_is_told_and_helps(disk):
    (disk / "lost+found").mkdir(mode=0o700)
    (disk / "identity.json").touch()
    command = f"chown -R nobody: {disk}"
    assert f"`{command}`" in nobodys_obstacle(disk)
    os.chown(disk, NOBODY.pw_uid, NOBODY.pw_gid)
    assert f"`{command}`" in nobodys_obstacle(disk)
    os.chown(disk / "identity.json", NOBODY.pw_uid, NOBODY.pw_gid)
    assert nobodys_obstacle(disk) is None


@only_root
def test_a_closed_folder_on_the_way_is_named(disk):
    (disk / "closed").mkdir(mode=0o700)
    found = nobodys_obstacle(disk / "closed/below/data")
    assert found == f"nobody may not enter {disk}/closed: run `chmod o+x {disk}/closed`"
