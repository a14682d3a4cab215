"""Translates the node's settings to the engine's JSON configuration.

The engine rejects unknown keys (broker/engine/crates/pybridge/src/config.rs), and a test compares
its defaults and bounds with the settings table, so the two cannot drift apart.
"""

from __future__ import annotations

import hashlib
import json
import os
from typing import TYPE_CHECKING, Any

from headrace import __version__
from headrace.node.properties import file_values
from headrace.node.seeds import rpc_address
from headrace.tables.holds import saved_holds

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.settings import Settings
    from headrace.settings.addresses import Address, HostPort, KafkaListener, Listener, TlsFiles
    from headrace.settings.table import NodeSettings

HASH_CHARS = 16
SENDFILE_MIN_BYTES = 64 * 1024
STORAGE_CREDENTIALS = "storage-credentials"
REPLAY_CACHE = "kerberos.rcache"
# The Helm chart sets it.
INITIAL_AUTHORIZATION = "HEADRACE_INITIAL_AUTHORIZATION"


def config_hash(settings: Settings) -> str:
    """Return a short hash of the `headrace` section, whose settings take effect on restart."""
    text = json.dumps(settings.headrace.model_dump(mode="json"), sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:HASH_CHARS]


def engine_config(settings: Settings, config_path: Path | None = None) -> dict[str, Any]:
    """`config_path` is the file of the settings, beside which the default credentials are."""
    node = settings.headrace
    return {
        "node": _node(node, config_hash(settings)) | _storage(node, config_path),
        "kafka": _kafka(node),
        "log": {"level": node.log_level, "format": node.log_format},
        "process": {
            "stop_timeout_ms": node.shutdown_timeout_ms,
            "io_threads": node.kafka_threads or 0,
        },
    }


def engine_config_json(settings: Settings, config_path: Path | None = None) -> str:
    config = engine_config(settings, config_path)
    config["node"]["retention_holds"] = saved_holds(settings.headrace.data_directory)
    return json.dumps(config)


def _node(node: NodeSettings, digest: str) -> dict[str, Any]:
    rpc = _host_port(rpc_address(node))
    return {
        "node_id": node.node_id,
        "data_dir": str(node.data_directory),
        "rack": node.rack,
        "rpc_listen": _listen(node.rpc_server),
        "rpc_tls": node.rpc_tls,
        "tls": _tls_files(node.tls) if node.tls is not None else None,
        "rpc_advertised": rpc,
        "kafka_advertised": [_listener(listener) for listener in node.kafka_advertised()],
        "admin_advertised": _host_port(node.admin_advertised()),
        # A node without seeds is its own only seed.
        "seeds": [_host_port(seed) for seed in node.seed_servers] or [rpc],
        "cluster_properties": file_values(node) | _initial_properties(),
        "empty_seed_starts_cluster": node.empty_seed_starts_cluster,
        "shards": node.shard_count(),
        "election_timeout_ms": node.raft_election_timeout_ms,
        "heartbeat_ms": node.raft_heartbeat_interval_ms,
        "journal_bytes": node.journal_bytes,
        "tail_cache_bytes": node.tail_cache_bytes,
        "write_once_bytes": node.write_once_bytes,
        "write_buffer_bytes": node.write_buffer_bytes,
        "rpc_threads": node.rpc_threads,
        "rpc_data_connections": node.rpc_data_connections,
        "replication_buffer_bytes": node.replication_buffer_bytes,
        "background_min_bytes_per_second": node.background_min_bytes_per_second,
        "scrub_bytes_per_second": node.scrub_bytes_per_second,
        "disk_reserve_bytes": node.disk_reserve_bytes,
        "version": __version__,
        "config_hash": digest,
    }


def storage_credentials_file(node: NodeSettings, config_path: Path | None) -> str | None:
    file = node.storage_credentials_file
    if file is None and config_path is not None:
        file = config_path.absolute().with_name(STORAGE_CREDENTIALS)
    return str(file) if file else None


def _storage(node: NodeSettings, config_path: Path | None) -> dict[str, Any]:
    return {
        "storage_credentials_file": storage_credentials_file(node, config_path),
        "storage_cache_bytes": node.storage_cache_bytes,
    }


def _initial_properties() -> dict[str, str]:
    """Return the cluster properties that the engine applies to a new cluster only."""
    mode = os.environ.get(INITIAL_AUTHORIZATION)
    return {"authorization": mode} if mode else {}


def _kafka(node: NodeSettings) -> dict[str, Any]:
    return {
        "listeners": [_kafka_listener(node, listener) for listener in node.kafka_api],
        "socket_request_max_bytes": node.kafka_request_max_bytes,
        "max_connections": node.kafka_connections_max,
        "sendfile_min_bytes": SENDFILE_MIN_BYTES if node.kafka_sendfile else None,
        "max_fetch_sessions": node.kafka_fetch_sessions_max,
        "max_in_flight_requests_per_connection": node.kafka_in_flight_max,
        "connections_max_reauth_ms": node.kafka_connections_max_reauth_ms,
        "principal_mapping_rules": node.tls.principal_mapping_rules if node.tls else [],
        "tokens": node.token_login.model_dump(exclude={"keys"}) if node.token_login else None,
        "kerberos": _kerberos(node),
    }


def _kerberos(node: NodeSettings) -> dict[str, Any] | None:
    """Return None unless a listener needs the library."""
    if not node.kerberos or not any("GSSAPI" in _mechanisms(node, e) for e in node.kafka_api):
        return None
    replay_cache = str(node.data_directory / REPLAY_CACHE)
    return node.kerberos.model_dump(mode="json") | {"replay_cache": replay_cache}


def _mechanisms(node: NodeSettings, listener: KafkaListener) -> list[str]:
    return listener.mechanisms(tokens=bool(node.token_login), kerberos=bool(node.kerberos))


def _tls_files(tls: TlsFiles) -> dict[str, Any]:
    return tls.model_dump(mode="json", exclude={"principal_mapping_rules"})


def _host_port(endpoint: HostPort) -> dict[str, Any]:
    return {"host": endpoint.host, "port": endpoint.port}


def _listen(endpoint: Address) -> dict[str, Any]:
    return {"host": endpoint.address, "port": endpoint.port}


def _kafka_listener(node: NodeSettings, listener: KafkaListener) -> dict[str, Any]:
    tls = None
    if listener.is_encrypted() and node.tls is not None:
        tls = {**_tls_files(node.tls), "client_certificates": listener.client_certificates}
    return {**_listener(listener), "tls": tls, "sasl": _mechanisms(node, listener)}


def _listener(listener: Listener) -> dict[str, Any]:
    return {"name": listener.name, "host": listener.address, "port": listener.port}
