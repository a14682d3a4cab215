"""Describe the engine's plan of a failback."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.cluster.links import UNCOMPARED
from headrace.links.models import LinkFailback
from headrace.words import abridged

if TYPE_CHECKING:
    from headrace.bridge.generated.models import FailbackPlan, FailbackWarning

ABANDON = "make them writable again with: headrace link failover {name} --topic TOPIC"
CAUSES = {
    "inexact_copy": "the other cluster's copy was not exact, so review the saved records: {detail}",
    "never_mirrored": "the other cluster has no copy of these topics; they stay writable here and "
    "are not saved, so copy them by hand",
    "deleted_there": "deleted in the other cluster, but still writable here; their records are "
    "not saved",
    "acls_differ": "their ACLs differ; this cluster gets those of the other, so repeat any change "
    "there that was not copied before the failover",
    "lost_records": "this cluster has lost records that were mirrored",
    "undecided": UNCOMPARED,
    "uncompared": "the first saved records could not be compared, so review them: they may have "
    "been mirrored, and be older than the promoted cluster's values. Keys whose tombstones have "
    "expired can stay alive",
    "expired": "unmirrored records have already expired or been deleted here, and cannot be saved",
    "vanished": f"the other cluster no longer has these topics; {ABANDON}",
}


def describe(name: str, plan: FailbackPlan) -> LinkFailback:
    def sentence(warning: FailbackWarning) -> str:
        cause = CAUSES[warning["cause"]].format(name=name, detail=warning["detail"])
        return f"{abridged(warning['subjects'])}: {cause}"

    return LinkFailback.model_validate({**plan, "warnings": map(sentence, plan["warnings"])})
