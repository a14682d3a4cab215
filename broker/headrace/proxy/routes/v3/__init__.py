"""REST v3: the cluster as linked resources."""

from __future__ import annotations

from fastapi import APIRouter

from headrace.proxy.routes.v3 import acls, clusters, configs, groups, records, topics

router = APIRouter(prefix="/v3")
for module in (clusters, configs, topics, records, acls, groups):
    router.include_router(module.router)
