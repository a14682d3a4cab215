"""What records of `_schemas` mean, whoever wrote them."""

from __future__ import annotations

import json

import pytest

from headrace.registry import records
from headrace.registry.records import Key
from headrace.registry.state import State


def schema(subject, version, id_, text='"int"', **more):
    key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
    value = {"subject": subject, "version": version, "id": id_, "schema": text, **more}
    return json.dumps(key, separators=(",", ":")), json.dumps(value)


def after(*changes):
    state = State()
    for offset, (key, value) in enumerate(changes):
        state.apply(offset, key, value)
    return state


def numbers(state, subject, **which):
    return [version.number for version in state.versions(subject, **which)]


def test_keys_are_confluent_s_to_the_byte():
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


def test_a_value_has_confluent_s_fields():
    state = after(schema("a", 1, 7))
    key, value = state.put_version(state.latest("a"), deleted=True)
    assert key == '{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}'
    assert value == '{"subject":"a","version":1,"id":7,"schema":"\\"int\\"","deleted":true}'


@pytest.mark.parametrize(
    "written",
    [
        # Karapace, and Confluent's registry before 2021
        '{"keytype":"CONFIG","subject":null,"magic":0}',
        '{"magic":0,"keytype":"CONFIG","subject":null}',
        # Redpanda
        '{"keytype":"CONFIG","magic":0,"seq":3,"node":1}',
    ],
)
def test_a_deletion_repeats_the_key_as_others_wrote_it(written):
    state = after((written, '{"compatibilityLevel":"FULL"}'))
    assert state.setting("a", "compatibilityLevel") == "FULL"
    deletions = state.remove(Key("CONFIG"))
    assert (written, None) in deletions
    for change in deletions:
        state.apply(9, *change)
    assert state.setting("a", "compatibilityLevel") is None


def test_a_subject_is_deleted_up_to_a_version():
    deletion = (
        '{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}',
        '{"subject":"a","version":2}',
    )
    state = after(schema("a", 1, 1), schema("a", 2, 2, '"long"'), deletion, schema("a", 3, 1))
    assert numbers(state, "a") == [3]
    assert numbers(state, "a", deleted=True) == [1, 2, 3]


def test_a_purge_takes_only_what_was_deleted():
    purge = ('{"keytype":"CLEAR_SUBJECT","subject":"a","magic":0}', '{"subject":"a"}')
    state = after(schema("a", 1, 1, deleted=True), schema("a", 2, 1), purge)
    assert numbers(state, "a", deleted=True) == [2]


def test_old_settings_take_their_subject_from_the_key():
    state = after(
        ('{"keytype":"CONFIG","subject":"a","magic":0}', '{"compatibilityLevel":"NONE"}'),
        ('{"keytype":"MODE","subject":"a","magic":0}', '{"mode":"READONLY"}'),
    )
    assert state.configs["a"] == {"compatibilityLevel": "NONE"}
    assert state.modes == {"a": "READONLY"}


def test_what_makes_no_sense_is_passed_over_with_a_line_in_the_log(caplog):
    state = after(
        ("no JSON", "{}"),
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
    assert "record 0 of _schemas" in caplog.text


def test_the_last_holder_takes_the_id_with_it():
    gone = (schema("a", 1, 1)[0], None)
    state = after(schema("a", 1, 1), schema("b", 1, 1), gone)
    assert [version.subject for version in state.holders(".", 1)] == ["b"]
    state.apply(9, schema("b", 1, 1)[0], None)
    assert not state.holders(".", 1)
    assert not state.subjects


def test_contexts_count_their_own_ids():
    state = after(schema("a", 1, 1), schema(":.x:a", 1, 1, '"long"'))
    assert state.holders(".", 1)[0].content.text == '"int"'
    assert state.holders(".x", 1)[0].content.text == '"long"'
    assert state.scopes(":.x:a") == [":.x:a", ":.x:", ":.__GLOBAL:"]
    assert state.scopes("a") == ["a", "", ":.__GLOBAL:"]
