"""Print the number of reactions to each post."""

from collections import Counter
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

from addresses import BROKERS

CONSUMER_CONFIG = {
    "bootstrap.servers": BROKERS,
    "isolation.level": "read_committed",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
}


def read_totals() -> Counter[bytes]:
    """Return the latest committed total of each post."""
    totals: Counter[bytes] = Counter()
    config = CONSUMER_CONFIG | {"group.id": "totals", "enable.partition.eof": True}
    with closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition("reaction-totals", 0, OFFSET_BEGINNING)])
        while True:
            if (message := consumer.poll(1)) is None:
                continue
            if error := message.error():
                if error.code() == KafkaError._PARTITION_EOF:  # noqa: SLF001 - a public constant
                    return totals
                raise KafkaException(error)
            totals[message.key() or b""] = int(message.value() or 0)


if __name__ == "__main__":
    for post, total in read_totals().most_common():
        print(post.decode(), total)
