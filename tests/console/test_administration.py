"""The forms that change topics, groups, subjects and transactions."""

import json
from urllib.parse import quote

import httpx
import pytest
from confluent_kafka import KafkaException, Producer
from playwright.sync_api import expect

from support.nodes.devcluster import headrace


@pytest.fixture
def cli(bootstrap):
    return lambda *words: json.loads(headrace(*words, "-b", bootstrap, "--format", "json"))


def write(producer, topic, count):
    for _ in range(count):
        producer.produce(topic, b"x", partition=0)
    assert producer.flush(60) == 0


def submit(page, button, shows):
    page.get_by_role("button", name=button).click()
    expect(page.locator("main")).to_contain_text(shows)


def test_partitions_are_added_but_not_removed(page, make_topic, cli):
    topic = make_topic(partitions=2)
    page.goto(f"/topics/{topic}/partitions")
    page.get_by_role("link", name="Add partitions").click()
    page.get_by_label("Total partitions").fill("1")
    submit(page, "Add partitions", "has 2")
    expect(page.locator(".notice.bad")).to_be_visible()
    page.get_by_label("Total partitions").fill("3")
    submit(page, "Add partitions", "now has 3 partitions")
    assert len(cli("topic", "describe", topic)["partitions"]) == 3


def test_only_previewed_records_are_deleted(page, make_topic, bootstrap, cli, violations):
    topic, producer = make_topic(), Producer({"bootstrap.servers": bootstrap})
    write(producer, topic, 5)
    page.goto(f"/topics?q={topic}")
    expect(page.locator("main")).to_contain_text("5 records", timeout=90_000)
    page.goto(f"/topics/{topic}/partitions")
    page.get_by_role("link", name="Delete records").click()
    page.get_by_label("Records to delete").select_option("end")
    submit(page, "Preview deletion", "5 records will be deleted")
    assert not violations()
    write(producer, topic, 2)
    page.get_by_label("Type the topic name").fill(topic)
    submit(page, "Delete records", "Records 2")
    assert cli("topic", "describe", topic)["partitions"][0]["start_offset"] == 5


@pytest.mark.parametrize("options", [[], ["--share"]], ids=["consumer", "share"])
def test_group_is_reset_configured_and_deleted(
    page, make_topic, bootstrap, cli, unique, *, options
):
    kept, dropped, group = make_topic(), make_topic(), unique("group") + "/a b"
    write(Producer({"bootstrap.servers": bootstrap}), kept, 3)
    cli("group", "seek", group, "-t", kept, "-t", dropped, "--to", "end", *options)
    url = f"/groups/{quote(group, safe='')}"
    page.goto(f"{url}/reset")
    submit(page, "Preview reset", "3 records will be consumed again")
    submit(page, "Reset offsets", "Total lag 3")
    page.get_by_role("link", name="Configuration", exact=True).click()
    page.get_by_role("link", name="Edit consumer.session.timeout.ms").click()
    page.get_by_label("New value").fill("50s")
    submit(page, "Save", "to 50000")
    page.goto(url)
    page.get_by_role("link", name="Delete…").click()
    page.get_by_label("Topic", exact=True).select_option(dropped)
    submit(page, "Delete offsets", "Deleted 1 offset")
    assert [p["topic"] for p in cli("group", "describe", group)["partitions"]] == [kept]
    page.goto(f"{url}/delete")
    page.get_by_label("Type the group name").fill("other")
    submit(page, "Delete group", "nothing was deleted")
    page.get_by_label("Type the group name").fill(group)
    submit(page, "Delete group", f"Group {group} deleted")
    assert group not in {entry["group"] for entry in cli("group", "list", "--all")["groups"]}


def test_only_the_displayed_transaction_is_aborted(page, make_topic, bootstrap, unique, violations):
    topic, name = make_topic(), unique("payments") + "/1"
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "transactional.id": name,
            "transaction.timeout.ms": 600_000,
        }
    )
    producer.init_transactions(60)
    producer.begin_transaction()
    write(producer, topic, 1)
    page.goto("/transactions")
    page.get_by_role("link", name=f"Abort {name}").click()
    expect(page.locator("h1")).to_have_text("Abort transaction")
    assert not violations()
    producer.commit_transaction(60)
    producer.begin_transaction()
    write(producer, topic, 1)
    submit(page, "Abort transaction", "nothing was aborted")
    submit(page, "Abort transaction", "Aborted the transaction")
    with pytest.raises(KafkaException, match="FENCED"):
        producer.commit_transaction(60)


def test_subject_is_created_and_gets_a_compatibility_level(page, dev_cluster, unique):
    subject = unique("orders")
    config = f"{dev_cluster.info['nodes'][0]['registry']}/config/{subject}"
    page.goto("/schemas")
    page.get_by_role("link", name="Create subject").click()
    page.get_by_label("Name", exact=True).fill(subject)
    page.get_by_label("Schema", exact=True).fill('"integer"')
    submit(page, "Create subject", "Invalid schema")
    expect(page.get_by_label("Schema", exact=True)).to_have_value('"integer"')
    page.get_by_label("Schema", exact=True).fill('"int"')
    submit(page, "Create subject", "created with schema ID")
    page.get_by_label("Compatibility level").select_option("FULL")
    submit(page, "Save level", "set to FULL")
    assert httpx.get(config).json() == {"compatibilityLevel": "FULL"}
    page.get_by_label("Compatibility level").select_option("")
    submit(page, "Save level", "set to the default")
    assert httpx.get(config).status_code == 404


@pytest.mark.parametrize(
    ("form", "message"),
    [
        ({"key": "retention.ms", "value": "0"}, "enter unlimited"),
        ({"key": "retention.bytes", "value": "0"}, "enter unlimited"),
        ({"key": "retention.ms", "value": "6m"}, "6min"),
        ({"key": "segment.ms", "value": "7"}, "add a unit"),
        ({"key": "retention.ms", "default": "1"}, "(7 d) would delete records"),
        ({"key": "cleanup.policy", "default": "1"}, "(delete) would delete records"),
    ],
)
def test_setting_does_not_delete_by_surprise(dev_cluster, make_topic, form, message):
    topic = make_topic(**{"retention.ms": "-1", "cleanup.policy": "compact"})
    console = dev_cluster.node(0)["console"]
    url = f"{console}/topics/{topic}/settings"
    response = httpx.post(url, data=form, headers={"origin": console}, timeout=60)
    assert response.is_client_error
    assert message in response.text
