"""Shared fixtures: dev clusters and temporary topics."""

from __future__ import annotations

import gc
import inspect
import itertools
import os
import signal
import time
import zlib
from collections import Counter, defaultdict
from functools import cache, partial
from typing import TYPE_CHECKING
from unittest import mock

import httpx
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from httpx._transports import default as default_transport
from hypothesis import HealthCheck, settings

from headrace.bridge.client import Engine
from headrace_infra.local import image, podman

from support.clients.javatools import SHARED_JVMS
from support.clients.rawkafka import RawConnection
from support.clients.records import eventually
from support.inputs.seed import SEED, cases
from support.nodes.devcluster import DevCluster
from support.plugins import shared
from support.plugins.costs import METER

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    MakeTopic = Callable[..., str]

SERIAL = itertools.count()
ADMIN_SECONDS = 60
# The modules that use each of these run in succession, so that its nodes are seldom idle.
SHARED_CLUSTERS = ("target_cluster", "dev_cluster")
# The longest modules of each suite. Started last, each would run alone for a long time.
LONGEST = (
    "tests/infra/test_molecule.py",
    "tests/e2e/test_operations.py",
    "tests/e2e/test_securing.py",
    "tests/e2e/test_connect.py",
    "tests/infra/test_real_kernel.py",
    "tests/e2e/test_cluster.py",
    "tests/e2e/test_scaling.py",
    "tests/infra/test_one_host.py",
    "tests/links/test_failback.py",
    "tests/admin/test_openapi.py",
    "tests/storage/test_damage.py",
    "tests/docs/test_commands.py",
    "tests/faults/test_healing.py",
    "tests/infra/test_modules.py",
)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--bootstrap",
        help="run the client tests against an existing cluster, such as Apache Kafka",
    )


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    # Results must not depend on earlier runs or on machine load.
    settings.register_profile(
        "stable",
        database=None,
        derandomize=False,
        deadline=None,
        suppress_health_check=[HealthCheck.too_slow],
        max_examples=cases(sample=20, search=500),
    )
    settings.load_profile("stable")
    # Hypothesis ignores a seed of 0 unless it is a string.
    config.option.hypothesis_seed = config.option.hypothesis_seed or str(SEED)
    # All of httpx shares this default of five seconds, which a node on busy cores can exceed.
    timeout = inspect.signature(httpx.request).parameters["timeout"].default
    timeout.connect = timeout.read = timeout.write = timeout.pool = ADMIN_SECONDS
    # Every client, even one for a single request, would load the authorities' certificates again.
    default_transport.create_ssl_context = cache(httpx.create_ssl_context)
    # A developer's profile would direct the tests' commands to a real cluster.
    os.environ.pop("HEADRACE_PROFILE", None)
    os.environ["HEADRACE_PROFILES_FILE"] = "/dev/null/profiles.json"
    # A shell's background job ignores these signals, and child processes would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the garbage collector from scanning every imported module again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    external = metafunc.config.getoption("--bootstrap")
    if external and "bootstrap" in metafunc.fixturenames:
        metafunc.parametrize("bootstrap", [external], ids=["external"], scope="module")


def pytest_itemcollected(item: pytest.Item) -> None:
    # Schemathesis gives all operations of a test one ID, and xdist would run only the first.
    if label := getattr(item, "operation_label", None):
        item._id = item.id.with_params(label)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """In a parallel run, group modules by shared cluster, and mix those that wait and compute."""
    fixtures = defaultdict(set)
    for item in items:
        fixtures[item.path].update(item.fixturenames)

    def position(item: pytest.Item) -> tuple[list[bool], int, int]:
        module = item.nodeid.partition("::")[0]
        group = [name not in fixtures[item.path] for name in SHARED_CLUSTERS]
        rank = LONGEST.index(module) if module in LONGEST else len(LONGEST)
        return group, rank, zlib.crc32(module.encode())

    repeated = [name for name, count in Counter(item.nodeid for item in items).items() if count > 1]
    assert not repeated, "xdist runs only one test of each ID"
    if hasattr(config, "workerinput"):
        items.sort(key=position)


def pytest_sessionfinish() -> None:
    SHARED_JVMS.close()


@pytest.fixture(scope="session", autouse=True)
def keep_host_image(request: pytest.FixtureRequest, worker_id: str) -> None:
    """Keep one worker's `pulumi destroy` from deleting the image that another is about to run."""
    needs_hosts = any(item.get_closest_marker("hosts") for item in request.session.items)
    if needs_hosts and worker_id != "master":
        name = f"headrace-test-image-{worker_id}"
        podman.run("create", "--replace", f"--name={name}", image.ensure(image.Recipe()), "true")
        request.config.add_cleanup(partial(podman.run, "rm", "--ignore", name))


@shared.fixture
def dev_cluster(directory: Path) -> Iterator[DevCluster]:
    """Run a three-node cluster; fail if a node logs an error."""
    cluster = DevCluster.up(directory, 3)
    try:
        yield cluster
    finally:
        cluster.down()
    assert not cluster.unexpected_log_lines()


@pytest.fixture(scope="session", autouse=True)
def count_own_nodes(request: pytest.FixtureRequest) -> Iterator[None]:
    start = Engine.start

    async def count_and_start(engine: Engine) -> None:
        await start(engine)
        request.config.stash[METER].count_own_node()

    with mock.patch.object(Engine, "start", count_and_start):
        yield


@pytest.fixture
def start_cluster(tmp_path: Path) -> Iterator[Callable[..., DevCluster]]:
    """Yield a cluster factory: `start_cluster(nodes, "headrace.KEY=VALUE", …)`."""
    started = []

    def start(nodes: int = 3, *settings: str, forked: bool = True) -> DevCluster:
        cluster = DevCluster.up(
            tmp_path / f"cluster-{len(started)}", nodes, *settings, forked=forked
        )
        started.append(cluster)
        return cluster

    yield start
    for cluster in started:
        cluster.down()


@pytest.fixture(scope="module")
def bootstrap(dev_cluster: DevCluster) -> str:
    """Return the bootstrap servers of the cluster under test, unless `--bootstrap` replaces it."""
    return dev_cluster.bootstrap


@pytest.fixture(scope="module")
def admin(bootstrap: str) -> AdminClient:
    return AdminClient({"bootstrap.servers": bootstrap})


@pytest.fixture
def unique(request: pytest.FixtureRequest) -> Callable[[str], str]:
    """Return a factory for names that are unique within the test run."""
    run = int(time.time()) % 1_000_000

    def name(kind: str) -> str:
        return f"{request.node.originalname.removeprefix('test_')}-{kind}-{run}-{next(SERIAL)}"

    return name


@pytest.fixture
def make_topic(
    admin: AdminClient, bootstrap: str, unique: Callable[[str], str]
) -> Iterator[MakeTopic]:
    """Yield a topic factory that waits for leaders; delete the topics on teardown."""
    created = []

    def make(partitions: int = 1, replicas: int = 3, **config: str) -> str:
        topic = unique("topic")
        settings = {key.replace("_", "."): value for key, value in config.items()}
        new = NewTopic(topic, partitions, replicas, config=settings)
        admin.create_topics([new], operation_timeout=ADMIN_SECONDS)[topic].result(ADMIN_SECONDS)
        created.append(topic)
        for address in bootstrap.split(","):
            with RawConnection(address) as broker:
                for partition in range(partitions):
                    eventually(partial(broker.leader_of, topic, partition), f"{topic} has a leader")
        return topic

    yield make
    for deletion in admin.delete_topics(created).values() if created else ():
        deletion.exception(ADMIN_SECONDS)
