"""Every Java Admin method has the same outcome as on Apache Kafka."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

sys.path.insert(0, str(Path(__file__).parent / "java"))

from transcript import ADMIN, VERSION, check, documented_differences, read_admin, run_admin_check

from support.clients.javatools import JavaTools

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.nodes.devcluster import DevCluster


@pytest.mark.integration
def test_every_method(dev_cluster: DevCluster, unique: Callable[[str], str]) -> None:
    output = run_admin_check(JavaTools.assemble(VERSION), dev_cluster.bootstrap, unique("java"))
    ours, theirs = read_admin(output), read_admin(ADMIN.read_text(encoding="utf-8"))
    assert [name for name, _ in ours] == [name for name, _ in theirs]
    assert not any("never called" in outcome for _, outcome in ours)
    check(ours, theirs, documented_differences("Admin"))
