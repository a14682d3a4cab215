"""Where a node's own login counts."""

from __future__ import annotations

import pytest

from headrace.cli.clients.config import client_settings


@pytest.fixture(autouse=True)
def node(tmp_path, monkeypatch):
    """A node whose file names two brokers."""
    (tmp_path / "headrace.yaml").write_text("headrace: {}\n")
    brokers = "bootstrap.servers=10.0.0.1:9093,[fd00::2]:9093\n"
    (tmp_path / "client.properties").write_text(f"{brokers}sasl.username=admin\n")
    monkeypatch.setenv("HEADRACE_CONFIG", str(tmp_path / "headrace.yaml"))
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("address", "counts"),
    [
        ("10.0.0.1:9093", True),
        ("https://10.0.0.1:8081", True),
        ("https://[fd00::2]:8081", True),
        # Others would read the password on its way.
        ("http://10.0.0.1:8081", False),
        ("10.0.0.1:9092", False),
        ("https://10.0.0.3:8081", False),
    ],
)
def test_a_login_is_for_its_cluster_s_encrypted_ports(address, counts):
    assert (client_settings([address]) == {"sasl.username": "admin"}) is counts
