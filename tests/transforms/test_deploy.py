"""A transform's life in a cluster, from its deploy to its end."""

from __future__ import annotations

import json

import httpx
import pytest
from confluent_kafka import Producer
from guests import GUESTS
from records import eventually
from transforms import Commands, read_committed

UPPER = "def transform(record):\n    return record.replace(value=record.text().upper())\n"
POISON = """
import os
def transform(record):
    print("sees", record.text())
    if record.text() == "poison":
        raise ValueError("I do not like it")
    if record.text() == "death":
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


def test_a_life(transform, make_topic, write, bootstrap):
    source, target = make_topic(partitions=3), make_topic(partitions=3)
    write(source, "before", partition=2)
    said = transform.deploy("life", UPPER, "-i", source, "-o", target)
    assert "life: revision 1 runs on 3 partitions" in said
    assert "is deployed" in transform("deploy", "life.py", "-i", source, "-o", target, status=3)
    write(source, "a", "b", partition=2)
    write(source, "c", partition=0)
    eventually(lambda: results(bootstrap, target, 2) == [b"A", b"B"], "results come")
    eventually(lambda: results(bootstrap, target, 0) == [b"C"], "in the same partition")

    transform("pause", "life")
    write(source, "d", partition=2)
    assert {one["state"] for one in transform.partitions("life")} == {"paused"}
    transform("resume", "life")
    eventually(lambda: results(bootstrap, target, 2) == [b"A", b"B", b"D"], "it goes on")

    transform("delete", "life", "--yes")
    assert "there is no transform 'life'" in transform("list", "life", status=3)
    write(source, "e", partition=2)
    transform.deploy("life", UPPER, "-i", source, "-o", target, "--from-offset", "+0")
    everything = [b"A", b"B", b"D", b"BEFORE", b"A", b"B", b"D", b"E"]
    eventually(lambda: results(bootstrap, target, 2) == everything, "a new one begins anew")
    transform("delete", "life", "--yes")


@pytest.mark.parametrize("poison", ["poison", "death"])
def test_a_bad_record_stops_its_partition_only(transform, make_topic, write, bootstrap, poison):
    name = f"picky-{poison}"
    source, target = make_topic(partitions=2), make_topic(partitions=2)
    transform.deploy(name, POISON, "-i", source, "-o", target)
    write(source, "a", poison, "b", partition=0)
    write(source, "c", "d", partition=1)
    eventually(lambda: results(bootstrap, target, 1) == [b"c", b"d"], "the other one goes on")

    def stopped():
        return next((one for one in transform.partitions(name) if one["state"] == "stopped"), None)

    found = eventually(stopped, "it stops")
    assert (found["partition"], found["offset"], found["lag"]) == (0, 1, 2)
    why = (
        "ValueError: I do not like it" if poison == "poison" else "its worker was ended by signal 6"
    )
    assert why in found["error"]
    assert results(bootstrap, target, 0) == [b"a"]
    # trying again changes nothing
    transform("resume", name)
    eventually(stopped, "it stops again")
    assert "passed over: partition 0 at 1" in transform("resume", name, "--skip")
    eventually(lambda: results(bootstrap, target, 0) == [b"a", b"b"], "it goes on behind it")
    log = eventually(lambda: transform("logs", name), "the log is written")
    eventually(lambda: "sees b" in transform("logs", name), "the log is complete")
    assert f"0:1  sees {poison}" in log
    transform("delete", name, "--yes")


def test_dead_letters(transform, make_topic, write, bootstrap):
    source, target, dead = make_topic(), make_topic(), make_topic()
    (transform.folder / "transform.yaml").write_text(
        f"Name: letters\r\ninput_topic: {source}\r\noutput-topics: {target}\r\n"
        f"on-error: dead-letter\r\ndead-letter-topic: {dead}\r\n"
    )
    (transform.folder / "transform.py").write_text(POISON)
    transform("deploy")
    write(source, "a", "poison", "death", "b")
    eventually(lambda: results(bootstrap, target) == [b"a", b"b"], "others pass")
    assert results(bootstrap, dead) == [b"poison", b"death"]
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
    refused = transform("upgrade", "renewed.py", status=3)
    assert "No module named 'nothing_of_the_kind'" in refused
    send(500)
    said = transform.deploy("renewed", code.format(2), verb="upgrade")
    assert "revision 2" in said
    send(500)
    transform("upgrade", "--name", "renewed", "--to", "1")
    send(500)

    def all_there():
        found = read_committed(bootstrap, target)
        return found if all(len(values) == sent for values in found.values()) else None

    for values in eventually(all_there, "every record has its result").values():
        pairs = [value.decode().split(":") for value in values]
        assert [int(number) for number, _ in pairs] == list(range(sent))
        revisions = "".join(revision for _, revision in pairs)
        assert revisions.strip("1").strip("2") == "", "revisions take turns"
        assert "2" in revisions
        assert revisions.endswith("1")
    transform("delete", "renewed", "--yes")


def test_what_cannot_run_is_refused_with_its_reason(transform, make_topic):
    a, b = make_topic(), make_topic()
    (transform.folder / "code.py").write_text(UPPER)
    for options, why in [
        (
            ["-i", a, "-o", "nowhere"],
            "there is no topic nowhere; to make it: headrace topic create",
        ),
        (["-i", a, "-o", a], f"its results would come back to it: {a} → {a}"),
        (["-i", a, "-o", b, "--from-offset", "last"], "write +N or -N"),
        (["-i", a, "-o", b, "--name", "a b"], "name: String should match pattern"),
    ]:
        assert why in transform("deploy", "code.py", *options, status=3)
    transform.deploy("one-way", UPPER, "-i", a, "-o", b)
    assert f"{b} → {a} → {b}" in transform("deploy", "code.py", "-i", b, "-o", a, status=3)
    transform("delete", "one-way", "--yes")
    assert "there is no transform 'gone'" in transform("resume", "gone", status=3)


def test_redpandas_tools_find_their_routes(dev_cluster, make_topic, write, bootstrap):
    source, target = make_topic(), make_topic()
    base = f"http://{dev_cluster.info['nodes'][1]['admin']}/v1/transform"

    def ask(method, path="", body=b""):
        answer = httpx.request(method, f"{base}{path}", content=body, timeout=60)
        assert answer.is_success, answer.text
        return answer.json() if answer.content else None

    about = {
        "name": "as-rpk",
        "input_topic": source,
        "output_topics": [target],
        "environment": [{"key": "A", "value": "ü"}],
    }
    code = (GUESTS / "identity.wasm").read_bytes()
    ask("POST", "/deploy", json.dumps(about, ensure_ascii=False).encode() + code)

    def status():
        (found,) = [one for one in ask("GET") if one["name"] == "as-rpk"]
        assert found["environment"] == about["environment"]
        return {one["status"] for one in found["status"]}

    eventually(lambda: status() == {"running"}, "it runs")
    write(source, "same")
    eventually(lambda: results(bootstrap, target) == [b"same"], "the module runs")
    ask("PUT", "/as-rpk/meta", b'{"is_paused": true}')
    eventually(lambda: status() == {"inactive"}, "it is paused")
    ask("DELETE", "/as-rpk")
    assert not [one for one in ask("GET") if one["name"] == "as-rpk"]


def test_modules_look_up_schemas(transform, dev_cluster, make_topic, write, bootstrap):
    source, target = make_topic(), make_topic()
    registry = dev_cluster.info["nodes"][0]["registry"]
    for schema in ('"string"', '{"type": "record", "name": "R", "fields": []}'):
        body = {"schema": schema}
        url = f"{registry}/subjects/{source}/versions"
        httpx.post(url, json=body).raise_for_status()
        httpx.put(f"{registry}/config/{source}", json={"compatibility": "NONE"}).raise_for_status()
    more = ("-i", source, "-o", target)
    transform.deploy("curious", GUESTS / "schemas.wasm", *more)
    write(source, source, "no such subject")
    (found,) = eventually(lambda: results(bootstrap, target), "the schema is found")
    assert found.startswith(b"SchemaVersion(2) Avro ")
    assert json.loads(found.split(b"Avro ")[1])["name"] == "R"

    def stopped():
        (partition,) = transform.partitions("curious")
        return partition["state"] == "stopped" and partition

    assert eventually(stopped, "the other one fails")["offset"] == 1
    transform("delete", "curious", "--yes")


def post_module(cluster, module: str, **definition) -> httpx.Response:
    body = json.dumps(definition).encode() + (GUESTS / f"{module}.wasm").read_bytes()
    url = f"http://{cluster.node(0)['admin']}/v1/transform/deploy"
    return httpx.post(url, content=body, timeout=120)


@pytest.mark.parametrize("module", ["workload", "workload_go"])
def test_a_module_handles_turns_and_failures_inside_a_batch(
    dev_cluster, transform, make_topic, bootstrap, module
):
    source, target, dead = make_topic(), make_topic(), make_topic()
    good = [b"%03d" % number * 1_000 for number in range(100)]
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 1_000})
    for value in [b"skipped", b"bad", *good[:50], b"panic", b"bad", *good[50:], b"panic"]:
        producer.produce(source, value)
    assert producer.flush(60) == 0
    # The results exceed the 8 MiB of one turn.
    copies = 32
    response = post_module(
        dev_cluster,
        module,
        name=module,
        input_topic=source,
        output_topics=[target],
        on_error="dead-letter",
        dead_letter_topic=dead,
        from_offset="+1",
        environment=[{"key": "COPIES", "value": str(copies)}],
    )
    assert response.status_code == 200, response.text
    eventually(lambda: results(bootstrap, dead) == [b"bad", b"panic"] * 2, "four records fail")
    expected = [value for value in good for _ in range(copies)]
    eventually(lambda: results(bootstrap, target) == expected, "all other records are transformed")
    transform("delete", module, "--yes")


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
