"""Download and compile what the tests of `make test-integration` need, before any cluster runs."""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

TESTS = Path(__file__).resolve().parent
SOURCES = ("bench", "broker/engine/crates/wire")
sys.path[:0] = [str(TESTS.parent / directory) for directory in SOURCES]

import generate  # noqa: E402

import loads  # noqa: E402
import peer  # noqa: E402

from support.clients import rustclient  # noqa: E402
from support.clients.javatools import JavaTools  # noqa: E402
from support.clients.nodetools import axe_source, node_modules  # noqa: E402
from support.kube import kubeschema  # noqa: E402
from support.services import connectworker, mysqlserver, objectstores, otherengines  # noqa: E402


def download() -> None:
    peer.assemble(peer.cache_dir())
    for artifact in generate.ARTIFACTS:
        generate.find_jar(artifact)
    for version in ("3.9.1", "4.4.0"):
        JavaTools.assemble(version)
    JavaTools.assemble("4.4.0", TESTS / "clients/java/streams.xml", "kafka-streams")
    JavaTools.assemble("1.20.0", TESTS / "clients/java/flink.xml", "flink-registry")
    JavaTools.assemble(otherengines.SPARK, TESTS / "clients/java/spark.xml", "spark")
    otherengines.install_duckdb()
    for project in ("clients/kafkajs", "console/openid-provider"):
        node_modules(TESTS / project)
    axe_source()
    objectstores.install_seaweedfs()
    connectworker.download([*connectworker.PLUGINS, "debezium-mysql"])
    mysqlserver.install()
    for version in (kubeschema.OLDEST, kubeschema.NEWEST):
        kubeschema.definitions(f"v{version}")


if __name__ == "__main__":
    with ThreadPoolExecutor(1) as pool:
        compiling = [pool.submit(rustclient.build), pool.submit(loads.build)]
        download()
        for build in compiling:
            build.result()
