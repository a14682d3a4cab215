"""Loads the identity provider's public keys (JWKS), which the engine uses to verify tokens."""

from __future__ import annotations

import asyncio
import json
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx

from headrace.errors import EngineError
from headrace.readers.textfile import read_json
from headrace.retry import LogOnce
from headrace.web.trust import trust

if TYPE_CHECKING:
    from headrace.bridge.client import Engine

log = logging.getLogger(__name__)

REFRESH_S = 3600
# A token with an unknown key triggers a refresh, so unauthenticated clients must be rate-limited.
MIN_REFRESH_S = 60
RETRY_S = 10
TIMEOUT_S = 10
POLL_INTERVAL_S = 1
FILE_MAX_BYTES = 1024 * 1024


class TokenKeys:
    def __init__(self, source: str, engine: Engine) -> None:
        """`source` is a URL or a file."""
        self._source = source
        self._engine = engine

    async def run(self) -> None:
        """Load the keys now, hourly, and when one is missing. On failure, keep the old keys."""
        errors = (httpx.HTTPError, OSError, ValueError, EngineError)
        attempt = LogOnce(log.warning, f"cannot load token keys from {self._source}", *errors)
        while True:
            with attempt:
                await self._engine.set_token_keys(keys=await self._read())
                log.info("loaded token keys from %s", self._source)
                await self._until_due()
                continue
            await asyncio.sleep(RETRY_S)

    async def _until_due(self) -> None:
        await asyncio.sleep(MIN_REFRESH_S)
        for _ in range(MIN_REFRESH_S, REFRESH_S, POLL_INTERVAL_S):
            if self._engine.status()["lacks_token_key"]:
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _read(self) -> Any:
        if self._source.startswith("/"):
            return await asyncio.to_thread(read_json, Path(self._source))
        async with (
            httpx.AsyncClient(timeout=TIMEOUT_S, verify=trust()) as client,
            client.stream("GET", self._source) as response,
        ):
            response.raise_for_status()
            body = b""
            async for chunk in response.aiter_bytes():
                body += chunk
                if len(body) > FILE_MAX_BYTES:
                    raise ValueError(f"the response exceeds {FILE_MAX_BYTES} bytes")
            return json.loads(body)
