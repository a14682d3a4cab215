"""The current version reads all data written by released versions."""

from __future__ import annotations

import pytest

from support.nodes.devcluster import DevCluster
from support.released.releasedarchive import ARCHIVE_DIR, NODES, unpack
from support.released.releaseddata import check

ARCHIVES = sorted(ARCHIVE_DIR.glob("data-*.tar.xz"))


@pytest.mark.node
@pytest.mark.parametrize("cluster_name", NODES)
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name.split(".")[0])
def test_released_data_is_intact(tmp_path, archive, cluster_name):
    unpack(archive, tmp_path)
    cluster = DevCluster.resume(tmp_path / cluster_name)
    try:
        check(cluster.bootstrap)
    finally:
        cluster.down()
    assert not cluster.unexpected_log_lines()
