"""Count the reactions to each post exactly once, until Ctrl-C. Run only one instance."""

import sys
import time
from collections import Counter
from contextlib import closing, suppress

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from addresses import BROKERS
from totals import CONSUMER_CONFIG, read_totals

PARTITIONS = [TopicPartition("reactions-clean", partition) for partition in range(3)]


def count_batch(consumer: Consumer) -> Counter[bytes]:
    """Consume the next reactions, and return their number for each post."""
    batch: Counter[bytes] = Counter()
    for message in consumer.consume(500, timeout=0.5):
        if error := message.error():
            raise KafkaException(error)
        batch[message.key() or b""] += 1
    return batch


def count(consumer: Consumer, producer: Producer) -> None:
    producer.init_transactions()  # Ends any transaction that a previous run left open.
    totals = read_totals()
    consumer.assign(PARTITIONS)  # Resumes at the group's committed offsets.
    while True:
        if batch := count_batch(consumer):
            totals.update(batch)
            producer.begin_transaction()
            for post in batch:
                producer.produce("reaction-totals", key=post, value=str(totals[post]))
            offsets = consumer.position(PARTITIONS)
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            producer.commit_transaction()


def main() -> None:
    while True:
        producer = Producer({"bootstrap.servers": BROKERS, "transactional.id": "counter"})
        with closing(Consumer(CONSUMER_CONFIG | {"group.id": "counter"})) as consumer:
            try:
                count(consumer, producer)
            except KafkaException as error:
                print(f"restarting from the last commit: {error}", file=sys.stderr)
                time.sleep(1)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main()
