"""The node's engine configuration, errors, systemd notifications, properties and logging."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import socket
from pathlib import Path
from typing import Any

import pytest

from headrace import __version__
from headrace.bridge.client import Engine, load_engine
from headrace.cluster.api import KafkaAdmin
from headrace.cluster.errors import KafkaError
from headrace.cluster.kafka import ANONYMOUS, Kafka, User
from headrace.cluster.topic_spec import TopicSpec
from headrace.errors import (
    TABLE,
    AddressInUseError,
    ConfigurationError,
    DataDirectoryError,
    HeadraceError,
    InternalError,
    engine_error_from_json,
)
from headrace.node.engine_config import config_hash, engine_config, engine_config_json
from headrace.node.logs import JsonFormatter, TextFormatter
from headrace.node.main import explain
from headrace.node.properties import file_values, warn_about_overrides
from headrace.node.systemd import Notifier
from headrace.settings import Settings, check, parse
from headrace.settings.cluster_keys import CLUSTER_KEYS
from headrace.settings.table import REPLICATED_BATCH_MAX_BYTES, SHARDS_BY_DEFAULT_MAX, NodeSettings
from headrace.web.listener import bind

from support.doubles.fakeengine import FakeEngine
from support.nodes.freeport import free_port
from support.nodes.nodesettings import small_node

CONFIG = Path("/etc/headrace/headrace.yaml")
# Keys for which the engine has no meaningful default.
NODE_SPECIFIC = {
    "data_dir",
    "rpc_listen",
    "rpc_advertised",
    "kafka_advertised",
    "admin_advertised",
    "seeds",
    "cluster_properties",
    "shards",
    "config_hash",
    "listeners",
}
# A second setting that must change for a boundary value to be valid.
COMPANION_SETTINGS = {
    "raft_election_timeout_ms": "raft_heartbeat_interval_ms: 10",
    "raft_heartbeat_interval_ms": "raft_election_timeout_ms: 60000",
    "kafka_request_max_bytes": "message_max_bytes: 1024",
    "message_max_bytes": "kafka_request_max_bytes: 1073741824",
    "group_min_session_timeout_ms": "group_max_session_timeout_ms: 2147483647",
    "group_max_session_timeout_ms": "group_min_session_timeout_ms: 1",
}


def bounds() -> list[tuple[str, int]]:
    """Return the minimum and maximum of every numeric setting."""
    cases = []
    for name, field in NodeSettings.model_fields.items():
        limits: dict[str, Any] = {}
        for constraint in field.metadata:
            limits |= {
                key: getattr(constraint, key) for key in ("ge", "le") if hasattr(constraint, key)
            }
        cases += [(name, value) for value in limits.values()]
    return cases


@pytest.fixture
def settings(tmp_path) -> Settings:
    return small_node(tmp_path / "data")


class TestEngineConfig:
    def test_node_without_seeds_seeds_itself(self, settings):
        node = engine_config(settings)["node"]
        assert node["seeds"] == [node["rpc_advertised"]]
        assert node["data_dir"] == str(settings.headrace.data_directory)
        assert node["version"] == __version__

    def test_seeds_keep_their_order(self):
        seeds = [{"host": f"10.0.0.{n}", "port": 33145} for n in (3, 1, 2)]
        settings = Settings.model_validate({"headrace": {"seed_servers": seeds}})
        assert engine_config(settings)["node"]["seeds"] == seeds

    def test_hash_covers_node_settings_but_not_the_tuner(self):
        def digest(text: str) -> str:
            return config_hash(Settings.model_validate(json.loads(text)))

        base = digest("{}")
        assert digest("{}") == base
        assert digest('{"tuner": {"tune_network": false}}') == base
        assert digest('{"headrace": {"rack": "a"}}') != base

    def test_engine_accepts_every_key(self, settings):
        """The engine rejects unknown keys, which reveals drift between the two sides."""
        module = load_engine()
        module.Engine(engine_config_json(settings))
        invalid = engine_config(settings)
        invalid["node"]["surprise"] = 1
        with pytest.raises(module.EngineError) as caught:
            module.Engine(json.dumps(invalid))
        code, message, _ = caught.value.args
        assert code == "config_invalid"
        assert "surprise" in message


class TestBounds:
    """The settings table is the single source of defaults and bounds."""

    def test_engine_defaults_match_the_table(self):
        module = load_engine()
        engine_defaults = json.loads(module.DEFAULTS)
        for section, values in engine_config(Settings()).items():
            table_defaults = {
                key: value for key, value in values.items() if key not in NODE_SPECIFIC
            }
            assert table_defaults == {
                key: engine_defaults[section][key] for key in table_defaults
            }, section
        assert module.MAX_REPLICATED_BATCH_BYTES == REPLICATED_BATCH_MAX_BYTES

    @pytest.mark.parametrize(("name", "value"), bounds())
    def test_engine_accepts_boundary_values(self, name, value):
        text = f"headrace:\n  {name}: {value}\n"
        if name in COMPANION_SETTINGS:
            text += f"  {COMPANION_SETTINGS[name]}\n"
        load_engine().Engine(engine_config_json(check(parse(text, Path("f")))))

    def test_default_shard_count_is_capped(self, monkeypatch):
        monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(384)))
        assert engine_config(Settings())["node"]["shards"] == SHARDS_BY_DEFAULT_MAX
        load_engine().Engine(engine_config_json(Settings()))

    @staticmethod
    async def check_cluster(engine: Engine) -> None:
        """Check the defaults and bounds of the cluster properties in the file."""
        entries = await engine.call("cluster_config")
        effective = {entry["name"]: entry["value"] for entry in entries}
        table_defaults = file_values(Settings().headrace)
        assert table_defaults == {key: effective[key] for key in table_defaults}
        for name, value in bounds():
            if name in CLUSTER_KEYS and name != "message_max_bytes":
                change = {"set": {CLUSTER_KEYS[name]: str(value)}, "validate_only": True}
                await engine.call("set_cluster_config", change)
        too_large = {"set": {"message.max.bytes": "200000000"}}
        with pytest.raises(HeadraceError, match=r"message\.max\.bytes.*kafka_request_max_bytes"):
            await engine.call("set_cluster_config", too_large)


class TestErrors:
    def test_table_matches_the_engine_codes(self):
        assert set(load_engine().ERROR_CODES) == set(TABLE)

    def test_unknown_code_is_an_internal_error(self):
        error = engine_error_from_json('{"code": "new", "message": "m", "setting": ""}')
        assert isinstance(error, InternalError)
        assert "'new'" in str(error)

    def test_one_line_names_the_setting_its_value_and_the_file(self, settings):
        error = DataDirectoryError("other_cluster", "belongs to\nanother", "data_directory")
        directory = settings.headrace.data_directory
        line = explain(error, settings, CONFIG)
        assert line == f"belongs to another (headrace.data_directory: {directory}, in {CONFIG})"
        assert explain(HeadraceError("plain"), settings, CONFIG) == "plain"

    def test_bind_errors_name_the_cause(self):
        with socket.create_server(("127.0.0.1", 0)) as other:
            port = other.getsockname()[1]
            with pytest.raises(AddressInUseError, match=f"{port} is in use"):
                bind("127.0.0.1", port)
        with pytest.raises(AddressInUseError, match="not an address of this machine"):
            bind("192.0.2.1", port)


class TestSystemd:
    def test_messages_go_to_the_named_socket(self, tmp_path):
        path = tmp_path / "notify"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(path))
            notifier = Notifier({"NOTIFY_SOCKET": str(path), "WATCHDOG_USEC": "10000000"})
            notifier.ready("node 0 is ready")
            notifier.watchdog()
            notifier.stopping("leaving")
            messages = [manager.recv(1000).decode() for _ in range(3)]
        assert messages[0] == "READY=1\nSTATUS=node 0 is ready"
        assert messages[1] == "WATCHDOG=1"
        assert messages[2].startswith("STOPPING=1\n")
        assert notifier.watchdog_interval_s == 5

    def test_abstract_names(self):
        name = f"headrace-test-{free_port()}"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind("\0" + name)
            Notifier({"NOTIFY_SOCKET": f"@{name}"}).status("x")
            assert manager.recv(100) == b"STATUS=x"

    def test_without_systemd_nothing_is_sent(self, tmp_path):
        Notifier({}).ready("x")
        Notifier({"NOTIFY_SOCKET": str(tmp_path / "nobody")}).ready("x")
        assert Notifier({}).watchdog_interval_s is None
        assert Notifier({"WATCHDOG_USEC": "5", "WATCHDOG_PID": "1"}).watchdog_interval_s is None


class TestProperties:
    def test_file_values_are_strings_by_kafka_key(self, settings):
        values = file_values(settings.headrace)
        assert set(values) <= set(CLUSTER_KEYS.values())
        assert values["auto.create.topics.enable"] in {"true", "false"}
        assert values["num.partitions"] == "1"

    def compare(self, headrace: dict, effective: list[tuple[str, str, str]]) -> FakeEngine:
        node = Settings.model_validate({"headrace": headrace}).headrace
        overrides = {name: (value, source) for name, value, source in effective}
        engine = FakeEngine()
        engine.results["cluster_config"] = [
            dict(
                zip(
                    ("name", "value", "source"),
                    (key, *overrides.get(key, (file_values(node).get(key, "3"), "default"))),
                    strict=True,
                )
            )
            for key in CLUSTER_KEYS.values()
        ]
        engine._check = lambda _: None
        asyncio.run(warn_about_overrides(engine, node))
        return engine

    def test_file_values_are_passed_to_the_engine(self):
        config = engine_config(Settings.model_validate({"headrace": {"num_partitions": 6}}))
        assert config["node"]["cluster_properties"]["num.partitions"] == "6"
        assert "default.replication.factor" not in config["node"]["cluster_properties"]

    def test_overridden_file_value_is_logged(self, caplog):
        engine = self.compare({"num_partitions": 6}, [("num.partitions", "9", "cluster")])
        assert [op for op, _ in engine.calls] == ["cluster_config"]
        assert "headrace.num_partitions is 6" in caplog.text
        caplog.clear()
        self.compare({}, [("num.partitions", "9", "cluster")])
        assert not caplog.text, "a file that does not mention it is not in conflict"


def test_log_format_matches_the_engine():
    record = logging.LogRecord("headrace.node", logging.WARNING, "", 1, "n %d", (1,), None)
    record.created = 0.5
    line = "1970-01-01T00:00:00.500000Z  WARN headrace.node: n 1"
    assert TextFormatter().format(record) == line
    fields = json.loads(JsonFormatter().format(record))
    assert fields["target"] == "headrace.node"
    assert (fields["level"], fields["message"]) == ("WARN", "n 1")


@pytest.mark.node
class TestBridge:
    """The real engine in this process, as a single-node cluster."""

    def test_engine_lifecycle(self, settings):
        async def scenario() -> None:
            engine = Engine(engine_config_json(settings))
            assert engine.status()["state"] == "created"
            with pytest.raises(HeadraceError, match="created"):
                await engine.call("brokers")
            await engine.start()
            await engine.call("wait_ready", {"timeout_ms": 30_000}, timeout_s=60)
            (node,) = await engine.call("brokers")
            assert node["id"] == engine.status()["node_id"] == 0
            admin = KafkaAdmin(Kafka(engine, User(ANONYMOUS, "127.0.0.1")))
            assert await admin.topics.create(TopicSpec("t", 2)) == TopicSpec("t", 2, 1)
            with pytest.raises(KafkaError) as caught:
                await admin.topics.create(TopicSpec("no/slash"))
            assert caught.value.name == "INVALID_TOPIC_EXCEPTION"
            listings = await asyncio.gather(*(engine.call("topics") for _ in range(200)))
            assert all([t["name"] for t in topics] == ["t"] for topics in listings)
            assert "headrace_" in engine.metrics()
            await TestBounds.check_cluster(engine)
            with pytest.raises(HeadraceError, match="unknown operation 'dance'"):
                await engine.call("dance")
            with pytest.raises(HeadraceError, match="unknown field"):
                await engine.call("brokers", {"colour": "blue"})
            await engine.stop()
            with pytest.raises(HeadraceError, match="stopped"):
                await engine.call("brokers")
            engine.close()

        asyncio.run(scenario())

    def test_status_does_not_block_during_a_slow_start(self, settings):
        """A blocking call would stall the event loop, which also pings systemd's watchdog."""
        directory = settings.headrace.data_directory
        directory.mkdir()
        identity = directory / "identity.json"
        # Built first, because seed matching also reads this file.
        configuration = engine_config_json(settings)
        # Opening a FIFO for reading blocks until it has a writer.
        os.mkfifo(identity)

        def unblock() -> None:
            # The engine may have read an empty file and closed it already.
            with contextlib.suppress(BrokenPipeError):
                identity.write_text("{")

        async def scenario() -> None:
            engine = Engine(configuration)
            starting = asyncio.create_task(engine.start())
            while True:
                await asyncio.sleep(0.01)
                if engine.status()["state"] == "opening":
                    break
            assert not engine.status()["ready"]
            assert engine.metrics() == ""
            await asyncio.get_running_loop().run_in_executor(None, unblock)
            with pytest.raises(HeadraceError, match=r"identity\.json"):
                await starting
            await engine.stop()
            engine.close()

        asyncio.run(scenario())

    def test_locked_directory_and_port_conflict_are_reported(self, settings):
        async def assert_start_fails(
            configuration: str, kind: type[HeadraceError], message: str
        ) -> None:
            engine = Engine(configuration)
            with pytest.raises(kind, match=message):
                await engine.start()
            await engine.stop()
            engine.close()

        async def scenario() -> None:
            first = Engine(engine_config_json(settings))
            await first.start()
            other = engine_config(settings)
            port = other["kafka"]["listeners"][0]["port"]
            other["kafka"]["listeners"][0]["port"] = free_port()
            rpc = {"host": "127.0.0.1", "port": free_port()}
            other["node"] |= {"rpc_listen": rpc, "rpc_advertised": rpc, "seeds": [rpc]}
            await assert_start_fails(
                json.dumps(other), DataDirectoryError, "in use by another process"
            )
            other["node"]["data_dir"] += "-2"
            other["kafka"]["listeners"][0]["port"] = port
            await assert_start_fails(json.dumps(other), AddressInUseError, f"{port} is in use")
            await first.stop()
            first.close()

        asyncio.run(scenario())

    def test_invalid_configuration_names_the_setting(self, settings):
        async def scenario() -> None:
            invalid = engine_config(settings)
            invalid["node"]["election_timeout_ms"] = 1
            with pytest.raises(ConfigurationError) as caught:
                Engine(json.dumps(invalid))
            assert caught.value.setting == "raft_election_timeout_ms"

        asyncio.run(scenario())
