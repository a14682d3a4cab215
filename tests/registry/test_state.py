"""Replay of `_schemas` records, including those written by other registries."""

from __future__ import annotations

import json

import pytest

from headrace.registry import records
from headrace.registry.records import Key
from headrace.registry.state import State


def schema(subject, version, id_, text='"int"', **extra):
    key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
    value = {"subject": subject, "version": version, "id": id_, "schema": text, **extra}
    return json.dumps(key, separators=(",", ":")), json.dumps(value)


def replay(*changes):
    state = State()
    for offset, (key, value) in enumerate(changes):
        state.apply(offset, key, value)
    return state


def numbers(state, subject, **filters):
    return [version.number for version in state.versions(subject, **filters)]


def test_keys_match_confluent_byte_for_byte():
    for key, text in [
        (Key("SCHEMA", "a", 2), '{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}'),
        (Key("CONFIG"), '{"keytype":"CONFIG","magic":0}'),
        (Key("MODE", "ä"), '{"keytype":"MODE","subject":"ä","magic":0}'),
        (Key("DELETE_SUBJECT", "a"), '{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}'),
        (
            Key("CONTEXT", context=".x"),
            '{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0}',
        ),
    ]:
        assert records.write_key(key) == text
        assert records.read_key(text) == key


def test_value_fields_match_confluent():
    state = replay(schema("a", 1, 7))
    key, value = state.put_version(state.latest("a"), deleted=True)
    assert key == '{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}'
    assert value == '{"subject":"a","version":1,"id":7,"schema":"\\"int\\"","deleted":true}'


@pytest.mark.parametrize(
    "key",
    [
        # Karapace, and Confluent's registry before 2021
        '{"keytype":"CONFIG","subject":null,"magic":0}',
        '{"magic":0,"keytype":"CONFIG","subject":null}',
        # Redpanda
        '{"keytype":"CONFIG","magic":0,"seq":3,"node":1}',
    ],
)
def test_tombstone_repeats_the_original_key(key):
    state = replay((key, '{"compatibilityLevel":"FULL"}'))
    assert state.setting("a", "compatibilityLevel") == "FULL"
    deletions = state.remove(Key("CONFIG"))
    assert (key, None) in deletions
    for change in deletions:
        state.apply(9, *change)
    assert state.setting("a", "compatibilityLevel") is None


def test_a_subject_is_deleted_up_to_a_version():
    deletion = (
        '{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}',
        '{"subject":"a","version":2}',
    )
    state = replay(schema("a", 1, 1), schema("a", 2, 2, '"long"'), deletion, schema("a", 3, 1))
    assert numbers(state, "a") == [3]
    assert numbers(state, "a", deleted=True) == [1, 2, 3]


def test_purge_removes_only_soft_deleted_versions():
    purge = ('{"keytype":"CLEAR_SUBJECT","subject":"a","magic":0}', '{"subject":"a"}')
    state = replay(schema("a", 1, 1, deleted=True), schema("a", 2, 1), purge)
    assert numbers(state, "a", deleted=True) == [2]


def test_old_settings_take_their_subject_from_the_key():
    state = replay(
        ('{"keytype":"CONFIG","subject":"a","magic":0}', '{"compatibilityLevel":"NONE"}'),
        ('{"keytype":"MODE","subject":"a","magic":0}', '{"mode":"READONLY"}'),
    )
    assert state.configs["a"] == {"compatibilityLevel": "NONE"}
    assert state.modes == {"a": "READONLY"}


def test_malformed_records_are_logged_and_skipped(caplog):
    state = replay(
        ("not JSON", "{}"),
        (None, None),
        ('{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}', '{"subject":"a"}'),
        ('{"keytype":"NOOP","magic":0}', None),
        ('{"keytype":"SOMETHING_NEW","magic":0}', "{}"),
        schema("a", 1, 1),
        schema("b", 1, 1, '"long"'),
        schema("b", 2, 2, '"long"'),
    )
    assert (numbers(state, "a"), numbers(state, "b")) == ([1], [2])
    assert "another schema has the id 1" in caplog.text
    assert "_schemas record: offset=0" in caplog.text


def test_id_is_removed_with_its_last_version():
    tombstone = (schema("a", 1, 1)[0], None)
    state = replay(schema("a", 1, 1), schema("b", 1, 1), tombstone)
    assert [version.subject for version in state.versions_by_id(".", 1)] == ["b"]
    state.apply(9, schema("b", 1, 1)[0], None)
    assert not state.versions_by_id(".", 1)
    assert not state.subjects


def test_contexts_have_separate_ids():
    state = replay(schema("a", 1, 1), schema(":.x:a", 1, 1, '"long"'))
    assert state.versions_by_id(".", 1)[0].content.text == '"int"'
    assert state.versions_by_id(".x", 1)[0].content.text == '"long"'
    assert state.scopes(":.x:a") == [":.x:a", ":.x:", ":.__GLOBAL:"]
    assert state.scopes("a") == ["a", "", ":.__GLOBAL:"]
