"""Reports on sources that are impractical to set up: other vendors and 5,000 topics."""

from __future__ import annotations

import asyncio
import json
from dataclasses import asdict

import pytest

from headrace.cli.migrate.page import COLUMNS, PAGE_LINES, render
from headrace.cli.migrate.reference import reference_node
from headrace.cli.migrate.report import build_report
from headrace.cli.output import UNSAFE
from headrace.cluster.acls import Acl
from headrace.source.inventory import Config, Group, Inventory, Member, Quota, Section, Topic

from support.nodes.migratecheck import by_code

pytestmark = pytest.mark.node

HOSTILE = "\x1b]0;x\x07\n\u202e" + "x" * 300


def build(inventory: Inventory):
    async def run():
        async with reference_node() as reference:
            return await build_report(inventory, reference, [1000])

    return asyncio.run(run())


def overrides(values: dict[str, str]) -> dict[str, Config]:
    return {key: Config(value, True) for key, value in values.items()}


SUPPORTED = {"cleanup.policy": "compact", "message.timestamp.difference.max.ms": "1000"}


def test_unsupported_features_are_found():
    inventory = Inventory("a:1", "id", [1, 2], {1: range(13)})
    inventory.topics = {
        "plain": Topic({0: 1}, 3, overrides(SUPPORTED), 5000, 15_000),
        "tiered": Topic({0: 1}, 3, {"confluent.tier.enable": Config("true", False)}),
        "old": Topic({0: 1}, 3, overrides({"message.format.version": "0.10.2-IV0"})),
        "small": Topic({0: 1}, 3, overrides({"segment.bytes": "1000"})),
        "large": Topic({0: 1}, 3, overrides({"max.message.bytes": "110000000"})),
        "_schemas": Topic({0: 1}, 3, {"unclean.leader.election.enable": Config("true", False)}),
    }
    broker = {
        "listeners": "OLD://:1,BOTH://:2,PLAINTEXT://:3",
        "listener.security.protocol.map": "OLD:SASL_SSL,BOTH:SASL_SSL",
        "sasl.enabled.mechanisms": "AWS_MSK_IAM",
        "listener.name.both.sasl.enabled.mechanisms": "PLAIN,AWS_MSK_IAM",
        "create.topic.policy.class.name": "com.example.Policy",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "transaction.two.phase.commit.enable": "true",
        "log.retention.hours": "-1",
        "log.message.timestamp.difference.max.ms": str(2**63 - 1),
    }
    # The first is valid only together with the second.
    session_timeouts = {f"group.consumer.{key}session.timeout.ms": "90000" for key in ("", "max.")}
    inventory.broker_configs = {
        1: overrides(broker) | {"log.retention.ms": Config(None, False)},
        2: overrides(session_timeouts),
    }
    inventory.groups = {
        "workers": Group("classic", "connect"),
        "queue": Group("share", "share", configs=overrides({"vendor.key": "1"})),
    }
    inventory.acls = [
        Acl(2, "plain", 3, "User:ann", "*", 3, 3),
        Acl(99, "vendor", 3, "User:ann", "*", 3, 3),
    ]
    inventory.quotas = [
        Quota({"user": None}, {"producer_byte_rate": 1000.0}),
        Quota({"client-id-prefix": "a"}, {"producer_byte_rate": 1000.0}),
    ]
    report = asdict(build(inventory))
    assert by_code(report["blockers"]) == {
        "sasl_mechanism": [],
        "topic_config_rejected": ["large", "old", "small"],
        "group_config_rejected": ["queue"],
        "acl_rejected": ["vendor"],
        "quota_rejected": ["client-id-prefix"],
    }
    assert by_code(report["warnings"]) == {
        "tiered_storage": ["tiered"],
        "legacy_message_format": ["old"],
        "sasl_mechanism": [],
        "broker_plugins": ["create.topic.policy.class.name"],
        "two_phase_commit": [],
        "default_rejected": [],
        "old_protocol_versions": [],
        "kafka_connect": ["workers"],
        "schema_registry": [],
        "authorization": [],
    }
    assert {default["key"]: default["source"] for default in report["defaults"]} == {
        "unclean.leader.election.enable": ["true"],
        "log.retention.ms": ["-1"],
        "log.message.timestamp.after.max.ms": [str(2**63 - 1)],
        **{key: ["90000"] for key in session_timeouts},
    }
    (rejected,) = (w for w in report["warnings"] if w["code"] == "default_rejected")
    assert "unclean" in rejected["message"]
    groups = {"classic": 1}
    assert report["compatible"] == {"topics": 3, "groups_by_type": groups, "acls": 1, "quotas": 1}
    assert report["data"]["is_lower_bound"]


def test_tiered_topic_is_not_blocked_by_the_lack_of_a_bucket():
    inventory = Inventory("a:1", "id", [1], {})
    inventory.topics = {"tiered": Topic({0: 1}, 3, overrides({"remote.storage.enable": "true"}))}
    report = asdict(build(inventory))
    assert not report["blockers"]
    assert by_code(report["warnings"]) == {"tiered_storage": ["tiered"]}


def test_5000_topics_with_hostile_names_fit_on_one_page():
    inventory = Inventory("a:1", HOSTILE, [1], {})
    for number in range(5000):
        name = f"{HOSTILE}{number}"
        configs = overrides({f"{HOSTILE}{number % 50}": HOSTILE, "flush.ms": str(number)})
        configs["compression.type"] = Config(HOSTILE, False)
        inventory.topics[name] = Topic({0: 1}, 2, configs, number, 2 * number)
        inventory.groups[name] = Group(name, "", [Member(name, name)])
        inventory.add_gap(Section.TOPIC_CONFIGS, f"reason {number % 30}", name)
    inventory.acls = [Acl(2, HOSTILE, 3, HOSTILE, HOSTILE, 3, 3)]
    report = build(inventory)
    page = render(report)
    assert len(page.splitlines()) <= PAGE_LINES
    assert max(map(len, page.splitlines())) <= COLUMNS
    assert "more; list them with --all" in page
    everything = render(report, show_all=True)
    assert everything.count("Headrace rejects an override") == 50
    assert not UNSAFE.search(page + everything)
    assert len(json.loads(json.dumps(asdict(report)))["data"]["bytes_by_topic"]) == 5000
