"""Decide what restore.yml restores. An unclear request is refused, whatever headrace_strict is."""

from collections.abc import Collection, Mapping
from difflib import get_close_matches

from . import unread
from .variables import InventoryError

PREFIX = "headrace_restore_"
FOLDER = "headrace_backup_folder"
BUCKET = {f"{PREFIX}from", f"{PREFIX}cluster_id", f"{PREFIX}at"}
ADVICE = f"Pass -e {PREFIX}from=URL for a bucket, or -e {FOLDER}=FOLDER for a backup file"


def is_bucket(passed: Collection[str], stored: Collection[str], unknown: Mapping[str, str]) -> bool:
    """Return whether to restore from a bucket, and not a file. Raises InventoryError.

    `passed` has the variables of this run, and `stored` those of the inventory. `unknown` maps each
    unknown variable to the nearest valid name.
    """
    defined = {*passed, *stored}
    problems = list(unread.command_line(passed))
    # A passed name may also lack the prefix.
    unprefixed = {name: f"headrace_{name}" for name in passed if name.startswith("restore_")}
    suspects = {name: meant for name, meant in unprefixed.items() if meant not in defined}
    for name, meant in {**suspects, **unknown}.items():
        is_only_source = meant == FOLDER and defined.isdisjoint({FOLDER, *BUCKET})
        words = name.lower().split("_")
        if get_close_matches("restore", words, cutoff=0.8) or meant in BUCKET or is_only_source:
            problems.append(f"{name} is not a variable of this playbook")
    if problems:
        raise InventoryError(f"Nothing was changed: {'. '.join(problems)}. {ADVICE}")
    return not BUCKET.isdisjoint(defined)
