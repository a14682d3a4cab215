"""The cluster's addresses. The defaults are those of `headrace dev up`."""

import os

BROKERS = os.getenv("KAFKA_BOOTSTRAP_SERVERS", "127.0.0.1:19092,127.0.0.1:19102,127.0.0.1:19112")
REGISTRY = os.getenv(
    "SCHEMA_REGISTRY_URL", "http://127.0.0.1:19095,http://127.0.0.1:19105,http://127.0.0.1:19115"
)
