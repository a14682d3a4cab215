"""All requests of the oracle's script, in order."""

from __future__ import annotations

from typing import TYPE_CHECKING

import script_admin
import script_cluster
import script_dead_letters
import script_groups
import script_members
import script_records
import script_security
import script_shares
import script_transactions

if TYPE_CHECKING:
    from conversation import Step


def script() -> list[Step]:
    """Return all steps in order; later ones depend on earlier ones."""
    return [
        *script_admin.versions(),
        *script_admin.create_test_topics(),
        *script_groups.find_coordinator_steps()[:1],
        *script_admin.create_topic_steps(),
        *script_admin.metadata(),
        *script_records.steps(),
        *script_groups.steps(),
        *script_members.steps(),
        *script_shares.steps(),
        *script_dead_letters.steps(),
        *script_transactions.steps(),
        *script_security.steps(),
        *script_cluster.steps(),
        *script_admin.configs(),
        *script_admin.mutation_steps(),
        *script_records.last(),
    ]
