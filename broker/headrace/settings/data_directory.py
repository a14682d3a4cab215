"""What keeps headrace.service from a data folder, and the way out.

`headrace config lint` asks before a start, and a node that cannot open its folder afterwards.
"""

from __future__ import annotations

import contextlib
import os
import pwd
import shlex
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

UNIT = "headrace.service"
# Systemd makes this one, and hands it over where its owner is another (StateDirectory=).
STATE_FOLDER = Path("/var/lib/headrace")
# What each switch of the unit's sandbox takes away: unseen, read-only, or deleted at a stop.
SANDBOX = {
    "ProtectHome": ("/home", "/root", "/run/user"),
    "PrivateTmp": ("/tmp", "/var/tmp"),  # noqa: S108 - refused, not used
    "ProtectSystem": ("/usr", "/boot", "/efi", "/etc"),
}


def unit_access_problem(folder: Path) -> str | None:
    """What keeps the unit from `folder`; None where nothing does or systemd knows no such unit."""
    command = ["systemctl", "show", UNIT, f"--property=LoadState,User,{','.join(SANDBOX)}"]
    try:
        done = subprocess.run(command, check=False, capture_output=True, text=True)
        unit = dict(line.partition("=")[::2] for line in done.stdout.splitlines())
        user = pwd.getpwnam(unit.get("User") or "root")
    except (OSError, KeyError):
        return None
    if unit.get("LoadState") != "loaded":
        return None
    found = sandbox_problem(folder, [name for name in SANDBOX if unit[name] != "no"])
    if found or os.geteuid() not in {0, user.pw_uid}:
        return found
    if folder.is_relative_to(STATE_FOLDER) and not _belongs_to(user, STATE_FOLDER):
        return None
    with _acting_as(user):
        return access_problem(folder)


def sandbox_problem(folder: Path, switches: Iterable[str]) -> str | None:
    """What these switches of the unit's sandbox, which are on, have against `folder`."""
    place = folder.resolve()
    for switch in switches:
        for above in SANDBOX[switch]:
            if place.is_relative_to(above):
                return (
                    f"{UNIT} can keep nothing below {above}: choose another folder, or change "
                    f"{switch}= with `systemctl edit {UNIT}`"
                )
    return None


def access_problem(folder: Path) -> str | None:
    """What keeps this process's user from making `folder`, or from writing to what is in it."""
    user = _own_name()
    quoted = shlex.quote(str(folder))
    for above in reversed(folder.parents):
        if above.is_dir() and not _may(os.X_OK, above):
            return f"{user} may not enter {above}: run `chmod o+x {shlex.quote(str(above))}`"
    # Never without the question: a folder made now would lie hidden below the disk later.
    way_out = "if its disk is mounted, run"
    if not folder.exists():
        above = next(path for path in folder.parents if path.exists())
        command = f"install -d -o {user} -m 0750 {quoted}"
        return None if _may(os.W_OK, above) else f"{user} may not make it: {way_out} `{command}`"
    if not folder.is_dir():
        return "is not a folder"
    if _may(os.R_OK | os.W_OK | os.X_OK, folder):
        # A new ext4 file system has this one, which stays root's.
        content = [path for path in folder.iterdir() if path.name != "lost+found"]
        if all(_may(os.W_OK, path) for path in content):
            return None
    return (
        f"{user} may not write to all of it: {way_out} `chown -R {user}: {quoted}`, unless "
        "others keep something there"
    )


def _own_name() -> str:
    """A container's user may have a number alone."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


def _may(mode: int, path: Path) -> bool:
    return os.access(path, mode, effective_ids=True)


def _belongs_to(user: pwd.struct_passwd, folder: Path) -> bool:
    return folder.is_dir() and folder.stat().st_uid == user.pw_uid


@contextlib.contextmanager
def _acting_as(user: pwd.struct_passwd) -> Iterator[None]:
    """Lets root see files as `user` does; that user itself needs no change."""
    if os.geteuid() != 0:
        yield
        return
    group, groups = os.getegid(), os.getgroups()
    os.setgroups(os.getgrouplist(user.pw_name, user.pw_gid))
    os.setegid(user.pw_gid)
    os.seteuid(user.pw_uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)
