"""The lifecycle of a transform in a cluster."""

from __future__ import annotations

import json

import httpx
import pytest
from confluent_kafka import Producer

from support.clients.records import eventually
from support.inputs.guests import GUESTS
from support.nodes.transforms import Commands, read_committed

UPPER = "def transform(record):\n    return record.replace(value=record.text().upper())\n"
POISON = """
import os
def transform(record):
    print("sees", record.text())
    if record.text() == "poison":
        raise ValueError("bad record")
    if record.text() == "crash":
        os.abort()
    return record
"""


@pytest.fixture
def transform(dev_cluster, tmp_path):
    return Commands(dev_cluster, tmp_path)


@pytest.fixture
def write(bootstrap):
    producer = Producer({"bootstrap.servers": bootstrap})

    def write(topic, *values, partition=0):
        for value in values:
            producer.produce(topic, value, key="k", partition=partition)
        assert producer.flush(60) == 0

    return write


def results(bootstrap, topic, partition=0):
    return read_committed(bootstrap, topic)[partition]


def test_deploy_pause_resume_delete(transform, make_topic, write, bootstrap):
    source, target = make_topic(partitions=3), make_topic(partitions=3)
    write(source, "before", partition=2)
    stdout = transform.deploy("life", UPPER, "-i", source, "-o", target)
    assert "life: revision 1 is running on 3 partitions" in stdout
    assert "is already deployed" in transform(
        "deploy", "life.py", "-i", source, "-o", target, status=3
    )
    write(source, "a", "b", partition=2)
    write(source, "c", partition=0)
    eventually(lambda: results(bootstrap, target, 2) == [b"A", b"B"], "the output is written")
    eventually(lambda: results(bootstrap, target, 0) == [b"C"], "the partition is preserved")

    transform("pause", "life")
    write(source, "d", partition=2)
    assert {partition["state"] for partition in transform.partitions("life")} == {"paused"}
    transform("resume", "life")
    eventually(lambda: results(bootstrap, target, 2) == [b"A", b"B", b"D"], "processing resumes")

    transform("delete", "life", "--yes")
    assert "transform 'life' not found" in transform("list", "life", status=3)
    write(source, "e", partition=2)
    transform.deploy("life", UPPER, "-i", source, "-o", target, "--from-offset", "+0")
    expected = [b"A", b"B", b"D", b"BEFORE", b"A", b"B", b"D", b"E"]
    eventually(lambda: results(bootstrap, target, 2) == expected, "the input is reprocessed")
    transform("delete", "life", "--yes")


@pytest.mark.parametrize("poison", ["poison", "crash"])
def test_a_bad_record_stops_its_partition_only(transform, make_topic, write, bootstrap, poison):
    name = f"picky-{poison}"
    source, target = make_topic(partitions=2), make_topic(partitions=2)
    transform.deploy(name, POISON, "-i", source, "-o", target)
    write(source, "a", poison, "b", partition=0)
    write(source, "c", "d", partition=1)
    eventually(lambda: results(bootstrap, target, 1) == [b"c", b"d"], "partition 1 continues")

    def stopped():
        return next(
            (
                partition
                for partition in transform.partitions(name)
                if partition["state"] == "stopped"
            ),
            None,
        )

    status = eventually(stopped, "partition 0 stops")
    assert (status["partition"], status["offset"], status["lag"]) == (0, 1, 2)
    message = (
        "ValueError: bad record" if poison == "poison" else "the worker was killed by signal 6"
    )
    assert message in status["error"]
    eventually(lambda: results(bootstrap, target, 0) == [b"a"], "earlier output is committed")
    # A retry fails on the same record.
    transform("resume", name)
    eventually(stopped, "partition 0 stops again")
    assert "skipped partition 0 offset 1" in transform("resume", name, "--skip")
    eventually(lambda: results(bootstrap, target, 0) == [b"a", b"b"], "the record is skipped")
    eventually(lambda: "sees b" in transform("logs", name), "the log is complete")
    assert f"0:1  sees {poison}" in transform("logs", name)
    transform("delete", name, "--yes")


def test_dead_letters(transform, make_topic, write, bootstrap):
    source, target, dead_letters = make_topic(), make_topic(), make_topic()
    (transform.folder / "transform.yaml").write_text(
        f"Name: letters\r\ninput_topic: {source}\r\noutput-topics: {target}\r\n"
        f"on-error: dead-letter\r\ndead-letter-topic: {dead_letters}\r\n"
    )
    (transform.folder / "transform.py").write_text(POISON)
    transform("deploy")
    write(source, "a", "poison", "crash", "b")
    eventually(lambda: results(bootstrap, target) == [b"a", b"b"], "valid records are processed")
    eventually(
        lambda: results(bootstrap, dead_letters) == [b"poison", b"crash"], "two records fail"
    )
    transform("delete", "letters", "--yes")


def test_an_upgrade_loses_and_repeats_nothing(transform, make_topic, bootstrap):
    source, target = make_topic(partitions=2), make_topic(partitions=2)
    code = "def transform(record):\n    return record.replace(value=record.text() + ':{}')\n"
    transform.deploy("renewed", code.format(1), "-i", source, "-o", target)
    producer = Producer({"bootstrap.servers": bootstrap})
    sent = 0

    def send(count):
        nonlocal sent
        for _ in range(count):
            for partition in range(2):
                producer.produce(source, str(sent), partition=partition)
            sent += 1
        assert producer.flush(60) == 0

    send(2_000)
    broken = "import nothing_of_the_kind\n"
    (transform.folder / "renewed.py").write_text(broken)
    (transform.folder / "transform.yaml").write_text(
        f"input-topic: {source}\noutput-topics: {target}"
    )
    stderr = transform("upgrade", "renewed.py", status=3)
    assert "No module named 'nothing_of_the_kind'" in stderr
    send(500)
    stdout = transform.deploy("renewed", code.format(2), verb="upgrade")
    assert "revision 2" in stdout
    send(500)

    def complete_output():
        output = read_committed(bootstrap, target)
        return output if all(len(values) == sent for values in output.values()) else None

    eventually(complete_output, "revision 2 has processed records")
    send(500)
    transform("upgrade", "--name", "renewed", "--to", "1")
    send(500)
    for values in eventually(complete_output, "every record has its result").values():
        pairs = [value.decode().split(":") for value in values]
        assert [int(number) for number, _ in pairs] == list(range(sent))
        revisions = "".join(revision for _, revision in pairs)
        assert revisions.strip("1").strip("2") == "", "revisions do not interleave"
        assert "2" in revisions
        assert revisions.endswith("1")
    transform("delete", "renewed", "--yes")


def test_invalid_deployment_is_rejected_with_a_reason(transform, make_topic):
    a, b = make_topic(), make_topic()
    (transform.folder / "code.py").write_text(UPPER)
    for options, message in [
        (
            ["-i", a, "-o", "nowhere"],
            "topic nowhere not found; create it with: headrace topic create",
        ),
        (["-i", a, "-o", a], f"would create a cycle: {a} → {a}"),
        (["-i", a, "-o", b, "--from-offset", "last"], "expected +N"),
        (["-i", a, "-o", b, "--name", "a b"], "name: String should match pattern"),
    ]:
        assert message in transform("deploy", "code.py", *options, status=3)
    transform.deploy("one-way", UPPER, "-i", a, "-o", b)
    assert f"{b} → {a} → {b}" in transform("deploy", "code.py", "-i", b, "-o", a, status=3)
    transform("delete", "one-way", "--yes")
    assert "transform 'gone' not found" in transform("resume", "gone", status=3)


@pytest.mark.integration
def test_redpanda_admin_routes(dev_cluster, make_topic, write, bootstrap):
    source, target = make_topic(), make_topic()
    base = f"http://{dev_cluster.info['nodes'][1]['admin']}/v1/transform"

    def request(method, path="", body=b""):
        response = httpx.request(method, f"{base}{path}", content=body, timeout=60)
        assert response.is_success, response.text
        return response.json() if response.content else None

    definition = {
        "name": "as-rpk",
        "input_topic": source,
        "output_topics": [target],
        "environment": [{"key": "A", "value": "ü"}],
    }
    code = (GUESTS / "identity.wasm").read_bytes()
    request("POST", "/deploy", json.dumps(definition, ensure_ascii=False).encode() + code)

    def status():
        (deployed,) = [entry for entry in request("GET") if entry["name"] == "as-rpk"]
        assert deployed["environment"] == definition["environment"]
        return {entry["status"] for entry in deployed["status"]}

    eventually(lambda: status() == {"running"}, "the transform runs")
    write(source, "same")
    eventually(lambda: results(bootstrap, target) == [b"same"], "the module runs")
    request("PUT", "/as-rpk/meta", b'{"is_paused": true}')
    eventually(lambda: status() == {"inactive"}, "the transform is paused")
    request("DELETE", "/as-rpk")
    assert not [entry for entry in request("GET") if entry["name"] == "as-rpk"]


@pytest.mark.integration
def test_modules_look_up_schemas(transform, dev_cluster, make_topic, write, bootstrap):
    source, target = make_topic(), make_topic()
    registry = dev_cluster.info["nodes"][0]["registry"]
    for schema in ('"string"', '{"type": "record", "name": "R", "fields": []}'):
        body = {"schema": schema}
        url = f"{registry}/subjects/{source}/versions"
        httpx.post(url, json=body, timeout=60).raise_for_status()
        httpx.put(
            f"{registry}/config/{source}", json={"compatibility": "NONE"}, timeout=60
        ).raise_for_status()
    options = ("-i", source, "-o", target)
    transform.deploy("curious", GUESTS / "schemas.wasm", *options)
    write(source, source, "no such subject")
    (value,) = eventually(lambda: results(bootstrap, target), "the schema is found")
    assert value.startswith(b"SchemaVersion(2) Avro ")
    assert json.loads(value.split(b"Avro ")[1])["name"] == "R"

    def stopped():
        (partition,) = transform.partitions("curious")
        return partition["state"] == "stopped" and partition

    assert eventually(stopped, "the second lookup fails")["offset"] == 1
    transform("delete", "curious", "--yes")


def post_module(cluster, module: str, **definition) -> httpx.Response:
    body = json.dumps(definition).encode() + (GUESTS / f"{module}.wasm").read_bytes()
    url = f"http://{cluster.node(0)['admin']}/v1/transform/deploy"
    return httpx.post(url, content=body, timeout=120)


@pytest.mark.parametrize("module", ["workload", "workload_go"])
@pytest.mark.integration
def test_module_handles_output_limits_and_failures_inside_a_batch(
    dev_cluster, transform, make_topic, bootstrap, module
):
    source, target, dead_letters = make_topic(), make_topic(), make_topic()
    good = [b"%03d" % number * 1_000 for number in range(100)]
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 1_000})
    for value in [b"skipped", b"bad", *good[:50], b"panic", b"bad", *good[50:], b"panic"]:
        producer.produce(source, value)
    assert producer.flush(60) == 0
    # The output exceeds the limit of 8 MiB per iteration.
    copies = 32
    response = post_module(
        dev_cluster,
        module,
        name=module,
        input_topic=source,
        output_topics=[target],
        on_error="dead-letter",
        dead_letter_topic=dead_letters,
        from_offset="+1",
        environment=[{"key": "COPIES", "value": str(copies)}],
    )
    assert response.status_code == 200, response.text
    eventually(
        lambda: results(bootstrap, dead_letters) == [b"bad", b"panic"] * 2, "four records fail"
    )
    expected = [value for value in good for _ in range(copies)]
    eventually(lambda: results(bootstrap, target) == expected, "all other records are transformed")
    transform("delete", module, "--yes")


@pytest.mark.integration
def test_internal_topics_are_rejected_as_outputs(dev_cluster, transform, make_topic):
    definition = {"name": "forger", "input_topic": make_topic(), "output_topics": [make_topic()]}
    # A first deployment creates the internal topics.
    assert post_module(dev_cluster, "identity", **definition).status_code == 200
    for topic in ("_headrace_transforms", "__consumer_offsets"):
        for change in (
            {"output_topics": [*definition["output_topics"], topic]},
            {"on_error": "dead-letter", "dead_letter_topic": topic},
        ):
            response = post_module(dev_cluster, "identity", **definition | change)
            assert response.status_code == 400
            assert f"cannot write to the internal topic '{topic}'" in response.text
    transform("delete", "forger", "--yes")
