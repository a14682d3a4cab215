"""`headrace tune` on a model of /proc and /sys, and the measurement of a real directory."""

import errno
import json
from dataclasses import replace
from pathlib import Path

import pytest

from headrace.cli.app import run
from headrace.tuner.measure import MIB, Measurement

from support.doubles.kerneltree import two_sockets

SWAPPINESS = "proc/sys/vm/swappiness"


@pytest.fixture
def tune(tree, monkeypatch, capsys):
    two_sockets(tree)
    monkeypatch.setenv("HEADRACE_CONFIG", str(tree.root / "headrace.yaml"))
    monkeypatch.setattr("headrace.tuner.Host", lambda **fields: replace(tree.host(), **fields))

    def command(arguments: str, status: int = 0) -> str:
        actual = run(["tune", *arguments.format(root=tree.root).split()])
        output = "".join(capsys.readouterr())
        assert actual == status, output
        return output

    return command


@pytest.mark.parametrize(
    ("arguments", "status", "message"),
    [
        ("all --dry-run", 0, "would change"),
        ("all --check", 1, "not tuned"),
        ("undo --dry-run", 0, f"would restore /{SWAPPINESS}: 60"),
        ("undo --check", 1, "would restore"),
        ("undo --check --dry-run", 2, "mutually exclusive"),
        ("undo --output-script {root}/undo.sh", 2, "does not accept"),
        ("undo --nic eth0", 2, "does not accept"),
        ("measure {root} --dry-run", 2, "must write"),
        ("measure {root}/absent", 1, "No such file"),
        ("all --nic eth0 --nic eth9", 2, "'eth9'"),
        ("all --disk /dev/sdz", 2, "not a block device"),
        ("all --disk=", 2, "not a block device"),
        ("all --cores 15-16", 2, "core 16"),
        *((f"all --cores={text}", 2, "CPU list") for text in ("", "3-1", "0xff", "0-999999999")),
    ],
)
def test_previews_and_errors_change_nothing(tree, tune, arguments, status, message):
    tune("swappiness")
    before = tree.snapshot()
    assert message in tune(arguments, status)
    assert tree.snapshot() == before


def test_options_select_devices_and_cores(tree, tune):
    tune("all --nic eth1 --disk sda --cores 9")
    assert set(tree.affinities("eth1-") + tree.affinities("mpt3sas")) == {"9"}
    assert set(tree.affinities("eth0")) == {"0-15"}
    assert tree.get("sys/class/block/dm-0/queue/read_ahead_kb") == "4096"


def test_undo_continues_after_a_failure_and_reports_only_changes(tree, tune):
    tune("all")
    tree.rejected[tree.root / SWAPPINESS] = errno.EINVAL
    (tree.root / tree.irqs["eth0-TxRx-0"]).unlink()
    assert f"cannot restore /{SWAPPINESS}" in tune("undo", 1)
    assert set(tree.affinities("eth1")) == {"0-15"}
    tree.rejected.clear()
    assert tune("undo") == f"/{SWAPPINESS}: 60\n"
    assert tune("undo") == "nothing to restore\n"


def test_a_preview_needs_no_access_to_the_configuration(tune, monkeypatch):
    """The denial is simulated because root can read any file."""
    original = Path.open

    def denying_open(file, *rest, **options):
        if file.name == "headrace.yaml":
            raise PermissionError(errno.EACCES, "Permission denied")
        return original(file, *rest, **options)

    monkeypatch.setattr(Path, "open", denying_open)
    assert "assuming the default configuration" in tune("all --dry-run")


def test_measure_leaves_no_file(tree, tune):
    before = tree.snapshot()
    result = json.loads(tune("measure {root} --format json"))
    assert result["syncs"] > 0
    assert result["write_bytes_per_second"] > 0
    assert tree.snapshot() == before


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"sync_p50_ms": 8}, "a sync takes 8.0 ms"),
        ({"sync_p99_ms": 90}, "1% of syncs take 90 ms"),
        ({"write_bytes_per_second": 60 * MIB}, "about 30 MiB/s"),
        ({"file_system": "tmpfs"}, "loses all data"),
    ],
)
def test_advice_names_the_limit(change, text):
    [advice] = replace(Measurement("/data", "xfs", 2000, 0.2, 1, 500 * MIB), **change).advice()
    assert text in advice
