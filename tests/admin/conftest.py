"""The admin application on a fake engine."""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Any

import httpx
import pytest

from headrace.admin import AdminState, create_app

from support.doubles.fakeengine import FakeEngine

if TYPE_CHECKING:
    from collections.abc import Callable

    Send = Callable[..., httpx.Response]


@pytest.fixture
def state() -> AdminState:
    return AdminState(FakeEngine(), phase="ready")


@pytest.fixture(scope="session")
def router():
    """The routes, which have no state and take longer to build than most tests take to run."""
    return create_app(AdminState(FakeEngine())).router


@pytest.fixture
def send(state: AdminState, router) -> Send:
    """Send a request in-process: `send("GET", "/v1/brokers")`."""

    # Built on first use, so that a test can change the settings beforehand.
    @functools.cache
    def app():
        application = create_app(state)
        application.router = router
        return application

    async def request(method: str, path: str, **options: Any) -> httpx.Response:
        transport = httpx.ASGITransport(app(), raise_app_exceptions=False)
        async with httpx.AsyncClient(transport=transport, base_url="http://node") as client:
            return await client.request(method, path, **options)

    return lambda method, path, **options: asyncio.run(request(method, path, **options))
