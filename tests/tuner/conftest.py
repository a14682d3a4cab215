import pytest

from support.doubles.kerneltree import KernelTree


@pytest.fixture
def tree(tmp_path, monkeypatch) -> KernelTree:
    return KernelTree(tmp_path, monkeypatch)
