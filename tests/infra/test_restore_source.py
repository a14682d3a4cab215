"""What restore.yml makes of a request."""

from __future__ import annotations

import pytest

from support.hosts.ansibleplugins import load
from support.hosts.playbooks import ROOT

restore, schema = load("plugin_utils.restore"), load("plugin_utils.schema")
InventoryError = load("plugin_utils.variables").InventoryError
TYPES = schema.load(ROOT / "roles")
FROM, FOLDER = "headrace_restore_from", "headrace_backup_folder"
BUCKET, FILE = True, False


def source(passed, stored):
    ours = [name for name in (*passed, *stored) if name.startswith("headrace_")]
    unknown = {name: schema.nearest(name, TYPES) for name in ours if name not in TYPES}
    return restore.is_bucket(passed, stored, unknown)


@pytest.mark.parametrize(
    ("passed", "stored", "expected"),
    [
        ([FROM], [FOLDER], BUCKET),
        (["headrace_restore_at"], [FOLDER], BUCKET),
        (["headrace_restore_skip_damaged"], [FROM, FOLDER], BUCKET),
        ([FROM], ["headrace_backup_hour", "headrace_backup_timeout_seconds"], BUCKET),
        (["restore_from"], [FROM], BUCKET),
        ([FOLDER], [FROM], BUCKET),
        ([FOLDER, "vault_password"], [], FILE),
        (["ansible_user"], [FOLDER, "headrace_backup_hour"], FILE),
        ([], [], FILE),
        (["headrace_backup_foldr"], [FOLDER], FILE),
    ],
)
def test_any_bucket_variable_selects_the_bucket(passed, stored, expected):
    assert source(passed, stored) == expected


@pytest.mark.parametrize(
    ("passed", "stored"),
    [
        (["headrace_restore_form"], [FOLDER]),
        ([], ["headrace_restore_url", FOLDER]),
        (["restore_from"], [FOLDER]),
        (["headrace_backup_foldr"], []),
        ([FROM, "headrace_restore_time"], []),
        ([FROM, "restore_at"], []),
        ([FROM], ["headrace_resotre_topic_config"]),
        ([FROM, "headrace_restore_at", "_raw_params"], []),
    ],
)
def test_a_request_that_would_be_partly_ignored_is_refused(passed, stored):
    with pytest.raises(InventoryError, match="Nothing was changed"):
        source(passed, stored)
