"""A stub for `test.service`, which kafka-python's source distribution omits.

Its integration tests import the module but start no broker when given an external cluster.
"""


class ExternalService:
    """An externally managed broker."""

    def __init__(self, host: str, port: int) -> None:
        self.host = host
        self.port = port

    def open(self) -> None:
        """Nothing to start."""

    def stop(self) -> None:
        """Nothing to stop."""


class SpawnedService:
    """A broker that the tests would start themselves."""

    def __init__(self, *_: object) -> None:
        raise RuntimeError("these tests require an external cluster")
