"""The tuners on models of an EC2 Nitro instance, a virtio guest and a two-socket server."""

import errno
import random
from dataclasses import replace

import pytest

from headrace.settings import Settings
from headrace.tuner import Action, State, clock, host, run, tuners, undo

from support.doubles.kerneltree import CPUS, nitro, two_sockets, virtio


def tune(tree, **selection):
    """Apply all tuners, verify that the result is stable, and return the findings by name."""
    report = run(tuners(), tree.host(**selection), Action.APPLY)
    assert report.ok, report
    assert run(tuners(), tree.host(**selection), Action.CHECK).ok
    return {finding.tuner: finding for finding in report.findings}


@pytest.mark.parametrize("model", [nitro, virtio, two_sockets])
def test_previews_write_nothing_and_undo_restores_everything(tree, model):
    model(tree)
    before = tree.snapshot()
    for action in (Action.CHECK, Action.DRY_RUN):
        run(tuners(), tree.host(), action)
    assert tree.snapshot() == before
    tune(tree)
    assert undo(tree.host())
    assert tree.snapshot().items() >= before.items()


def test_nitro(tree):
    nitro(tree)
    tune(tree)
    assert tree.affinities("Tx-Rx") == list("01234567")
    assert tree.affinities("mgmnt") == ["0-7"]
    assert tree.affinities("nvme1") == ["0-7", "0-3", "4-7"]
    assert tree.get("sys/class/block/md127/queue/read_ahead_kb") == "128"
    assert tree.get("sys/class/block/nvme1n1/queue/write_cache") == "write through"


@pytest.mark.parametrize("piled_up", [False, True])
def test_virtio(tree, piled_up):
    virtio(tree)
    if piled_up:
        tree.put(tree.irqs["virtio0-input.0"], 1)
        tree.put(tree.irqs["virtio0-output.1"], 0)
    assert any(item.changed for item in tune(tree)["interrupt_affinity"].items) is piled_up
    assert set(tree.affinities("input")) == set(tree.affinities("output")) == {"0", "1"}
    assert tree.get("sys/class/block/vdb/queue/write_cache") == "write back"


def test_two_sockets(tree):
    two_sockets(tree)
    tune(tree)
    assert tree.affinities("eth0") == ["0-15", "8", "10", "12", "14"]
    assert tree.affinities("eth1-") == ["9", "11", "13", "15"]
    assert tree.affinities("mgmt0-") == ["0", "2", "4", "6"]
    assert tree.affinities("mpt3sas") == ["8", "10"]
    assert tree.get("sys/class/net/eth0/queues/rx-0/rps_cpus") == "0000ff00"
    assert tree.get("sys/class/block/dm-0/queue/write_cache") == "write back"


@pytest.mark.parametrize("seed", range(12))
def test_any_layout_becomes_even_and_local(tree, seed):
    rng = random.Random(seed)
    tree.cpus("0-3", "4-7")
    nodes = {f"eth{index}": rng.randrange(2) for index in range(3)}
    for name, node in nodes.items():
        queues = range(rng.randint(1, 12))
        vectors = {f"{name}-rx-{queue}": rng.choice(["0-7", *"01234567"]) for queue in queues}
        tree.card(name, tree.pci(vectors, node), 1)
    cores = frozenset(rng.sample(range(8), rng.randint(1, 8)))
    tune(tree, cores=cores)
    for name, node in nodes.items():
        placed = [int(core) for core in tree.affinities(name)]
        loads = [placed.count(core) for core in cores]
        assert sum(loads) == len(placed)
        assert max(loads) - min(loads) <= 1
        local = {core for core in cores if core // 4 == node}
        assert set(placed) <= local or local <= set(placed)


@pytest.mark.parametrize(
    ("file", "cores"), [("isolated", "1,3"), ("nohz_full", "1,3"), ("online", "0,2,4")]
)
def test_isolated_and_offline_cores_are_avoided(tree, file, cores):
    tree.cpus("0-4")
    tree.put(f"{CPUS}/{file}", cores)
    tree.card("eth0", tree.pci({"eth0-0": 1, "eth0-1": 3}), 2)
    tune(tree)
    assert tree.affinities("eth0") == ["0", "2"]
    assert tree.get("sys/class/net/eth0/queues/rx-0/rps_cpus") == "00000015"


@pytest.mark.parametrize("number", [errno.EIO, errno.EPERM])
def test_managed_interrupts_fail_neither_check_nor_undo(tree, number):
    nitro(tree)
    file = tree.root / tree.irqs["ens5-Tx-Rx-2"]
    tree.rejected[file] = number
    if number == errno.EPERM:
        file.chmod(0o444)
    assert tune(tree)["interrupt_affinity"].state is State.UNSUPPORTED
    undo(tree.host())
    assert set(tree.affinities("ens5")) == {"0-7"}


def test_configured_selection(tree):
    two_sockets(tree)
    section = {"nics": ["bond0.7"], "disks": ["/dev/mapper/vg-data"], "cores": "12-13"}
    configured = host(Settings.model_validate({"tuner": section}))
    assert run(tuners(), replace(configured, root=tree.root), Action.APPLY).ok
    assert set(tree.affinities("eth1-")) == set(tree.affinities("mpt3sas")) == {"12", "13"}
    assert set(tree.affinities("mgmt0")) == {"0-15"}


def test_a_missing_card_fails_only_the_network_tuners(tree):
    virtio(tree)
    report = run(tuners(), tree.host(nics=("eth9",)), Action.APPLY)
    failed = {finding.tuner for finding in report.findings if not finding.is_tuned}
    assert failed == {"packet_steering", "interrupt_affinity"}


def test_nvme_multipath(tree):
    subsystem = "sys/devices/virtual/nvme-subsystem/nvme-subsys0"
    controller = tree.pci({"nvme1q1": 0}) + "/nvme/nvme1"
    head = tree.disk(f"{subsystem}/nvme0n1", top=True)
    path = tree.disk(f"{controller}/nvme0c1n1", scheduler="[kyber] none", fua=1)
    tree.link(f"{subsystem}/nvme1", controller)
    tune(tree)
    assert tree.get(f"{head}/queue/read_ahead_kb") == "128"
    assert tree.get(f"{head}/queue/write_cache") == "write back"
    assert tree.get(f"{path}/queue/scheduler") == "none"


@pytest.mark.parametrize("option", ["discard", "discard=async", "nodiscard"])
def test_discard_is_read_from_the_visible_mount(tree, option):
    tree.disk("sys/devices/sda", top=True, discard_max_bytes=4096)
    tree.put(
        "proc/self/mountinfo",
        f"31 2 0:9 / /srv rw - autofs auto rw\n32 31 9:9 / /srv rw - ext4 /dev/sda rw,{option}",
    )
    assert (tune(tree)["disk_write_cache"].state is State.TUNED) is (option != "nodiscard")


def test_xen_clock_is_replaced(tree):
    directory = "sys/devices/system/clocksource/clocksource0"
    tree.put(f"{directory}/available_clocksource", "xen tsc hpet")
    tree.put(f"{directory}/current_clocksource", "xen")
    tune(tree)
    assert tree.get(f"{directory}/current_clocksource") == "tsc"


@pytest.mark.parametrize(("error_us", "state"), [(500, "tuned"), (16_000_000, "unsupported")])
def test_time_daemon_must_have_synchronized(tree, monkeypatch, error_us, state):
    """A directory cannot model adjtimex, which infra/test_real_kernel.py calls."""
    tree.put("proc/7/comm", "chronyd")
    monkeypatch.setattr(clock, "max_error_us", lambda _: error_us)
    assert tune(tree)["time_sync"].state == state


@pytest.mark.parametrize(
    ("line", "tuner"),
    [
        ("readahead=>4096", "disk_reads"),
        ("/sys/block/nvme*/queue/read_ahead_kb=4096", "disk_reads"),
        ("governor=powersave", "cpu_governor"),
        ("dirty_background_bytes = 10%", "dirty_pages"),
        ("vm.dirty_background_bytes=1", "dirty_pages"),
        ("vm/swappiness=10", "swappiness"),
    ],
)
def test_each_conflict_with_tuned_is_reported_once(tree, line, tuner):
    nitro(tree)
    tree.put(f"{CPUS}/cpu0/cpufreq/scaling_governor", "powersave")
    tree.put("run/tuned/tuned.pid", 7)
    tree.put("proc/7/comm", "tuned")
    tree.put("etc/tuned/active_profile", "site")
    tree.put("etc/tuned/site/tuned.conf", "include=site")
    tree.put("usr/lib/tuned/site/tuned.conf", "include=${f:virt_check:guest:server}")
    tree.put("usr/lib/tuned/guest/tuned.conf", line)
    [conflict] = run(tuners(), tree.host(), Action.CHECK).conflicts
    assert f"may undo {tuner};" in conflict
