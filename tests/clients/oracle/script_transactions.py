"""Oracle steps for transactions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from conversation import api_step
from script_admin import RETAIN_FOREVER, UNKNOWN_ID, create, wait_for_topics
from script_records import TIMESTAMP_MS, produce

from support.clients.rawkafka import batch

if TYPE_CHECKING:
    from conversation import Body, State, Step

ID, TOPIC, GROUP = "transaction", "in-transaction", "in-transaction"
TRANSACTIONAL = 0x10
UNKNOWN_PRODUCER = 987_654


def init_producer(version: int, name: str, **extra: Any) -> Step:
    """Build a transactional InitProducerId step that saves the producer ID and epoch."""
    body = {"TransactionalId": ID, "TransactionTimeoutMs": 60_000, **extra}

    def keep(state: State, response: Body) -> None:
        if response["ErrorCode"] == 0:
            state["producer"] = (response["ProducerId"], response["ProducerEpoch"])

    return api_step("InitProducerId", version, name, body, keep=keep)


def producer(state: State, api: str, version: int) -> Body:
    """Return the producer's identity under the field names of the given API."""
    producer_id, epoch = state["producer"]
    if api == "AddPartitionsToTxn" and version < 4:
        return {
            "V3AndBelowTransactionalId": ID,
            "V3AndBelowProducerId": producer_id,
            "V3AndBelowProducerEpoch": epoch,
        }
    return {"TransactionalId": ID, "ProducerId": producer_id, "ProducerEpoch": epoch}


def request(api: str, version: int, name: str, **extra: Any) -> Step:
    """Build a request from the producer; `epoch_delta` is added to its current epoch."""
    epoch_delta = extra.pop("epoch_delta", 0)
    topics = extra.pop("topics", [{"Name": TOPIC, "Partitions": [0]}])

    def body(state: State) -> Body:
        identity = producer(state, api, version)
        for field in identity:
            if field.endswith("ProducerEpoch"):
                identity[field] += epoch_delta
        if api == "AddPartitionsToTxn":
            if version < 4:
                return {**identity, "V3AndBelowTopics": topics, **extra}
            return {"Transactions": [{**identity, "Topics": topics, **extra}]}
        return identity | extra

    def keep(state: State, response: Body) -> None:
        # EndTxn v5 and later return the next epoch (KIP-890).
        if response.get("ErrorCode") == 0 and response.get("ProducerEpoch", -1) >= 0:
            state["producer"] = (response["ProducerId"], response["ProducerEpoch"])

    return api_step(api, version, name, body, keep=keep)


def txn_produce(version: int, name: str, sequence: int, **extra: Any) -> Step:
    def body(state: State) -> Body:
        producer_id, epoch = state["producer"]
        records = batch(
            [b"value"],
            producer_id=producer_id,
            producer_epoch=epoch,
            sequence=sequence,
            timestamp_ms=TIMESTAMP_MS,
            attributes=TRANSACTIONAL,
        )
        partition = {"Index": 0, "Records": records}
        topic = {"Name": TOPIC, "TopicId": state["ids"][TOPIC], "PartitionData": [partition]}
        return {"TransactionalId": ID, "Acks": -1, "TimeoutMs": 5000, "TopicData": [topic]} | extra

    return api_step("Produce", version, name, body)


def commit_offset(version: int, name: str, **extra: Any) -> Step:
    partition = {"PartitionIndex": 0, "CommittedOffset": 1, "CommittedMetadata": None}
    topics = extra.pop("Topics", [{"Name": TOPIC, "Partitions": [partition]}])
    return request(
        "TxnOffsetCommit", version, name, **{"GroupId": GROUP, "Topics": topics, **extra}
    )


def commit_by_id(name: str, topics: dict[str, int], version: int = 6, **extra: Any) -> Step:
    """Commit an offset for one partition of each topic. Version 6 sends only topic IDs."""

    def body(state: State) -> Body:
        offsets = [
            {
                "Name": topic,
                "TopicId": state["ids"].get(topic, UNKNOWN_ID),
                "Partitions": [{"PartitionIndex": partition, "CommittedOffset": 2}],
            }
            for topic, partition in topics.items()
        ]
        identity = producer(state, "TxnOffsetCommit", version)
        return {**identity, "GroupId": GROUP, "Topics": offsets, **extra}

    return api_step("TxnOffsetCommit", version, name, body)


def commits_by_id() -> list[Step]:
    """Exercise topic IDs and the errors that version 6 adds (KIP-1319)."""
    group = {"GroupId": "in-transaction-members", "MemberId": "member"}
    join = {**group, "RebalanceTimeoutMs": 1000, "SubscribedTopicNames": [TOPIC]}
    script = [
        commit_by_id("an offset", {TOPIC: 0}),
        commit_by_id("an unknown topic id", {"absent": 0}),
        commit_by_id("no such partition", {TOPIC: 99}),
        commit_by_id("one of two topics", {"absent": 0, TOPIC: 0}),
        api_step("ConsumerGroupHeartbeat", 1, "for a transaction", {**join, "TopicPartitions": []}),
    ]
    for version in (5, 6):
        script += [
            commit_by_id(name, {TOPIC: 0}, version, **{**group, **fields})
            for name, fields in (
                ("no such group", {"GroupId": "nothing", "GenerationIdOrMemberEpoch": 3}),
                ("a stale member epoch", {"GenerationIdOrMemberEpoch": 0}),
                ("a future member epoch", {"GenerationIdOrMemberEpoch": 1000}),
            )
        ]
    leave = {**group, "MemberEpoch": -1}
    return [*script, api_step("ConsumerGroupHeartbeat", 1, "after a transaction", leave)]


def end_txn(version: int, name: str, *, commits: bool = True, **extra: Any) -> Step:
    return request("EndTxn", version, name, Committed=commits, **extra)


def describe(label: str) -> list[Step]:
    """Describe the transaction and its producer, and fetch the committed records."""
    fetched = {"IsolationLevel": 1, "topic": TOPIC}
    named = {"Topics": [{"Name": TOPIC, "PartitionIndexes": [0]}]}
    return [
        api_step("DescribeTransactions", 0, label, {"TransactionalIds": [ID]}),
        *(api_step("ListTransactions", v, label) for v in (0, 1, 2)),
        api_step("DescribeProducers", 0, label, named),
        committed_fetch(f"committed, {label}", **fetched),
    ]


def committed_fetch(name: str, **extra: Any) -> Step:
    """Build a read_committed Fetch step."""
    topic = extra.pop("topic")

    def body(state: State) -> Body:
        partition = {"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1_000_000}
        topic_data = {"Topic": topic, "TopicId": state["ids"][topic], "Partitions": [partition]}
        limits = {"MaxWaitMs": 100, "MinBytes": 1, "MaxBytes": 1_000_000, "SessionEpoch": -1}
        return {**limits, "Topics": [topic_data], **extra}

    return api_step("Fetch", 17, name, body)


def wait_for_state(state: str, which: str = "first") -> Step:
    """Wait until the markers are written and the transaction reaches `state`."""

    def has_state(response: Body) -> bool:
        return bool(response["TransactionStates"][0]["TransactionState"] == state)

    body = {"TransactionalIds": [ID]}
    return api_step(
        "DescribeTransactions", 0, f"until the {which} is {state}", body, until=has_state
    )


def invalid_inits() -> list[Step]:
    return [
        init_producer(5, "a timeout of 0", TransactionTimeoutMs=0),
        init_producer(5, "a timeout below 0", TransactionTimeoutMs=-1),
        init_producer(5, "a timeout too long", TransactionTimeoutMs=100_000_000),
        init_producer(5, "an unknown producer", ProducerId=UNKNOWN_PRODUCER, ProducerEpoch=3),
        init_producer(5, "an id without an epoch", ProducerId=5, ProducerEpoch=-1),
        init_producer(5, "an epoch without an id", ProducerId=-1, ProducerEpoch=3),
    ]


def invalid_requests() -> list[Step]:
    """Send requests with an invalid transactional ID, producer ID or epoch."""
    script = [
        request("EndTxn", v, "an unknown transactional id", TransactionalId="nothing")
        for v in range(4)
    ]
    for api, version, extra in (
        ("AddPartitionsToTxn", 3, {}),
        ("AddOffsetsToTxn", 4, {"GroupId": GROUP}),
        ("EndTxn", 4, {"Committed": True}),
        ("EndTxn", 5, {"Committed": True}),
        ("TxnOffsetCommit", 4, {"GroupId": GROUP}),
        ("TxnOffsetCommit", 5, {"GroupId": GROUP}),
        ("TxnOffsetCommit", 6, {"GroupId": GROUP}),
    ):
        prefix = "V3AndBelow" if api == "AddPartitionsToTxn" else ""
        script += [
            request(api, version, "a stale epoch", epoch_delta=-1, **extra),
            request(api, version, "a future epoch", epoch_delta=5, **extra),
            request(
                *(api, version, "an unknown producer"),
                **{**extra, f"{prefix}ProducerId": UNKNOWN_PRODUCER},
            ),
            request(
                *(api, version, "an unknown transactional id"),
                **{**extra, f"{prefix}TransactionalId": "nothing"},
            ),
            request(
                *(api, version, "an empty transactional id"),
                **{**extra, f"{prefix}TransactionalId": ""},
            ),
        ]
    return script


def protocol_v1() -> list[Step]:
    """Run a transaction that adds its partitions explicitly."""
    script = [init_producer(v, "a transactional id") for v in range(6)]
    script += invalid_requests()
    absent = [{"Name": "absent", "Partitions": [0]}]
    both = [*absent, {"Name": TOPIC, "Partitions": [0]}]
    outside = [{"Name": TOPIC, "Partitions": [99]}]
    script += [
        txn_produce(11, "before its partition was added", 0),
        request("AddPartitionsToTxn", 3, "no such topic", topics=absent),
        request("AddPartitionsToTxn", 3, "one of two topics", topics=both),
        request("AddPartitionsToTxn", 3, "no such partition", topics=outside),
        request("AddPartitionsToTxn", 3, "no topics", topics=[]),
        end_txn(4, "nothing was done"),
    ]
    for version in range(4):
        script += [
            request("AddPartitionsToTxn", version, "a partition"),
            request("AddPartitionsToTxn", version, "the same again"),
        ]
    script += [
        txn_produce(11, "in a transaction", 0),
        request("AddPartitionsToTxn", 4, "verified", VerifyOnly=True),
        *(
            request(
                *("AddPartitionsToTxn", version, "verified but not in it"),
                VerifyOnly=True,
                topics=[{"Name": "records", "Partitions": [0]}],
            )
            for version in (4, 5)
        ),
        *(request("AddOffsetsToTxn", v, "a group", GroupId=GROUP) for v in range(5)),
        request("AddOffsetsToTxn", 4, "no group", GroupId=""),
        *(commit_offset(v, "an offset") for v in range(5)),
        commit_offset(
            4,
            "no such topic",
            Topics=[{"Name": "absent", "Partitions": [{"CommittedMetadata": None}]}],
        ),
        commit_offset(4, "no group", GroupId=""),
        commit_offset(4, "an unknown member", MemberId="nobody", GenerationIdOrMemberEpoch=3),
        commit_offset(4, "no topics", Topics=[]),
        *describe("open"),
        end_txn(4, "commits"),
        wait_for_state("CompleteCommit"),
        end_txn(4, "commits again"),
        end_txn(4, "aborts what is committed", commits=False),
        *describe("committed"),
        txn_produce(11, "after the end", 1),
    ]
    return script


def protocol_v2() -> list[Step]:
    """Run transactions that add their partitions implicitly (KIP-890 part 2)."""
    return [
        init_producer(5, "for transaction version 2"),
        txn_produce(12, "begins a transaction", 0),
        txn_produce(12, "the next write", 1),
        txn_produce(12, "a sequence gap in a transaction", 9),
        commit_offset(5, "an offset"),
        commit_offset(5, "an unknown member", MemberId="nobody", GenerationIdOrMemberEpoch=3),
        *commits_by_id(),
        *describe("opened implicitly"),
        end_txn(5, "aborts", commits=False),
        wait_for_state("CompleteAbort"),
        *describe("aborted"),
        end_txn(5, "aborts what is not open", commits=False),
        txn_produce(12, "in the next epoch", 0),
        end_txn(5, "commits"),
        wait_for_state("CompleteCommit", "second"),
        end_txn(5, "commits what is not open"),
        init_producer(5, "a successor fences"),
        end_txn(5, "an epoch that is fenced", epoch_delta=-1),
    ]


def list_steps() -> list[Step]:
    """List and describe existing and unknown transactions and producers."""
    script = [
        api_step("DescribeTransactions", 0, name, {"TransactionalIds": ids})
        for name, ids in (("unknown", ["nothing"]), ("an empty id", [""]), ("none", []))
    ]
    script += [
        api_step("ListTransactions", 2, name, body)
        for name, body in (
            ("complete ones", {"StateFilters": ["CompleteCommit"]}),
            ("ongoing ones", {"StateFilters": ["Ongoing"]}),
            ("no such state", {"StateFilters": ["Odd", "Ongoing"]}),
            ("no such producer", {"ProducerIdFilters": [UNKNOWN_PRODUCER]}),
            ("long ones", {"DurationFilter": 1_000_000}),
            ("by a pattern", {"TransactionalIdPattern": "trans.*"}),
            ("by a pattern without matches", {"TransactionalIdPattern": "odd"}),
            ("by an invalid pattern", {"TransactionalIdPattern": "a("}),
            ("by an empty pattern", {"TransactionalIdPattern": ""}),
        )
    ]
    script += [
        api_step(
            "DescribeProducers",
            0,
            name,
            {"Topics": [{"Name": topic, "PartitionIndexes": partitions}]},
        )
        for name, topic, partitions in (
            ("no such topic", "absent", [0]),
            ("no such partition", TOPIC, [99]),
            ("no partitions", TOPIC, []),
            ("no producers", "small", [0]),
            ("idempotent ones", "records", [0]),
        )
    ]
    return script


def markers() -> list[Step]:
    """Send WriteTxnMarkers as a coordinator would."""
    script = []
    for version in (1, 2):
        for name, topic, partition, epoch_delta in (
            ("an unknown producer", TOPIC, 0, 0),
            ("the same again", TOPIC, 0, 0),
            ("no such topic", "absent", 0, 0),
            ("no such partition", TOPIC, 99, 0),
            ("a stale coordinator epoch", TOPIC, 0, -1),
        ):
            marker = {
                "ProducerId": UNKNOWN_PRODUCER,
                "ProducerEpoch": 0,
                "TransactionResult": True,
                "CoordinatorEpoch": 5 + epoch_delta,
                "Topics": [{"Name": topic, "PartitionIndexes": [partition]}],
            }
            script.append(api_step("WriteTxnMarkers", version, name, {"Markers": [marker]}))
    script.append(api_step("WriteTxnMarkers", 1, "none"))
    return script


def steps() -> list[Step]:
    return [
        create(7, "in-transaction", TOPIC, validate=False, Configs=RETAIN_FOREVER),
        wait_for_topics("for transactions", [TOPIC]),
        produce(
            12, "outside of a transaction", batch([b"v"], timestamp_ms=TIMESTAMP_MS), topic=TOPIC
        ),
        *invalid_inits(),
        *protocol_v1(),
        *protocol_v2(),
        *list_steps(),
        *markers(),
    ]
