"""The public keys of an identity provider: the engine checks tokens with them."""

from __future__ import annotations

import asyncio
import json
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx

from headrace.errors import EngineError
from headrace.web.trust import trust

if TYPE_CHECKING:
    from headrace.bridge.client import Engine

log = logging.getLogger(__name__)

REFRESH_S = 3600
# A token with an unknown key has them read anew, yet strangers must not have us ask all the time.
ASKED_AGAIN_AFTER_S = 60
RETRY_S = 10
TIMEOUT_S = 10
LOOKED_EVERY_S = 1
FILE_MAX_BYTES = 1024 * 1024


class TokenKeys:
    """Keeps the engine's keys as the provider publishes them."""

    def __init__(self, source: str, engine: Engine) -> None:
        """`source` is a URL or a file."""
        self._source = source
        self._engine = engine

    async def follow(self) -> None:
        """Reads them now, each hour, and when one is missing. A provider that is down stops nobody.

        The keys of before go on counting.
        """
        said = ""
        while True:
            try:
                await self._engine.call("set_token_keys", {"keys": await self._read()})
                log.info("the identity provider's keys were read from %s", self._source)
                said = ""
                await self._until_due()
            except (httpx.HTTPError, OSError, ValueError, EngineError) as error:
                if str(error) != said:
                    said = str(error)
                    log.warning("no keys for tokens from %s: %s", self._source, said)
                await asyncio.sleep(RETRY_S)

    async def _until_due(self) -> None:
        await asyncio.sleep(ASKED_AGAIN_AFTER_S)
        for _ in range(ASKED_AGAIN_AFTER_S, REFRESH_S, LOOKED_EVERY_S):
            if self._engine.status()["lacks_token_key"]:
                return
            await asyncio.sleep(LOOKED_EVERY_S)

    async def _read(self) -> Any:
        if self._source.startswith("/"):
            return json.loads(await asyncio.to_thread(Path(self._source).read_bytes))
        # the machine's authorities, as all that runs on it trusts them
        trusted = trust()
        async with (
            httpx.AsyncClient(timeout=TIMEOUT_S, verify=trusted) as client,
            client.stream("GET", self._source) as answer,
        ):
            answer.raise_for_status()
            body = b""
            async for part in answer.aiter_bytes():
                body += part
                if len(body) > FILE_MAX_BYTES:
                    raise ValueError(f"the answer has more than {FILE_MAX_BYTES} bytes")
            return json.loads(body)
