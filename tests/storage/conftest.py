"""Object stores, and nodes that cannot find the host's cloud identity."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from support.nodes.freeport import free_port
from support.plugins import shared
from support.services import objectstores

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@pytest.fixture(scope="module", autouse=True)
def no_cloud_identity() -> Iterator[None]:
    """Even a node that wrongly looked for an identity would only find a closed loopback port."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            patch.delenv(name)
        patch.setenv("AWS_METADATA_ENDPOINT", f"http://127.0.0.1:{free_port()}")
        yield


@shared.fixture
def moto(directory: Path) -> Iterator[str]:
    with objectstores.moto(directory) as endpoint:
        yield endpoint


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with objectstores.seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as endpoint:
        yield endpoint
