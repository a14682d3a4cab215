import pytest

from headrace_tables import worker

from support.doubles.memorynode import MemoryNode


@pytest.fixture
def make_node(tmp_path, monkeypatch):
    """Return a factory of in-memory nodes, whose workers commit after every fetch."""
    monkeypatch.setattr(worker, "BATCH_BYTES", 1)
    monkeypatch.setattr(worker, "SAMPLE_INTERVAL_MS", 0)
    return lambda partitions=1, **definition: MemoryNode(tmp_path, partitions, **definition)
