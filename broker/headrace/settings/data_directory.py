"""Explains why headrace.service cannot use a data directory, and how to fix it.

Used by `headrace config lint`, and by a node that fails to open its data directory.
"""

import contextlib
import os
import pwd
import shlex
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

UNIT = "headrace.service"
# systemd creates this directory and corrects its owner (StateDirectory=).
STATE_DIRECTORY = Path("/var/lib/headrace")
# The paths that each sandbox option hides, makes read-only, or deletes when the unit stops.
SANDBOX = {
    "ProtectHome": ("/home", "/root", "/run/user"),
    "PrivateTmp": ("/tmp", "/var/tmp"),  # noqa: S108 - rejected, not used
    "ProtectSystem": ("/usr", "/boot", "/efi", "/etc"),
}


def unit_access_problem(directory: Path) -> str | None:
    """Return why the unit cannot use the directory, or None if it can or is not installed."""
    command = ["systemctl", "show", UNIT, f"--property=LoadState,User,{','.join(SANDBOX)}"]
    try:
        process = subprocess.run(command, check=False, capture_output=True, text=True)
        unit = dict(line.partition("=")[::2] for line in process.stdout.splitlines())
        user = pwd.getpwnam(unit.get("User") or "root")
    except (OSError, KeyError):
        return None
    if unit.get("LoadState") != "loaded":
        return None
    problem = sandbox_problem(directory, [name for name in SANDBOX if unit[name] != "no"])
    if problem or os.geteuid() not in {0, user.pw_uid}:
        return problem
    if directory.is_relative_to(STATE_DIRECTORY) and not _belongs_to(user, STATE_DIRECTORY):
        return None
    with _acting_as(user):
        return access_problem(directory)


def sandbox_problem(directory: Path, options: Iterable[str]) -> str | None:
    """Return a message if one of the enabled sandbox options blocks the directory."""
    resolved = directory.resolve()
    for option in options:
        for parent in SANDBOX[option]:
            if resolved.is_relative_to(parent):
                return (
                    f"{UNIT} cannot store data under {parent}: choose another directory, or change "
                    f"{option}= with `systemctl edit {UNIT}`"
                )
    return None


def access_problem(directory: Path) -> str | None:
    """Return why the effective user cannot create or write to the directory, or None."""
    user = _user_name()
    quoted = shlex.quote(str(directory))
    for parent in reversed(directory.parents):
        if parent.is_dir() and not _has_access(os.X_OK, parent):
            return f"{user} cannot access {parent}: run `chmod o+x {shlex.quote(str(parent))}`"
    # A directory created before its disk is mounted would be hidden by the mount.
    hint = "if its disk is mounted, run"
    if not directory.exists():
        parent = next(path for path in directory.parents if path.exists())
        command = f"install -d -o {user} -m 0750 {quoted}"
        return (
            None if _has_access(os.W_OK, parent) else f"{user} cannot create it: {hint} `{command}`"
        )
    if not directory.is_dir():
        return "is not a directory"
    if _has_access(os.R_OK | os.W_OK | os.X_OK, directory):
        # ext4 creates lost+found, owned by root.
        content = [path for path in directory.iterdir() if path.name != "lost+found"]
        if all(_has_access(os.W_OK, path) for path in content):
            return None
    return (
        f"{user} cannot write to it or its contents: {hint} `chown -R {user}: {quoted}`, "
        "unless the directory is shared"
    )


def _user_name() -> str:
    """Return the user name, or the UID if it has none, as is common in containers."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


def _has_access(mode: int, path: Path) -> bool:
    return os.access(path, mode, effective_ids=True)


def _belongs_to(user: pwd.struct_passwd, directory: Path) -> bool:
    return directory.is_dir() and directory.stat().st_uid == user.pw_uid


@contextlib.contextmanager
def _acting_as(user: pwd.struct_passwd) -> Iterator[None]:
    """Temporarily switch the effective user and groups, if running as root."""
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
