"""A confluent-kafka consumer that can be closed during a rebalance."""

import contextlib
from typing import Any

from confluent_kafka import Consumer, KafkaException


class GroupConsumer(Consumer):
    """A consumer that handles pending rebalance events before it closes.

    librdkafka's `close` can deadlock on such an event: the group handler exits while the callback
    waits for its reply. Closing may discard one record, so store offsets manually if they are
    committed automatically.
    """

    def __init__(self, conf: dict[str, Any]) -> None:
        super().__init__(conf)
        self._is_static = "group.instance.id" in conf
        self.is_closed = False

    def close(self) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        with contextlib.suppress(KafkaException):
            # This prevents further events, but would make a static member leave its group.
            if not self._is_static:
                self.unsubscribe()
            while (message := self.poll(0)) is not None and message.error():
                pass
        super().close()
