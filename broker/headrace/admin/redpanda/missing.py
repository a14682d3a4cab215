"""What Redpanda's tools ask for and Headrace does not have, and what to do instead."""

from __future__ import annotations

import re

PARTITION = r"/v1/partitions/[^/]+/[^/]+/[^/]+"
CANCEL = "DELETE /v1/moves ends all moves, kafka-reassign-partitions.sh --cancel some"

# The first pattern that fits the whole path counts.
INSTEAD = (
    (
        r"/v1/security/(?!(users|roles|acls)(/|$)).*",
        "headrace.token_login in the node's headrace.yaml says whose tokens count",
    ),
    (r"/v1/brokers/[^/]+/cancel_partition_moves", CANCEL),
    (rf"{PARTITION}/(cancel|unclean_abort)_reconfiguration", CANCEL),
    (r"/v1/partitions/rebalance_cores", "a node spreads its partitions over its threads by itself"),
    (
        r"/v1/partitions/force_recover_from_nodes|/v1/debug/partitions/.*/force_replicas",
        "`headrace partition recover` recovers a partition that has lost its majority",
    ),
    (
        rf"/v1/transactions?(/.*)?|{PARTITION}/(transactions|mark_transaction_expired)",
        "kafka-transactions.sh lists, describes and aborts transactions",
    ),
    (r"/v1/cluster/partitions/.*", "partitions cannot be disabled"),
    (rf"{PARTITION}/replicas/[^/]+", "a node spreads its partitions over its threads by itself"),
    (r"/v1/config", "`headrace config print` shows a node's properties"),
    (
        r"/v1/loggers|/v1/config/log_level/.*",
        "the log level is headrace.log_level in the node's headrace.yaml",
    ),
    (r"/v1/features/license", "Headrace needs no licence"),
    (r"/v1/features/.*", "kafka-features.sh raises the cluster's feature level"),
    (r"/v1/(cloud_storage|migrations)(/.*)?|/v1/topics/(un)?mount", "there is no tiered storage"),
    (
        r"/v1/(debug|usage|failure-probes|raft/recovery)(/.*)?",
        "GET /metrics and GET /v1/replicas say what a node does and holds",
    ),
    (r"/redpanda\.core\.admin\.v2\..*", "Redpanda's ConnectRPC services are not served"),
)


def instead_of(path: str) -> str | None:
    """What to do instead of asking for `path`; None if Redpanda does not have it either."""
    return next((text for pattern, text in INSTEAD if re.fullmatch(pattern, path)), None)
