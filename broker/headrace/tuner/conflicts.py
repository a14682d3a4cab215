"""Detects settings that the `tuned` daemon also manages and could overwrite."""

from pathlib import Path

from headrace.tuner.base import Finding
from headrace.tuner.host import Host

# The maximum number of profiles to follow through `include`.
INCLUDES_MAX = 10
PROFILE_DIRECTORIES = ("etc/tuned", "etc/tuned/profiles", "usr/lib/tuned", "usr/lib/tuned/profiles")
# tuned's names for settings that are not sysctls.
TUNED_NAMES = {
    "transparent_hugepage/enabled": "transparent_hugepages",
    "queue/scheduler": "elevator",
}


def conflicts(host: Host, findings: list[Finding]) -> list[str]:
    """Return a warning for each setting that the active tuned profile also sets."""
    profile = active_profile(host)
    if profile is None:
        return []
    keys = _profile_keys(host, profile.split())
    warnings = []
    for finding in findings:
        for item in finding.items:
            name = _tuned_name(item.target)
            if name in keys:
                warnings.append(
                    f"tuned (profile {profile}) also sets {name} and may undo {finding.tuner}; "
                    f"remove it from the profile, or set tuner.tune_{finding.tuner} to false"
                )
    return warnings


def active_profile(host: Host) -> str | None:
    """Return the active profile, or None if tuned is not running."""
    pid = host.read(host.root / "run/tuned/tuned.pid")
    if not pid or not pid.isdecimal() or not (host.proc / pid).exists():
        return None
    return host.read(host.root / "etc/tuned/active_profile") or None


def _tuned_name(target: str) -> str:
    for suffix, name in TUNED_NAMES.items():
        if target.endswith(suffix):
            return name
    return target.removeprefix("/proc/sys/").replace("/", ".")


def _profile_keys(host: Host, profiles: list[str]) -> set[str]:
    """Return the option names in these profiles and the profiles they include."""
    keys: set[str] = set()
    pending, seen = list(profiles), set[str]()
    while pending and len(seen) < INCLUDES_MAX:
        profile = pending.pop()
        if profile in seen:
            continue
        seen.add(profile)
        file = _profile_file(host, profile)
        for line in (host.read(file) or "").splitlines() if file else []:
            key, separator, value = line.partition("=")
            if not separator or key.lstrip().startswith(("#", ";")):
                continue
            if key.strip() == "include":
                pending.extend(value.replace(",", " ").split())
            keys.add(key.strip())
    return keys


def _profile_file(host: Host, profile: str) -> Path | None:
    for directory in PROFILE_DIRECTORIES:
        file = host.root / directory / profile / "tuned.conf"
        if file.is_file():
            return file
    return None
