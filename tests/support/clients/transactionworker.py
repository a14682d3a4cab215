"""One transactional producer, as a process that may be killed (see transactionload.py)."""

from __future__ import annotations

import os
import random
import select
import sys

from confluent_kafka import KafkaException, Producer

from support.clients.transactionload import RECORDS
from support.inputs.seed import SEED

SECONDS = 60


def report(event: str, n: int) -> None:
    sys.stdout.write(f"{event} {n}\n")
    sys.stdout.flush()


def connect(bootstrap: str, worker_id: int) -> Producer:
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "transactional.id": f"torture-{worker_id}",
            "transaction.timeout.ms": 30_000,
            "linger.ms": 2,
            "log_level": 2,
        }
    )
    while True:
        try:
            producer.init_transactions(SECONDS)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
        else:
            return producer


def finish(producer: Producer, commit: bool) -> bool:
    """End the transaction and return whether it committed; raise if the outcome is unknown."""
    while True:
        try:
            if commit:
                producer.commit_transaction(SECONDS)
            else:
                producer.abort_transaction(SECONDS)
        except KafkaException as error:
            cause = error.args[0]
            if cause.txn_requires_abort():
                commit = False
            elif not cause.retriable():
                raise
        else:
            return commit


def transaction(producer: Producer, topic: str, partitions: int, worker_id: int, n: int) -> None:
    report("begin", n)
    commit = random.Random(f"{SEED}/{worker_id}/{n}").random() < 0.7
    try:
        producer.begin_transaction()
        for record in range(RECORDS):
            value = b"%d/%d/%d" % (worker_id, n, record)
            producer.produce(topic, value, partition=(n + record) % partitions)
            producer.poll(0)
        if commit:
            producer.flush(SECONDS)
            report("try", n)
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        commit = False
    committed = finish(producer, commit)
    report("done" if committed else "abort", n)


def main() -> None:
    bootstrap, topic, partitions, worker_id, n = sys.argv[1:]
    next_number = int(n)
    producer = connect(bootstrap, int(worker_id))
    while not select.select([sys.stdin], [], [], 0)[0] or os.read(0, 1):
        try:
            transaction(producer, topic, int(partitions), int(worker_id), next_number)
        except KafkaException as error:
            # After a fatal error, a new producer with the same ID aborts the open transaction.
            if not error.args[0].fatal():
                raise
            producer = connect(bootstrap, int(worker_id))
        next_number += 1


if __name__ == "__main__":
    main()
