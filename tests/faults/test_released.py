"""Today's nodes open data that released versions wrote, whole."""

from __future__ import annotations

import pytest
from devcluster import DevCluster
from releasedarchive import FOLDER, NODES, unpack
from releaseddata import check

ARCHIVES = sorted(FOLDER.glob("*.tar.xz"))


@pytest.mark.parametrize("cluster_name", NODES)
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name.split(".")[0])
def test_data_of_a_release_opens_whole(tmp_path, archive, cluster_name):
    unpack(archive, tmp_path)
    cluster = DevCluster.resume(tmp_path / cluster_name)
    try:
        check(cluster.bootstrap)
    finally:
        cluster.down()
    assert not cluster.unexpected_log_lines()
