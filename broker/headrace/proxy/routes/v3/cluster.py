"""The cluster that a path names, and how its parts are written."""

from __future__ import annotations

from typing import Annotated, Any
from urllib.parse import quote

from fastapi import Depends, Path, Request

from headrace.cluster.kafka import Kafka
from headrace.proxy.errors import ProxyError
from headrace.proxy.routes import AsUser, base_url

PREFIX = "/clusters/{cluster_id}"


class Cluster:
    """The cluster, as a caller sees it."""

    def __init__(self, kafka: Kafka, about: dict[str, Any], url: str) -> None:
        """`about` is what DescribeCluster says."""
        self.kafka = kafka
        self.about = about
        self.id: str = about["cluster_id"]
        self._url = f"{url}/v3/clusters/{quote(self.id, safe='')}"

    def url(self, *parts: object) -> str:
        """The address of a part."""
        return "/".join([self._url, *(quote(str(part), safe="-") for part in parts)])

    def related(self, *parts: object) -> dict[str, str]:
        """A link to a part."""
        return {"related": self.url(*parts)}

    def item(self, kind: str, at: list[object], crn: str = "", **fields: Any) -> dict[str, Any]:
        """A part; `at` is its path, `crn` its name."""
        name = f"crn:///kafka={self.id}{f'/{crn}' if crn else ''}"
        metadata = {"self": self.url(*at), "resource_name": name}
        return {"kind": f"Kafka{kind}", "metadata": metadata, "cluster_id": self.id, **fields}

    def items(self, kind: str, at: list[object], data: list[dict[str, Any]]) -> dict[str, Any]:
        """A list of parts."""
        metadata = {"self": self.url(*at), "next": None}
        return {"kind": f"Kafka{kind}List", "metadata": metadata, "data": data}


async def cluster_of(request: Request, kafka: AsUser) -> Cluster:
    """The cluster of this node."""
    return Cluster(kafka, await kafka.call("DescribeCluster", {}), base_url(request))


async def _named(
    request: Request,
    kafka: AsUser,
    cluster_id: Annotated[str, Path(description="The cluster's id; /v3/clusters tells it.")],
) -> Cluster:
    found = await cluster_of(request, kafka)
    if cluster_id != found.id:
        raise ProxyError(404, f"Cluster {cluster_id} cannot be found.")
    return found


Here = Annotated[Cluster, Depends(cluster_of)]
Named = Annotated[Cluster, Depends(_named)]
