"""The arithmetic of a load's rates and CPU time."""

import pytest

from cost import Cost, CpuTimes

CPU = CpuTimes(machine=20, brokers=9, brokers_jit=1, clients=5, clients_jit=0.25, unrelated=2)
COST = Cost({"bytes": 2e9, "seconds": 2}, sync_seconds=3, cpu=CPU)


def test_only_the_synced_rate_includes_the_final_sync():
    assert COST.produce_rates() == {"mb_s": 1000, "synced mb_s": 400}


def test_the_machine_figure_includes_kernel_work_but_no_client_or_compiler():
    # Of the machine's 20 seconds, 4 belong to no process that the benchmark knows.
    assert COST.cpu_per_gb() == {
        "machine cpu_s_per_gb": (8 + 4) / 2,
        "broker cpu_s_per_gb": 8 / 2,
        "client cpu_s_per_gb": 5 / 2,
    }


def test_a_cold_client_is_not_hidden_by_a_warm_broker():
    assert CPU.jit_percent() == pytest.approx(100 / 9)
    assert CpuTimes(brokers=100, clients=2, clients_jit=1).jit_percent() == 50
    assert CpuTimes().jit_percent() == 0


def test_times_add_and_subtract_by_field():
    assert (CPU + CPU).unrelated == 4
    assert CPU + CPU - CPU == CPU
