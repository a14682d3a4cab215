"""A failover that loses records, their recovery, and the return to the original roles."""

from __future__ import annotations

import base64
import json
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

import pytest
from confluent_kafka import KafkaError, Producer

from support.clients.records import RECENT_MS, eventually
from support.nodes.logins import create_user
from support.nodes.securedlinks import (
    LINK_ACLS,
    SETTLE_SECONDS,
    Site,
    listed_offsets,
    read_as_group,
    running_site,
    write_properties,
)

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]

TOPIC, GROUP = "orders", "billing"
# Record counts by partition. The promoted cluster's logs become shorter than the old primary's,
# equally long, and longer. The last partition does not diverge.
MIRRORED = (40, 50, 60, 70)
LOST = (350, 100, 50, 0)
AFTER_FAILOVER = (20, 100, 80, 10)
FEW = (5, 5, 5, 5)


class Record(NamedTuple):
    value: bytes | None
    key: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]

    @classmethod
    def numbered(cls, number: int) -> Record:
        """Return a unique binary record. Some have a null or empty key or value."""
        value = {0: None, 1: b""}.get(number % 50, b"\xff\n%d" % number)
        key = {2: None, 3: b""}.get(number % 10, b"\x00key-%d" % number)
        return cls(value, key, (("number", b"%d" % number), ("tag", None), ("tag", b"\xfe")))


def encoded(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def by_partition(entries: list[dict], field: str) -> tuple:
    assert {entry["topic"] for entry in entries} == {TOPIC}
    return tuple(entry[field] for entry in sorted(entries, key=lambda entry: entry["partition"]))


def source_options(site: Site) -> tuple:
    file = write_properties(site.folder / "link.properties", site.login("link").security)
    return "--from", site.bootstrap, "--client-config", file


def logs(site: Site) -> dict:
    return site.login("app").records(TOPIC)


def offsets(site: Site) -> dict[int, int]:
    return listed_offsets(site.login("app"), GROUP)


class Drill:
    """The steps of docs/operate/disaster-recovery.md. The sites keep their original names."""

    def __init__(self, primary: Site, standby: Site, file: Path) -> None:
        self.primary, self.standby, self.file = primary, standby, file
        self.sent: list[Record] = []
        self.unread: Counter[bytes | None] = Counter()
        self.lost: dict = {}

    def send(self, site: Site, counts: tuple[int, ...]) -> None:
        producer = Producer(site.login("app").config | {"enable.idempotence": True})
        errors = []
        for partition in Counter(dict(enumerate(counts))).elements():
            record = Record.numbered(len(self.sent))
            self.sent.append(record)
            self.unread[record.value] += 1
            producer.produce(
                TOPIC,
                record.value,
                record.key,
                partition,
                headers=list(record.headers),
                on_delivery=lambda error, _: errors.append(error),
            )
        producer.flush(SETTLE_SECONDS)
        assert errors == [None] * sum(counts)

    def consume(self, site: Site, leave: int = 0) -> None:
        """Consume all but `leave` of the unread records, and assert that none is repeated."""
        count = self.unread.total() - leave
        values = Counter(read_as_group(site.login("app"), GROUP, TOPIC, count))
        assert not values - self.unread
        self.unread -= values

    def wait_until_following(self, follower: Site, link: str, source: Site) -> None:
        """Wait until `follower` is a read-only copy of `source`."""
        records, committed = logs(source), offsets(source)

        def has_caught_up() -> bool:
            status = follower.link("status", link)
            ends = [p["end"] for topic in status["topics"] for p in topic["partitions"]]
            return status["health"] == "healthy" and sum(ends) == len(records)

        eventually(has_caught_up, f"link {link} has caught up", SETTLE_SECONDS, 1)
        assert follower.states(link) == {TOPIC: "mirroring"}
        eventually(lambda: logs(follower) == records, "the logs are equal")
        eventually(lambda: offsets(follower) == committed, "the committed offsets are equal")
        assert follower.login("app").attempt(TOPIC)[0].code() == KafkaError.POLICY_VIOLATION

    def set_up_standby(self) -> None:
        for site in (self.primary, self.standby):
            create_user(site, "link", *LINK_ACLS)
        acls = (f"read topic:{TOPIC}", f"write topic:{TOPIC}", "read group:*")
        create_user(self.primary, "app", *acls)
        # The user's ACLs must arrive through the link.
        create_user(self.standby, "app")
        topic = (TOPIC, "--partitions", len(MIRRORED))
        self.primary.run("topic", "create", *topic, "--brokers", self.primary.bootstrap)
        self.standby.link("create", "primary", "--standby", *source_options(self.primary))
        self.send(self.primary, MIRRORED)
        self.consume(self.primary, leave=25)
        self.wait_until_following(self.standby, "primary", self.primary)

    def lose_primary(self) -> None:
        # A suspended process would still receive the responses to its pending fetches.
        self.standby.down()
        unread = self.unread.copy()
        self.send(self.primary, LOST)
        # This commit is lost too. If it survived the failback, the group would skip records.
        self.consume(self.primary)
        self.unread = unread
        self.lost = {
            (partition, offset): record
            for (partition, offset), record in logs(self.primary).items()
            if offset >= MIRRORED[partition]
        }
        assert len(self.lost) == 500
        for node in self.primary.info["nodes"]:
            self.primary.kill(node["id"])
        self.standby.restart_stopped()
        assert len(logs(self.standby)) == sum(MIRRORED)

    def fail_over(self) -> list[dict]:
        """Promote the standby, move the clients, and return the reported partitions."""
        partitions = self.standby.link("failover", "primary", "--yes")["partitions"]
        assert by_partition(partitions, "end") == MIRRORED
        assert self.standby.states("primary") == {TOPIC: "failed_over"}
        self.send(self.standby, AFTER_FAILOVER)
        self.consume(self.standby, leave=5)
        return partitions

    def check_reported_loss(self, partitions: list[dict]) -> None:
        for partition in partitions:
            assert (partition["records"], partition["exact"]) == (None, False)
            assert partition["source_end"] in {None, partition["end"]}
            assert partition["contact_ms"] is None or partition["contact_ms"] > RECENT_MS
        repeated = self.standby.link("status", "primary")["failover"]
        for field in ("end", "source_end", "records", "exact", "contact_ms"):
            assert by_partition(repeated, field) == by_partition(partitions, field)

    def fail_back(self) -> None:
        """Make the old primary a standby of the promoted cluster."""
        self.primary.restart_stopped()
        before = logs(self.primary), logs(self.standby)
        command = ("failback", "promoted", *source_options(self.standby), "--save", self.file)
        preview = self.primary.link(*command, "--dry-run")
        assert (logs(self.primary), logs(self.standby)) == before
        assert not self.primary.link("list")
        assert not self.file.exists()

        result = self.primary.link(*command, "--yes")
        assert (result["topics"], result["recopied"]) == ([TOPIC], [TOPIC])
        assert (result["saved"], result["file"]) == (500, str(self.file))
        for report in (preview, result):
            diverged = [p for p in report["partitions"] if p["diverged_at"] != p["end"]]
            assert {p["partition"]: (p["diverged_at"], p["end"]) for p in diverged} == {
                n: (MIRRORED[n], MIRRORED[n] + count) for n, count in enumerate(LOST) if count
            }
        self.wait_until_following(self.primary, "promoted", self.standby)
        assert logs(self.standby) == before[1]

    def check_saved_records(self) -> None:
        saved = [json.loads(line) for line in self.file.read_text().splitlines()]
        # The sort is stable, so this also checks the order within each partition.
        assert sorted(saved, key=lambda record: record["partition"]) == [
            {
                "fence": saved[0]["fence"],
                "encoding": "base64",
                "topic": TOPIC,
                "partition": partition,
                "offset": offset,
                "timestamp_ms": timestamp[1],
                "key": encoded(key),
                "value": encoded(value),
                "headers": [{"key": name, "value": encoded(data)} for name, data in headers],
            }
            for (partition, offset), (value, key, timestamp, headers) in sorted(self.lost.items())
        ]

    def replay(self) -> None:
        self.standby.run("link", "replay", self.file, "--brokers", self.standby.bootstrap)
        self.unread.update(record[0] for record in self.lost.values())
        self.consume(self.standby, leave=15)
        self.wait_until_following(self.primary, "promoted", self.standby)

    def restore_roles(self) -> None:
        self.primary.switch("promoted", "--no-reverse")
        options = (*source_options(self.primary), "--intact", "--yes")
        result = self.standby.link("failback", "primary", *options)
        assert (result["topics"], result["saved"], result["recopied"]) == ([TOPIC], 0, [])
        self.primary.link("delete", "promoted", "--yes")
        self.send(self.primary, FEW)
        self.consume(self.primary)
        self.wait_until_following(self.standby, "primary", self.primary)

    def verify(self) -> None:
        for site in (self.primary, self.standby):
            records = logs(site)
            stored = [Record(value, key, tuple(tags)) for value, key, _, tags in records.values()]
            assert Counter(stored) == Counter(self.sent)
            assert offsets(site) == Counter(partition for partition, _ in records)
            assert not site.unexpected_log_lines()


def test_lost_records_are_recovered_and_the_roles_restored(tmp_path):
    with (
        running_site(tmp_path / "primary") as primary,
        running_site(tmp_path / "standby") as standby,
    ):
        drill = Drill(primary, standby, tmp_path / "lost.jsonl")
        drill.set_up_standby()
        drill.lose_primary()
        drill.check_reported_loss(drill.fail_over())
        drill.fail_back()
        drill.check_saved_records()
        drill.replay()
        drill.restore_roles()
        drill.verify()
