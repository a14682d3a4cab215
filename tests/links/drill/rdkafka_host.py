"""Run the drill's librdkafka clients; README.md describes the protocol."""

from __future__ import annotations

import itertools
import sys
import threading
from functools import partial

from confluent_kafka import KafkaException, Message, Producer

from headrace.cli.clients.consumer import GroupConsumer

INTERVAL_SECONDS, COMMIT_SECONDS, KEYS = 0.2, 1, 8
# A commit fails with these during a rebalance or a change of coordinator.
TRANSIENT = {
    *("REBALANCE_IN_PROGRESS", "UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "STALE_MEMBER_EPOCH"),
    *("NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS"),
    *("REQUEST_TIMED_OUT", "_ASSIGNMENT_LOST", "_TIMED_OUT", "_TRANSPORT", "_WAIT_COORD"),
}
OUTPUT = threading.Lock()


def emit(*fields: object) -> None:
    with OUTPUT:
        sys.stdout.write(" ".join(map(str, fields)).replace("\n", " ") + "\n")
        sys.stdout.flush()


def produce(session: str, kind: str, topic: str, config: dict, stop: threading.Event) -> int:
    idempotent = kind == "idempotent"
    compression = "lz4" if idempotent else "none"
    producer = Producer(
        {**config, "acks": "all", "enable.idempotence": idempotent, "compression.type": compression}
    )
    pending: set[str] = set()

    def on_delivery(sequence, error, message) -> None:
        pending.discard(message.key().decode())
        if error is not None:
            emit("error", session, error)
        else:
            latency_ms = round(message.latency() * 1000)
            # A lost response can leave the offset of an idempotent write unknown.
            offset = -1 if message.offset() is None else message.offset()
            emit("acked", session, sequence, message.partition(), offset, latency_ms)

    sent = 0
    for tick in itertools.count():
        if stop.wait(INTERVAL_SECONDS):
            break
        producer.poll(0)
        key = f"{session.partition('#')[0]}:{tick % KEYS}"
        # Without idempotence, librdkafka's retries can reorder the records that it has queued.
        if idempotent or key not in pending:
            pending.add(key)
            delivered = partial(on_delivery, sent)
            headers = {"library": "librdkafka"}
            producer.produce(
                topic, f"{session}:{sent}", key, headers=headers, on_delivery=delivered
            )
            sent += 1
    producer.flush()
    return sent


def consume(session: str, kind: str, topic: str, config: dict, stop: threading.Event) -> int:
    if kind == "classic":
        config |= {"session.timeout.ms": 20_000, "heartbeat.interval.ms": 1_000}
    settings = {"auto.offset.reset": "error", "enable.auto.commit": False}
    consumer = GroupConsumer({**config, **settings, "group.protocol": kind})
    batch: list[Message] = []

    def commit(*_: object) -> None:
        if not batch:
            return
        try:
            failures = [tp.error for tp in consumer.commit(asynchronous=False) if tp.error]
        except KafkaException as error:
            failures = error.args
        for failure in failures:
            emit("retry" if failure.name() in TRANSIENT else "error", session, "commit:", failure)
        for record in batch:
            value = record.value().decode()
            emit("read", session, record.partition(), record.offset(), value, not failures)
        batch.clear()

    consumer.subscribe([topic], on_revoke=commit)
    while not stop.wait(COMMIT_SECONDS):
        while (message := consumer.poll(0)) is not None:
            if message.error() is None:
                batch.append(message)
            else:
                emit("error", session, message.error())
        commit()
    consumer.close()
    return 0


def run(stop: threading.Event, session: str, *arguments: str) -> None:
    kind, topic, group, bootstrap = arguments
    config = {
        "bootstrap.servers": bootstrap,
        "client.id": session.partition("#")[0],
        "reconnect.backoff.max.ms": 1_000,
        "log_level": 4,
    }
    sent = 0
    try:
        if kind in {"plain", "idempotent"}:
            sent = produce(session, kind, topic, config, stop)
        else:
            sent = consume(session, kind, topic, config | {"group.id": group}, stop)
    except KafkaException as error:
        emit("error", session, error)
    emit("closed", session, sent)


def main() -> None:
    stops: dict[str, threading.Event] = {}
    for line in sys.stdin:
        command, session, *arguments = line.split()
        if command == "open":
            stops[session] = threading.Event()
            args = (stops[session], session, *arguments)
            threading.Thread(target=run, args=args, daemon=True).start()
        else:
            stops.pop(session).set()


if __name__ == "__main__":
    main()
