"""The benchmark's reading of a real node's metrics."""

import stalls

from support.clients.records import produce


def test_journal_rounds_are_counted(dev_cluster, make_topic):
    topic = make_topic()
    urls = [f"http://{node['admin']}/metrics" for node in dev_cluster.info["nodes"]]
    with stalls.counted(urls) as counts:
        produce(dev_cluster.bootstrap, topic, [b"v"], acks="all")
    assert counts["journal rounds"] >= 2


def test_stalls_and_slow_rounds_are_named():
    exposition = """\
# TYPE headrace_shard_stall_seconds histogram
headrace_shard_stall_seconds_sum{activity="timers"} 0.05
headrace_shard_stall_seconds_count{activity="timers"} 2
headrace_shard_stall_seconds_bucket{le="+Inf",activity="timers"} 2
# TYPE headrace_journal_round_seconds histogram
headrace_journal_round_seconds_sum 1.5
headrace_journal_round_seconds_count 100
headrace_journal_round_seconds_bucket{le="0.0064"} 90
headrace_journal_round_seconds_bucket{le="0.0128"} 97
headrace_journal_round_seconds_bucket{le="+Inf"} 100
# EOF
"""
    assert stalls.totals(exposition) == {
        "timers stalls": 2,
        "timers stalled_ms": 50,
        "journal busy_ms": 1500,
        "journal rounds": 100,
        "journal slow_rounds": 3,
    }
