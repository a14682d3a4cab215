"""List transactions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from headrace.cluster.kafka import Kafka


class TransactionTopic(TypedDict):
    topic: str
    partitions: list[int]


class Transaction(TypedDict):
    transactional_id: str
    transaction_state: str
    transaction_timeout_ms: int
    transaction_start_time_ms: int
    producer_id: int
    producer_epoch: int
    topics: list[TransactionTopic]


@dataclass(frozen=True)
class Transactions:
    _kafka: Kafka

    async def describe_all(self) -> tuple[list[Transaction], list[int]]:
        """Return all transactions, and the brokers that did not respond."""
        listings, unreachable = await self._kafka.broadcast(
            "ListTransactions", {"duration_filter": -1}
        )
        transactions: list[Transaction] = []
        for node, listing in listings.items():
            if ids := [state["transactional_id"] for state in listing["transaction_states"]]:
                request = {"transactional_ids": ids}
                response = await self._kafka.call("DescribeTransactions", request, node=node)
                transactions += response["transaction_states"]
        return transactions, unreachable
