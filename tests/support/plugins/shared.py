"""A pytest plugin for servers that modules share, and that stop once no later module needs them.

A fixture with session scope would keep its nodes running until the last test has ended.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

# By fixture name: the value, and how to stop it.
running: dict[str, tuple[Any, contextlib.ExitStack]] = {}
# By test: the fixtures that it or a later test needs.
still_needed: dict[pytest.Item, frozenset[str]] = {}


def fixture(serve: Callable[[Path], Iterator[Any]]) -> Any:
    """Turn a generator, which gets a new directory, into a shared fixture of the same name."""
    name = serve.__name__

    def borrow(tmp_path_factory: pytest.TempPathFactory) -> Any:
        if name not in running:
            stack = contextlib.ExitStack()
            server = contextlib.contextmanager(serve)(tmp_path_factory.mktemp(name))
            running[name] = stack.enter_context(server), stack
        return running[name][0]

    borrow.__doc__ = serve.__doc__
    return pytest.fixture(borrow, scope="module", name=name)


def pytest_collection_finish(session: pytest.Session) -> None:
    needed: frozenset[str] = frozenset()
    for item in reversed(session.items):
        if not needed.issuperset(item.fixturenames):
            needed = needed.union(item.fixturenames)
        still_needed[item] = needed


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
    try:
        return (yield)
    finally:
        if nextitem is None or nextitem.path != item.path:
            stop(running.keys() - still_needed.get(nextitem, frozenset()))


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish() -> None:
    """Stop the servers of a run that ends early."""
    stop(set(running))


def stop(names: set[str]) -> None:
    with contextlib.ExitStack() as stack:
        for name in names:
            stack.push(running.pop(name)[1])
