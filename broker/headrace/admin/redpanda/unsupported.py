"""Hints for the Redpanda routes that Headrace does not support."""

from __future__ import annotations

import re

PARTITION = r"/v1/partitions/[^/]+/[^/]+/[^/]+"
CANCEL = (
    "cancel all reassignments with DELETE /v1/moves, or individual ones with "
    "kafka-reassign-partitions.sh --cancel"
)

# The first pattern that matches the whole path applies.
HINTS = (
    (
        r"/v1/security/(?!(users|roles|acls)(/|$)).*",
        "configure token authentication with headrace.token_login in headrace.yaml",
    ),
    (r"/v1/brokers/[^/]+/cancel_partition_moves", CANCEL),
    (rf"{PARTITION}/(cancel|unclean_abort)_reconfiguration", CANCEL),
    (r"/v1/partitions/rebalance_cores", "partitions are assigned to threads automatically"),
    (
        r"/v1/partitions/force_recover_from_nodes|/v1/debug/partitions/.*/force_replicas",
        "`headrace partition recover` recovers a partition that has lost its majority",
    ),
    (
        rf"/v1/transactions?(/.*)?|{PARTITION}/(transactions|mark_transaction_expired)",
        "`headrace transaction` lists, describes and aborts transactions",
    ),
    (r"/v1/cluster/partitions/.*", "partitions cannot be disabled"),
    (rf"{PARTITION}/replicas/[^/]+", "partitions are assigned to threads automatically"),
    (r"/v1/config", "`headrace config print` shows a node's properties"),
    (
        r"/v1/loggers|/v1/config/log_level/.*",
        "set the log level with headrace.log_level in headrace.yaml",
    ),
    (r"/v1/features/license", "Headrace needs no license key"),
    (r"/v1/features/.*", "`headrace cluster finalize` raises the cluster's feature level"),
    (r"/v1/cloud_storage(/.*)?", "`headrace storage` manages tiered storage"),
    (
        r"/v1/migrations(/.*)?|/v1/topics/(un)?mount",
        "`headrace topic restore --from URL` copies a topic from another cluster's bucket",
    ),
    (
        r"/v1/(debug|usage|failure-probes|raft/recovery)(/.*)?",
        "use GET /metrics and GET /v1/replicas to inspect a node",
    ),
    (r"/redpanda\.core\.admin\.v2\..*", "Redpanda's ConnectRPC services are not supported"),
)


def hint_for(path: str) -> str | None:
    """Return the alternative to an unsupported Redpanda route; None for any other path."""
    return next((text for pattern, text in HINTS if re.fullmatch(pattern, path)), None)
