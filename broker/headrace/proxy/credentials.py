"""Re-authentication for streams and consumers, which outlive the check of their first request."""

from __future__ import annotations

from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.errors import NOT_REACHABLE, RequestError
from headrace.errors import EngineError
from headrace.proxy.errors import UNAUTHENTICATED
from headrace.web.auth import authenticate

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User
    from headrace.proxy.singleflight import SingleFlight

# How often the credentials of an idle stream or consumer are checked.
IDLE_CHECK_S = 5.0


@dataclass(frozen=True)
class Credentials:
    """An authenticated user and the credentials that it presented."""

    user: User
    # The Authorization header; None if the listener does not authenticate.
    authorization: str | None = field(repr=False)
    engine: EngineApi
    checks: SingleFlight[User]

    async def verify(self) -> None:
        """Raise RequestError unless the credentials are still valid."""
        if self.authorization is None:
            return
        key = (self.authorization, self.user.host)
        try:
            await self.checks.run(key, lambda: authenticate(self.engine, *key))
        except HTTPException as error:
            if error.status_code != HTTPStatus.UNAUTHORIZED:
                raise RequestError(error.status_code, error.detail) from error
            message = "The credentials have expired or were revoked; authenticate again."
            raise RequestError(UNAUTHENTICATED, message) from error
        except EngineError as error:
            raise RequestError(NOT_REACHABLE, f"Cannot verify the credentials: {error}") from error
