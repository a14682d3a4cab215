"""Transactional producers that commit, abort and fence their own earlier instances."""

from __future__ import annotations

import contextlib
import threading
import time
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from .offsets import begin_commit
from .producers import send
from .workload import EVENT_PARTITIONS, PARTITIONS, WAIT_SECONDS

if TYPE_CHECKING:
    from collections.abc import Callable
    from random import Random

    from .workload import Workload

# This is also the request timeout, and must be much longer than a pause. Without KIP-890, the
# original of a retried EndTxn request can end the next transaction, even on a correct broker.
TRANSACTION_TIMEOUT_MS = 60_000
WATCHDOG_SECONDS = 30
FENCED = (KafkaError._FENCED, KafkaError.PRODUCER_FENCED, KafkaError.INVALID_PRODUCER_EPOCH)


def retry(call: Callable[[float], None]) -> None:
    """Call a transactional method with a timeout until it succeeds or fails permanently."""
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            return call(WAIT_SECONDS)
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def call_with_watchdog(call: Callable[[float], None]) -> None:
    """Like `retry`, but abandon a call that hangs and raise `TimeoutError`.

    `send_offsets_to_transaction` can ignore its timeout and block forever after the group
    coordinator was offline: https://github.com/confluentinc/librdkafka/issues/5511
    """
    result: Future[None] = Future()

    def run_call() -> None:
        try:
            result.set_result(retry(call))
        except KafkaException as error:
            result.set_exception(error)

    threading.Thread(target=run_call, daemon=True).start()
    result.result(WATCHDOG_SECONDS)


class Instance:
    """An initialized producer whose transactional ID is the client's name."""

    def __init__(self, workload: Workload, name: str, rng: Random) -> None:
        self.workload, self.name, self.rng = workload, name, rng
        self.recorder = workload.recorder
        self.id = self.recorder.next_id()
        self.transaction = 0
        config = {"transactional.id": name, "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS}
        self.producer = Producer(workload.config(name) | config)
        init = self.recorder.begin(name, "init_producer", transactional_id=name, instance=self.id)
        retry(self.producer.init_transactions)
        self.recorder.finish(init)

    def write(self) -> None:
        """Begin a transaction and wait for the delivery reports of its records."""
        self.transaction = self.recorder.next_id()
        self.producer.begin_transaction()
        # An abort may start a new epoch, so each transaction is a sequence of its own.
        fields = {"sequence": f"transaction-{self.transaction}", "transaction": self.transaction}
        for partition in self.rng.choices(PARTITIONS, k=self.rng.randint(1, 6)):
            send(self.workload, self.name, self.rng, self.producer, partition, **fields)
        assert self.producer.flush(WAIT_SECONDS) == 0

    def send_offset(self, group: str, consumer: Consumer) -> None:
        _, index = self.rng.choice(EVENT_PARTITIONS)
        if index in self.workload.frozen:
            return
        operation, offset = begin_commit(
            self.recorder, self.name, group, index, self.transaction, transaction=self.transaction
        )
        metadata = consumer.consumer_group_metadata()
        call_with_watchdog(partial(self.producer.send_offsets_to_transaction, [offset], metadata))
        self.recorder.finish(operation)

    def commit(self) -> None:
        operation = self.recorder.begin(
            self.name, "commit_transaction", transaction=self.transaction, instance=self.id
        )
        retry(self.producer.commit_transaction)
        self.recorder.finish(operation)

    def abort(self) -> None:
        retry(self.producer.abort_transaction)


def run(workload: Workload, name: str, rng: Random, group: str | None) -> None:
    """Run transactions, which also commit offsets if there is a `group`."""
    with contextlib.ExitStack() as stack:
        consumer = None
        if group is not None:
            consumer = Consumer(workload.config(name) | {"group.id": group})
            stack.callback(consumer.close)
        instance = Instance(workload, name, rng)
        while not workload.stopping.wait(rng.uniform(0, 0.2)):
            try:
                instance.write()
                if consumer is not None:
                    instance.send_offset(group, consumer)
                # Let faults and readers encounter an open transaction.
                time.sleep(rng.uniform(0, 0.1))
                if rng.random() < 0.03:
                    zombie, instance = instance, Instance(workload, name, rng)
                    # The checker reports it if this succeeds.
                    with contextlib.suppress(KafkaException):
                        zombie.commit()
                elif rng.random() < 0.7:
                    instance.commit()
                else:
                    instance.abort()
            except KafkaException as error:
                instance = recover(instance, error)
            except TimeoutError:
                # The new instance aborts the open transaction.
                instance = Instance(workload, name, rng)


def recover(instance: Instance, error: KafkaException) -> Instance:
    """End a failed transaction and return a usable instance; raise unexpected errors."""
    cause = error.args[0]
    if cause.txn_requires_abort():
        try:
            instance.abort()
        except KafkaException as abort_error:
            cause = abort_error.args[0]
        else:
            return instance
    # A transaction timeout or a delayed InitProducerId request fences the current instance.
    if cause.code() not in FENCED:
        raise KafkaException(cause) from error
    return Instance(instance.workload, instance.name, instance.rng)
