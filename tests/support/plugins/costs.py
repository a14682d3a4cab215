"""A pytest plugin that measures each test, and requires the marker `node` where a node runs.

With `--costs`, the run ends with the CPU time and the nodes of each directory and of the costliest
modules. A test pays for every process that runs during it, including idle shared nodes.
"""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from pathlib import PurePath
from typing import TYPE_CHECKING

import pytest

from support.plugins.usage import Meter, Usage

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

METER = pytest.StashKey[Meter]()
NODE_FIXTURES = {"dev_cluster", "source_cluster", "start_cluster", "target_cluster"}
# Tests with one of these markers are not in the quick suite.
SLOW_MARKERS = {"node", "integration", "long", "hosts"}
# No other process can start a node in this time, and a sample takes longer than many tests.
BRIEF_SECONDS = 0.03
OVERHEAD = "pytest itself"
MODULES_SHOWN = 10


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", action="store_true", help="report CPU time and started nodes")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.costs and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Table())


def pytest_itemcollected(item: pytest.Item) -> None:
    if NODE_FIXTURES.intersection(item.fixturenames):
        item.add_marker("node")


def pytest_collection_finish(session: pytest.Session) -> None:
    session.config.stash[METER] = meter = Meter()
    session.config.add_cleanup(meter.close)
    session.config.pluginmanager.register(Recorder(meter))


class Recorder:
    """Runs where the tests do, and adds each test's usage to its last report."""

    def __init__(self, meter: Meter) -> None:
        self._meter = meter
        self._collection = self._reported = meter.sample()
        self._test_started = time.monotonic()
        self._fixtures_with_nodes: set[pytest.FixtureDef] = set()

    def _usage(self) -> Usage:
        is_brief = time.monotonic() - self._test_started < BRIEF_SECONDS
        return self._meter.latest if is_brief else self._meter.sample()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logstart(self) -> None:
        self._test_started = time.monotonic()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Iterator[None]:
        """Remember the fixtures whose nodes serve later tests, which start none themselves."""
        if fixturedef.scope == "function":
            return (yield)
        nodes = self._meter.sample().nodes
        try:
            return (yield)
        finally:
            if self._meter.sample().nodes > nodes:
                self._fixtures_with_nodes.add(fixturedef)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> Iterator[None]:
        try:
            yield
        finally:
            total = self._usage()
            usage, self._reported = total - self._reported, total
            item.user_properties += [("usage", tuple(usage)), ("overhead", tuple(self._collection))]
            self._collection = Usage()
        fixtures = {definitions[-1] for definitions in item._fixtureinfo.name2fixturedefs.values()}
        has_node = usage.nodes or fixtures & self._fixtures_with_nodes
        if has_node and not SLOW_MARKERS & {marker.name for marker in item.iter_markers()}:
            pytest.fail("this test needs a node: mark it as `node`", pytrace=False)


class Table:
    """Runs where the reports arrive."""

    def __init__(self) -> None:
        self._usage: defaultdict[str, Usage] = defaultdict(Usage)
        self._tests: Counter[str] = Counter()
        self._overhead = Usage()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        properties = dict(report.user_properties)
        if "usage" in properties:
            module = report.nodeid.partition("::")[0]
            self._usage[module] += Usage(*properties["usage"])
            self._tests[module] += 1
            self._overhead += Usage(*properties["overhead"])

    def _row(self, modules: Iterable[str]) -> tuple[Usage, int]:
        modules = list(modules)
        usage = sum((self._usage[module] for module in modules), Usage())
        return usage, sum(self._tests[module] for module in modules)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if terminalreporter.config.pluginmanager.has_plugin("dsession"):
            self._overhead += Usage(time.process_time())
        directories = defaultdict(list)
        for module in self._usage:
            directories[str(PurePath(*PurePath(module).parent.parts[:2]))].append(module)
        by_directory = {name: self._row(modules) for name, modules in directories.items()}
        by_directory[OVERHEAD] = self._overhead, 0
        usage, tests = self._row(self._usage)
        by_module = {module: self._row([module]) for module in self._usage}
        terminalreporter.section("costs")
        for heading, rows in (
            ("Directory", [*costliest(by_directory), ("total", (usage + self._overhead, tests))]),
            ("Module", costliest(by_module)[:MODULES_SHOWN]),
        ):
            terminalreporter.line(f"{heading:<48}{'CPU seconds':>12}{'Nodes':>7}{'Tests':>7}")
            for name, ((cpu_seconds, nodes), count) in rows:
                terminalreporter.line(f"{name:<48}{cpu_seconds:>12.0f}{nodes:>7}{count or '':>7}")
            terminalreporter.line("")


def costliest(rows: dict[str, tuple[Usage, int]]) -> list[tuple[str, tuple[Usage, int]]]:
    return sorted(rows.items(), key=lambda row: row[1], reverse=True)
