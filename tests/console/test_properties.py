"""The presentation of topic and cluster properties."""

from __future__ import annotations

import re

import httpx
import pytest

from headrace.console.properties import CHOICES, RETENTION_KEYS, describe_retention


@pytest.mark.parametrize(
    ("values", "text"),
    [
        (("delete", "604800000", "-1"), "7 d"),
        (("delete", "0", "1024"), "0 ms or 1.0 KiB per partition"),
        (("delete", "-1", "-1"), "Unlimited"),
        (("", "1000", "-1"), "Unlimited"),
        (("compact", "1000", "1024"), "Compacted"),
        (("compact,delete", "3600000", "-1"), "Compacted, 1 h"),
    ],
)
def test_retention_follows_the_cleanup_policy(values, text):
    assert describe_retention(dict(zip(RETENTION_KEYS, values, strict=True))) == text


@pytest.mark.parametrize("key", CHOICES)
def test_offered_choices_are_those_of_the_engine(dev_cluster, key):
    name = f"log.{key}" if key.startswith(("cleanup", "message")) else key
    url = f"http://{dev_cluster.node(0)['admin']}/v1/cluster_config"
    error = httpx.put(url, json={"upsert": {name: "?"}}, timeout=60).text
    assert all(word in error for choice in CHOICES[key] for word in choice.split(",")), error


def test_every_editable_cluster_property_can_be_saved(dev_cluster):
    node = dev_cluster.node(0)
    url = f"http://{node['admin']}/v1/cluster_config"
    values = httpx.get(url, timeout=60).json()
    editable = re.findall(
        r'aria-label="Edit (\S+)"', httpx.get(f"{node['console']}/properties", timeout=60).text
    )
    assert "log.retention.ms" in editable
    for name in editable:
        response = httpx.put(
            url, params={"dry_run": True}, json={"upsert": {name: values[name]}}, timeout=60
        )
        assert response.is_success, response.text
