"""kcat: metadata, produce, consume and offset queries."""

from __future__ import annotations

import json
import subprocess

import pytest

from support.clients.records import eventually

RUN_SECONDS = 60
pytestmark = pytest.mark.integration


@pytest.fixture
def kcat(bootstrap):
    """Return a function that runs kcat and returns its stdout."""

    def run(*args: str, stdin: str = "") -> str:
        completed = subprocess.run(
            ["kcat", "-b", bootstrap, *args],
            input=stdin,
            check=False,
            capture_output=True,
            text=True,
            timeout=RUN_SECONDS,
        )
        assert completed.returncode == 0, completed.stderr
        return completed.stdout

    return run


def test_the_cluster_is_listed(kcat, make_topic, bootstrap):
    topic = make_topic(partitions=2)
    metadata = json.loads(kcat("-L", "-J"))
    assert sorted(broker["name"] for broker in metadata["brokers"]) == sorted(bootstrap.split(","))
    assert metadata["controllerid"] in {broker["id"] for broker in metadata["brokers"]}

    def partitions():
        (description,) = json.loads(kcat("-L", "-J", "-t", topic))["topics"]
        return description["partitions"]

    assert [(p["partition"], len(p["replicas"])) for p in partitions()] == [(0, 3), (1, 3)]
    eventually(lambda: all(len(p["isrs"]) == 3 for p in partitions()), "all are in sync")


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4"])
def test_records_round_trip(kcat, make_topic, codec):
    topic = make_topic()
    lines = [f"key-{number}:value-{number}" for number in range(100)]
    produce_args = ("-P", "-t", topic, "-K:", "-z", codec, "-H", "from=kcat")
    kcat(*produce_args, stdin="".join(f"{line}\n" for line in lines))
    consume_args = ("-C", "-t", topic, "-e", "-q", "-o", "beginning")
    assert kcat(*consume_args, "-K:").splitlines() == lines
    formatted = kcat(*consume_args, "-c1", "-f", "%p %o %k %s %h\n")
    assert formatted == "0 0 key-0 value-0 from=kcat\n"
    # A negative offset reads the tail of the topic.
    assert kcat("-C", "-t", topic, "-e", "-q", "-o", "-10", "-K:").splitlines() == lines[-10:]


def test_offsets_are_found_by_time(kcat, make_topic):
    topic = make_topic()
    kcat("-P", "-t", topic, stdin="one\ntwo\n")
    first = int(kcat("-C", "-t", topic, "-e", "-q", "-c1", "-f", "%T"))
    assert kcat("-Q", "-t", f"{topic}:0:{first}").strip() == f"{topic} [0] offset 0"
    # No record has such a late timestamp.
    assert kcat("-Q", "-t", f"{topic}:0:{first + 86_400_000}").strip() == f"{topic} [0] offset -1"


def test_group_resumes_from_its_committed_offset(kcat, make_topic, unique):
    topic, group = make_topic(), unique("group")
    member = ("-G", group, "-X", "auto.offset.reset=earliest", "-q", "-e", topic)
    kcat("-P", "-t", topic, stdin="one\ntwo\n")
    assert kcat(*member).split() == ["one", "two"]
    kcat("-P", "-t", topic, stdin="three\n")
    assert kcat(*member).split() == ["three"]
