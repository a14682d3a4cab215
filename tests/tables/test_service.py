"""The node's side of tables, where a real cluster cannot provide the situation."""

import asyncio

import pytest

from headrace.bridge.peers import Peers
from headrace.cluster.generated.error_codes import ErrorCode
from headrace.errors import RefusedError, UnavailableError
from headrace.tables import holds, process
from headrace.tables.definition import Checkpoint, Entry
from headrace.tables.host import describe_topic
from headrace.tables.service import Tables
from headrace.tables.state import State, entry_record
from headrace.tables.status import status_of
from headrace.transforms.catalog import Catalog

from support.doubles.fakeengine import FakeEngine
from support.doubles.memorynode import MemoryNode


@pytest.fixture
def entry(tmp_path):
    return MemoryNode(tmp_path).entry


def test_without_the_package_the_commands_say_what_to_install(entry, tmp_path, monkeypatch):
    monkeypatch.setattr(process, "find_spec", lambda _: None)
    engine = FakeEngine()
    with pytest.raises(RefusedError, match=r"install version .* of the package headrace-tables"):
        asyncio.run(Tables(engine, Peers(engine), tmp_path).create(entry.definition, entry.owner))
    assert "headrace-tables" in status_of(entry, Checkpoint(), entry.cluster_uuid, None).error


def test_a_topic_is_deleted_only_if_this_node_agrees_with_the_controller(monkeypatch):
    engine = FakeEngine()
    monkeypatch.setattr(engine, "status", lambda: {"controller_id": 1})
    # What a controller responds between its restart and the replay of its log.
    unknown = {"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    engine.results["kafka_request"] = {"topics": [unknown]}
    with pytest.raises(UnavailableError, match="different metadata"):
        asyncio.run(describe_topic(engine, "flights"))
    assert asyncio.run(describe_topic(engine, "deleted")) is None


def test_a_restored_cluster_shows_the_originals_tables_as_stopped(entry):
    assert status_of(entry, Checkpoint(), "another", {}).state == "stopped"


def test_transforms_ignore_tables_and_tables_keep_unknown_fields(entry):
    key, value = entry_record(Entry(**dict(entry), from_a_later_release=1))
    transforms, tables = Catalog(), State()
    for state in (transforms, tables):
        state.apply(0, key, value)
    assert not transforms.transforms
    paused = tables.require("t").model_copy(update={"is_paused": True})
    assert "from_a_later_release" in entry_record(paused)[1]


@pytest.mark.parametrize("content", ["", "{}", '[{"group": 1}]'])
def test_a_damaged_file_of_holds_does_not_prevent_a_start(tmp_path, content):
    (tmp_path / holds.FILE_NAME).write_text(content)
    assert holds.saved_holds(tmp_path) == []
