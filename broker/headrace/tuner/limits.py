"""Limits on open files."""

from headrace.tuner.base import Item, Minimum, Setting, State, Tuner
from headrace.tuner.host import Host

# Far more than a node needs, at two files per segment and one socket per client.
FILES_MAX = 1_048_576
# The lowest acceptable LimitNOFILE.
NOFILE_MIN = 100_000
UNIT = "headrace.service"
UNIT_DIRECTORIES = (
    "etc/systemd/system",
    "run/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
)


class FileLimits(Tuner):
    name = "file_limits"
    summary = "raise open file limits (fs.file-max, fs.nr_open) and check the unit's LimitNOFILE"
    explanation = (
        "A node keeps segment files open, plus a socket for every client and peer. Without free "
        "descriptors it cannot accept connections or open segments. fs.file-max (per host) and "
        f"fs.nr_open (per process) are raised to at least {FILES_MAX}. LimitNOFILE in {UNIT} is "
        f"set by the package and only checked; drop-ins must keep it at {NOFILE_MIN} or more. "
        "Higher limits cost nothing until files are opened."
    )

    def settings(self, host: Host) -> list[Setting]:
        fs = host.proc / "sys/fs"
        return [Minimum(fs / "file-max", str(FILES_MAX)), Minimum(fs / "nr_open", str(FILES_MAX))]

    def observed(self, host: Host) -> list[Item]:
        target, minimum = f"{UNIT} LimitNOFILE", str(NOFILE_MIN)
        limit = unit_nofile(host)
        if limit is None:
            reason = f"{UNIT} is not installed on this host"
            return [Item(target, None, minimum, State.UNSUPPORTED, reason)]
        if limit == "infinity" or (limit.isdecimal() and int(limit) >= NOFILE_MIN):
            return [Item(target, limit, minimum, State.TUNED)]
        reason = f"raise LimitNOFILE with `systemctl edit {UNIT}`: tune does not edit units"
        return [Item(target, limit or None, minimum, State.FAILED, reason)]


def unit_nofile(host: Host) -> str | None:
    """Return the unit's hard LimitNOFILE: "" if unset, None if the unit is not installed.

    Like systemd, read the first unit file found, then the drop-ins by name. The last value wins.
    """
    units = [host.root / directory / UNIT for directory in UNIT_DIRECTORIES]
    unit = next((file for file in units if file.is_file()), None)
    if unit is None:
        return None
    drop_ins = {}
    for directory in reversed(UNIT_DIRECTORIES):
        for file in (host.root / directory / f"{UNIT}.d").glob("*.conf"):
            drop_ins[file.name] = file
    value = ""
    for file in (unit, *(drop_ins[name] for name in sorted(drop_ins))):
        for line in (host.read(file) or "").splitlines():
            key, _, text = line.partition("=")
            if key.strip() == "LimitNOFILE":
                value = text.strip().rpartition(":")[2]
    return value
