"""The proxy's paths, by what they are about."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

from fastapi import Depends, Path, Request
from pydantic import BaseModel, ConfigDict

from headrace.cluster.kafka import Kafka, User
from headrace.proxy.errors import NO_PARTITION, ProxyError
from headrace.proxy.logins import Login
from headrace.web.login import names_of

if TYPE_CHECKING:
    from headrace.proxy.service import Proxy

ANYBODY = ("User:ANONYMOUS",)
INT_MAX, LONG_MAX = 2**31 - 1, 2**63 - 1


class Model(BaseModel):
    """What all bodies share: a name that nobody knows is refused, not passed over."""

    model_config = ConfigDict(extra="forbid", populate_by_name=True)


def proxy_of(request: Request) -> Proxy:
    """What serves this port."""
    found: Proxy = request.app.state.proxy
    return found


async def known_user(proxy: Proxy, host: str, login: str) -> User:
    """Who comes from there with this `Authorization`. Raises HTTPException."""
    host = host.partition("%")[0] or "127.0.0.1"
    if not proxy.settings.login:
        return User(ANYBODY, host)
    return User(tuple(await names_of(login, host, proxy.engine)), host)


async def login_of(request: Request, token: str | None = None) -> Login:
    """Authenticate the request by its header, or by `token`. Raises HTTPException."""
    proxy, host = proxy_of(request), request.client.host if request.client else ""
    header = request.headers.get("authorization") or (f"Bearer {token}" if token else "")
    user = await known_user(proxy, host, header)
    return Login(user, header if proxy.settings.login else None, proxy.engine, proxy.login_checks)


async def user_of(request: Request) -> User:
    """Return the authenticated user. Raises HTTPException."""
    return (await login_of(request)).user


async def _login(request: Request) -> Login:
    return await login_of(request)


Authenticated = Annotated[Login, Depends(_login)]


async def _kafka(login: Authenticated) -> Kafka:
    return Kafka(login.engine, login.user)


def base_url(request: Request) -> str:
    """Where the client reaches the proxy."""
    told = proxy_of(request).settings.public_url
    return told.rstrip("/") if told else f"{request.url.scheme}://{request.url.netloc}"


Who = Annotated[User, Depends(user_of)]
AsUser = Annotated[Kafka, Depends(_kafka)]
TopicName = Annotated[str, Path(description="The topic.")]
PartitionNumber = Annotated[int, Path(description="The partition's number.", ge=0, le=INT_MAX)]


def partition_of(topic: dict[str, Any], number: int) -> dict[str, Any]:
    """A partition in what Metadata says of its topic. Raises ProxyError."""
    for partition in topic["partitions"]:
        if partition["partition_index"] == number:
            found: dict[str, Any] = partition
            return found
    raise ProxyError(NO_PARTITION, f"Partition {number} of topic {topic['name']} not found.")
