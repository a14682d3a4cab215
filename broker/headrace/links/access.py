"""Copy ACLs and quotas.

The link records what it copied before it creates it, and only ever changes or deletes that.
"""

from __future__ import annotations

import json
import logging
from typing import TYPE_CHECKING, Any

from headrace.cluster.access import Access
from headrace.cluster.errors import KafkaError, raise_for_error
from headrace.cluster.links import OWNED, Links
from headrace.cluster.partitions import Partitions
from headrace.errors import InvalidArgumentError, RefusedError
from headrace.links.acls import AclScope, check_enforcement, covers
from headrace.links.remote import batches, explain
from headrace.links.selection import Selection
from headrace.source.inventory import Acl

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.bridge.models import LinkView
    from headrace.cluster.kafka import Kafka
    from headrace.links.problems import Problems
    from headrace.links.remote import Remote

log = logging.getLogger(__name__)

# An entity as sorted (type, name) pairs, and the name of one of its limits.
QuotaKey = tuple[tuple[tuple[str, str | None], ...], str]
Quotas = dict[QuotaKey, float]
ANY, DENY = 1, 2
ANY_ACL = Acl(ANY, "", ANY, "", "", ANY, ANY)
SECURITY_DISABLED = 54
FILTER_FIELDS = (
    *("resource_type_filter", "resource_name_filter", "pattern_type_filter"),
    *("principal_filter", "host_filter", "operation", "permission_type"),
)
CREATION_FIELDS = (
    *("resource_type", "resource_name", "resource_pattern_type"),
    *("principal", "host", "operation", "permission_type"),
)


class AccessSync:
    def __init__(self, kafka: Kafka, remote: Remote, name: str) -> None:
        self._kafka = kafka
        self._access = Access(kafka.engine)
        self._links = Links(kafka.engine)
        self._remote = remote
        self._name = name
        # Remembered so that they are not proposed to the controller at every sync.
        self._rejected_acls: dict[Acl, str] = {}
        self._rejected_quotas: dict[tuple[QuotaKey, float], str] = {}

    def retry_rejected(self) -> None:
        self._rejected_acls.clear()
        self._rejected_quotas.clear()

    async def copy_acls(self, problems: Problems) -> None:
        response = await self._remote.call("DescribeAcls", _filter(ANY_ACL))
        if (code := response["error_code"]) not in {0, SECURITY_DISABLED}:
            cause = explain(code, "Describe on the cluster, or use --no-acls")
            problems.error("acls_not_synced", f"cannot read ACLs: {cause}")
            return
        source = _parse_acls(response)
        authorization = (await self._access.status())["authorization"]
        check_enforcement(authorization, source_has_acls=bool(source), problems=problems)
        link = await self._links.get(self._name)
        if code == SECURITY_DISABLED or not follows_source(link):
            return
        owned = {topic["name"] for topic in link["topics"] if topic["state"] in OWNED}
        mirrored = {topic["name"] for topic in link["topics"]} - owned
        topics = {topic["name"] for topic in await Partitions(self._kafka.engine).topics()}
        scope = AclScope(Selection(link["include"], link["exclude"]), mirrored, topics - mirrored)
        copied = {Acl(*fields) for fields in _recorded(link, "acl")}
        desired = scope.select(source, copied, problems)
        response = await self._kafka.call("DescribeAcls", _filter(ANY_ACL))
        raise_for_error(response)
        missing = desired - _parse_acls(response) - self._rejected_acls.keys()
        # Revoking access at the source after a switch must not lock out the clients here.
        dropped = {a for a in copied - desired if not any(covers(a, topic) for topic in owned)}
        await self._record("acl", copied | missing)
        # In this order, no client is briefly allowed more than before or after.
        await self._create_acls([acl for acl in missing if acl.permission == DENY])
        await self._delete_acls(sorted(dropped, key=lambda acl: acl.permission == DENY))
        await self._create_acls([acl for acl in missing if acl.permission != DENY])
        await self._record("acl", (copied | missing) - dropped - self._rejected_acls.keys())
        self._rejected_acls = {a: why for a, why in self._rejected_acls.items() if a in desired}
        for acl, reason in self._rejected_acls.items():
            problems.error("acl_rejected", f"cannot copy an ACL: {reason}", acl.resource_name)
        if missing or dropped:
            event = "copied ACLs: link=%s created=%d deleted=%d"
            log.info(event, self._name, len(missing - self._rejected_acls.keys()), len(dropped))

    async def _create_acls(self, acls: list[Acl]) -> None:
        for batch in batches(acls):
            creations = [dict(zip(CREATION_FIELDS, acl, strict=True)) for acl in batch]
            response = await self._kafka.call("CreateAcls", {"creations": creations})
            for acl, result in zip(batch, response["results"], strict=True):
                try:
                    raise_for_error(result)
                except KafkaError as error:
                    if error.is_retriable:
                        raise
                    self._rejected_acls[acl] = str(error)
            await self._audit_acls("POST", (acl for acl in batch if acl not in self._rejected_acls))

    async def _delete_acls(self, acls: list[Acl]) -> None:
        for batch in batches(acls):
            response = await self._kafka.call("DeleteAcls", {"filters": list(map(_filter, batch))})
            for result in response["filter_results"]:
                raise_for_error(result)
            await self._audit_acls("DELETE", batch)

    async def _audit_acls(self, method: str, acls: Iterable[Acl]) -> None:
        changes = ((acl.principal, acl._asdict()) for acl in acls)
        await self._links.audit(self._name, f"{method} acls", "acl", changes)

    async def copy_quotas(self, problems: Problems) -> None:
        request = {"components": [], "strict": False}
        response = await self._remote.call("DescribeClientQuotas", request)
        if code := response["error_code"]:
            cause = explain(code, "DescribeConfigs on the cluster, or use --no-quotas")
            problems.error("quotas_not_synced", f"cannot read quotas: {cause}")
            return
        link = await self._links.get(self._name)
        if not follows_source(link):
            return
        source = _parse_quotas(response)
        local = {
            (tuple(sorted(quota["entity"].items())), key): value
            for quota in await self._access.quotas()
            for key, value in quota["values"].items()
            if value is not None
        }
        copied = {(tuple(map(tuple, entity)), key) for entity, key in _recorded(link, "quota")}
        changes = self._quota_changes(source, local, copied, problems)
        await self._record("quota", copied | changes.keys())
        for key, change in changes.items():
            try:
                await self._access.set_quotas(dict(key[0]), {key[1]: change})
            except (InvalidArgumentError, RefusedError) as error:
                self._rejected_quotas[key, change or 0] = str(error)
                problems.warning("quota_not_copied", f"cannot copy a quota: {error}")
            else:
                copied.add(key)
                entity = ",".join(f"{kind}={name or '<default>'}" for kind, name in key[0])
                audited = [(entity, {key[1]: change})]
                await self._links.audit(self._name, "PUT quotas", "quota", audited)
        await self._record("quota", copied & source.keys())
        if changes:
            log.info("copied quotas: link=%s changes=%d", self._name, len(changes))

    def _quota_changes(
        self, source: Quotas, local: Quotas, copied: set[QuotaKey], problems: Problems
    ) -> dict[QuotaKey, float | None]:
        """Return the new values, where None deletes a quota."""
        changes: dict[QuotaKey, float | None] = dict.fromkeys(copied - source.keys())
        for key, value in source.items():
            if local.get(key) == value:
                continue
            if reason := self._rejected_quotas.get((key, value)):
                problems.warning("quota_not_copied", f"cannot copy a quota: {reason}")
            elif key in local and key not in copied:
                message = f"{key[1]} is not copied where this cluster has set its own value"
                problems.warning("quota_not_copied", message)
            else:
                changes[key] = value
        return changes

    async def _record(self, kind: str, entries: Iterable[Any]) -> None:
        current = (await self._links.get(self._name))["copied"]
        keys = {key for key in current if not key.startswith(f"{kind}:")}
        keys |= {f"{kind}:{json.dumps(entry, separators=(',', ':'))}" for entry in entries}
        if keys != set(current):
            await self._links.record_copied(self._name, keys)


def follows_source(link: LinkView) -> bool:
    """Return whether access is still copied. That ends when this cluster owns every topic."""
    return not link["topics"] or any(topic["state"] not in OWNED for topic in link["topics"])


def _recorded(link: LinkView, kind: str) -> list[Any]:
    entries = (key.partition(":") for key in link["copied"])
    return [json.loads(entry) for prefix, _, entry in entries if prefix == kind]


def _filter(acl: Acl) -> dict[str, Any]:
    return {name: value or None for name, value in zip(FILTER_FIELDS, acl, strict=True)}


def _parse_acls(response: dict[str, Any]) -> set[Acl]:
    return {
        Acl(
            *(resource[key] for key in ("resource_type", "resource_name", "pattern_type")),
            *(acl[key] for key in ("principal", "host", "operation", "permission_type")),
        )
        for resource in response["resources"]
        for acl in resource["acls"]
    }


def _parse_quotas(response: dict[str, Any]) -> Quotas:
    quotas = {}
    for entry in response["entries"] or ():
        entity = tuple(sorted((p["entity_type"], p["entity_name"]) for p in entry["entity"]))
        quotas.update({(entity, limit["key"]): limit["value"] for limit in entry["values"]})
    return quotas
