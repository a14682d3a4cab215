"""The shared readers and parsers, without a cluster."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from headrace.cli.clients.endpoint import Service
from headrace.cli.clients.target import resolve
from headrace.cli.cluster import apply as cluster
from headrace.cli.cluster import backup
from headrace.cli.output import escape_lines, table
from headrace.cli.security import apply as security
from headrace.cli.transform.commands import _parse_from_offset
from headrace.cli.transform.samples import read_samples
from headrace.readers import textfile
from headrace.readers.client_properties import read_properties
from headrace.readers.dates import parse_time_ms
from headrace.readers.textfile import InputError, read_lines, read_pem, read_secret, read_text
from headrace.readers.units import InvalidValueError, config_value, parse_count, parse_size
from headrace.readers.yamlfile import Document, read_yaml
from headrace.settings import ConfigError, load

from support.inputs.savedas import VARIANTS

MS, BYTES, RATE = "retention.ms", "retention.bytes", "leader.replication.throttled.rate"


def fragments(text):
    return st.lists(st.sampled_from(text.split("|")), max_size=12).map("".join)


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    file = tmp_path_factory.mktemp("input") / "f"

    def save(content):
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        return file

    return save


@pytest.mark.parametrize(
    ("key", "value", "spellings"),
    [
        (MS, 5_400_000, "90m|90 MIN|1,5h|1h30m|1H 30M|PT1H30M|1.5\xa0hours|5.4e6|5400000.0"),
        (BYTES, 1_500_000, "1.5MB|1,5 mb|1.500.000|1 500 000|1'500'000 bytes|1,500.0kB"),
        (BYTES, 2**29, "512M|512Mi|0.500GiB|.5G"),
        (RATE, 10**7, "10MB|10 MB/s|10MBps|80Mbps|80 Mbit/s|10MB per second"),
        ("offsets.retention.minutes", 1440, "1d|1440"),
        ("cleanup.policy", "compact,delete", "compact,delete|compact, delete|[compact, delete]"),
    ],
)
def test_spellings_of_a_value_agree(key, value, spellings):
    assert {config_value(key, text) for text in spellings.split("|")} == {str(value)}


@pytest.mark.parametrize(
    ("key", "text", "advice"),
    [
        (MS, "6M", "6min"),
        (MS, "1 year", "365d"),
        (MS, "1h30", "30min"),
        (MS, "1.5", "fraction"),
        (MS, "0.0001s", "fraction"),
        (MS, "1e30", "limit"),
        (MS, "P6M", "7d"),
        (BYTES, "500.000", "500000 or 500"),
        (BYTES, "0,500GB", "500GB or 0.5GB"),
        (BYTES, "1,125GB", "1125GB or 1.1250GB"),
        (BYTES, "1 5GB", "separator"),
        (BYTES, "1_000,000", "separator"),
        (RATE, "10Mb/s", "10MB/s or 10Mbit/s"),
        ("log.retention.hours", "90min", "whole number of hours"),
    ],
)
def test_ambiguous_values_are_rejected_with_advice(key, text, advice):
    with pytest.raises(InvalidValueError, match=re.escape(advice)):
        config_value(key, text)


@pytest.mark.random
@given(st.integers(0, 2**63 - 1), st.sampled_from(["", *",_' \xa0\u202f"]))
def test_grouped_numbers_are_exact(number, separator):
    assert parse_count("n", f"{number:,}".replace(",", separator)) == number


@pytest.mark.random
@given(st.integers(1000, 999_999), st.sampled_from(".,"))
def test_advice_offers_both_readings(number, separator):
    with pytest.raises(InvalidValueError) as error:
        parse_size("n", f"{number:,}kB".replace(",", separator))
    spellings = str(error.value).partition("write ")[2].split(" or ")
    assert [parse_size("n", text) for text in spellings] == [number * 1000, number]


@pytest.mark.random
@given(fragments("0|1|500|2026|.|,| |-|+|:|e|M|h|GB|/s|P|T|²|٣|_|ago|Jan|PM"))
def test_value_parsers_raise_only_their_own_error(text):
    for parse in (parse_time_ms, *(partial(config_value, key) for key in (MS, BYTES, RATE))):
        with suppress(InvalidValueError):
            parse(text)


@pytest.mark.random
@given(st.integers(10**9, 4 * 10**9), st.integers(0, 999))
def test_times_round_trip(seconds, ms):
    zone = ZoneInfo("America/New_York")
    local = (datetime.fromtimestamp(seconds, UTC) + timedelta(milliseconds=ms)).astimezone(zone)
    forms = ("%FT%T.%f%z", "%F %T.%f %Z", "%a, %d %b %Y %T.%f %z", "%B %d, %Y %I:%M:%S,%f %p %Z")
    for text in (*map(local.strftime, forms), f"{seconds}{ms:03}", f"@{seconds}.{ms:03}"):
        assert parse_time_ms(text, zone) == seconds * 1000 + ms, text


@pytest.mark.parametrize(
    "text", ["2026-01-31 14.30", "2026-01-31 14-15", "2026-01-31+01:00", "2026-01-31 14:30.5"]
)
def test_malformed_times_are_not_read_as_fractions_or_offsets(text):
    with pytest.raises(InvalidValueError, match="invalid time"):
        parse_time_ms(text)


def test_spellings_of_a_time_agree():
    spellings = "20260131T140000Z|2026-01-31 14|2026-01-31T09-05:00|Sat Jan 31 14:00:00 UTC 2026"
    assert {parse_time_ms(text) for text in spellings.split("|")} == {1769868000000}
    for text in ("@1769868000", "@1769868000000", "@2026-01-31 14:00"):
        assert _parse_from_offset(text) == "@1769868000000"
    assert _parse_from_offset("@0") == "@0"


def test_day_and_month_are_never_guessed():
    assert parse_time_ms("31.01.2026") == parse_time_ms("1/31/2026") == parse_time_ms("2026-01-31")
    with pytest.raises(InvalidValueError, match="2026-01-02 or 2026-02-01"):
        parse_time_ms("01/02/2026 14:00")


@pytest.mark.random
@given(lines=st.lists(st.text("a é\t\u2028\x85上\u0a0d😀", max_size=5), min_size=2))
def test_text_survives_every_variant(saved, lines):
    lines = [f"some text {line}" for line in lines]
    for save in VARIANTS.values():
        file = saved(save("\n".join(lines) + "\n"))
        assert read_text(file).removesuffix("\n").split("\n") == lines
        assert [line.decode() for _, line in read_lines(file)] == lines


@pytest.mark.random
@given(start=st.sampled_from([b"", b"\xff\xfe", b"\xef\xbb\xbf"]), data=st.binary())
def test_binary_input_is_unchanged(saved, start, data):
    lines = read_lines(saved(start + data + b"\n"), "binary")
    assert b"\n".join(line for _, line in lines) == start + data
    record = start.removeprefix(b"\xff\xfe") + b"\0\0\x01\0\xff" + data.replace(b"\n", b"") + b"\r"
    assert list(read_lines(saved(record + b"\n"))) == [(1, record)]


@pytest.mark.parametrize("text", ["a\x01b\nc\x01d", "a\ufffd\nb", "only one line"])
def test_utf_16_records_can_have_delimiters_and_lack_a_line_end(saved, text):
    lines = read_lines(saved(text.encode("utf-16")))
    assert [line.decode() for _, line in lines] == text.split("\n")


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_other_wide_encodings_are_rejected_unless_named(saved, encoding):
    text = "-----BEGIN zoë\n"
    for mark in ["", "\ufeff"] if "32" in encoding else [""]:
        file = saved((mark + text).encode(encoding))
        for read in (read_text, read_pem, read_secret, lambda file: list(read_lines(file))):
            with pytest.raises(InputError, match=r"UTF-32, UTF-16 without .* save text as UTF-8"):
                read(file)
        assert list(read_lines(file, encoding)) == [(1, text.strip().encode())]


def test_a_certificate_appended_in_another_encoding_is_not_dropped(saved):
    block = "-----BEGIN X-----\n"
    with pytest.raises(InputError, match="mixes UTF-16 and UTF-8"):
        read_pem(saved(block.encode("utf-16") + block.encode()))


def test_binary_records_are_not_mistaken_for_wide_text(saved):
    for record in (b"\0\0\0\0\1\2", b"key\0value"):
        assert list(read_lines(saved(record + b"\n"))) == [(1, record)]
    for data in (b"\0\x01\r\n", b"\x01\0", b"sr"):
        with pytest.raises(InputError, match=r"binary data.*--encoding"):
            list(read_lines(saved(b"\xff\xfe" + data)))


@pytest.mark.parametrize("invalid", [b"\x80\xdc", b"\0\xd8", b"\x80"])
def test_invalid_utf_16_is_rejected_even_in_a_comment(saved, invalid):
    with pytest.raises(InputError, match="is not valid UTF-16"):
        read_yaml(saved("# ".encode("utf-16") + invalid))


def test_lines_and_characters_can_span_chunks(saved, monkeypatch):
    monkeypatch.setattr(textfile, "_CHUNK_BYTES", 3)
    lines = read_lines(saved("one 😀\r\ntwo\r\nthree".encode("utf-16")[:-1]))
    assert [next(lines), next(lines)] == [(1, "one 😀".encode()), (2, b"two")]
    with pytest.raises(InputError, match="line 3: is not valid UTF-16"):
        next(lines)


def test_legacy_encodings_are_guessed_only_in_comments(saved):
    assert read_yaml(saved(b"# f\xfcr\na: b # \x80\n")) == "# für\na: b # €\n"
    for value in (b"\xfc", b"a#\xfc", b"'a #\xfc'"):
        with pytest.raises(InputError, match="line 2: is not UTF-8"):
            read_yaml(saved(b"\npassword: " + value))
    assert list(read_lines(saved(b"\x80\r\n"))) == [(1, b"\x80")]
    assert list(read_lines(saved(b"\x80\r\n"), "cp1252")) == [(1, "€".encode())]


@pytest.mark.random
@given(st.text(min_size=1), st.booleans())
def test_any_password_survives_a_json_manifest(password, ensure_ascii):
    text = json.dumps({"users": {"a": {"password": password}}}, ensure_ascii=ensure_ascii)
    assert security.read(text, "f").users["a"].password == password


@pytest.mark.random
@given(
    fragments("users: |topics: |a: |<<: |&a |*a |[|]|{|}|,|\n|  |- |? |!|!!int |'|\"|\\U|%|\t|1")
)
def test_manifest_parsers_raise_only_their_own_error(text):
    for read in (cluster.read, security.read):
        with suppress(InputError):
            read(text, "f")


def test_ordinary_yaml_is_accepted():
    text = """
x-usual: &usual {partitions: 2, replicas: 3, config: {cleanup.policy: [compact, delete]}}
properties:
topics:
  null: {replicas: 1, <<: [*usual, {partitions: 9}]}
  1.10: {config: }
---
"""
    assert cluster.read(text, "f").model_dump(exclude_defaults=True)["topics"] == {
        "null": {"partitions": 2, "replicas": 1, "config": {"cleanup.policy": "compact,delete"}},
        "1.10": {},
    }


def test_tabs_are_accepted_except_as_indentation():
    text = "a:\tb\t\n\t\n \t# comment\nc: d\t# comment\ne: |\n  \tf\t\ng: 'h'\t"
    assert Document(text, "f").data == {"a": "b", "c": "d", "e": "\tf\t\n", "g": "h"}


def test_node_configuration_takes_the_same_yaml_as_manifests(saved):
    text = """
x-usual: &usual {rack: 08, log_retention_ms: 6e4}
headrace:
  <<: *usual
  rpc_server:
  schema_registry:
tuner:
"""
    node = load(saved(text)).headrace
    assert (node.rack, node.log_retention_ms, node.schema_registry) == ("08", 60_000, None)
    assert node.rpc_server == load(saved("")).headrace.rpc_server


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        ("log_retention_ms: 500.000", "500000 or 500"),
        ("log_retention_ms: ${env:RETENTION}", "500000 or 500"),
        ("log_retention_ms: 500.0", "expected an integer"),
        ("rack: 2026-13-45", "quote it"),
        ("seed_servers:", "expected a list"),
        pytest.param(f"rack: [{'1,' * 10_000}]", "limit of 10,000 keys and values", id="large"),
    ],
)
def test_mistakes_in_the_node_configuration_are_located(saved, monkeypatch, entry, cause):
    monkeypatch.setenv("RETENTION", "500.000")
    with pytest.raises(ConfigError, match=f":2: .*{cause}"):
        load(saved(f"headrace:\n  {entry}\n"))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("topics:\n  a:\xa0{}", "no-break space"),
        ("topics:\n\xa0\xa0a: {}", "no-break space"),
        ("topics:\n\ta: {}", "tab"),
        ("\n```yaml\ntopics: {}", "Markdown"),
        ("properties:\n  log.retention.ms:", "has no value"),
        ("topics:\ntopcis:", "unknown key 'topcis'; valid keys: "),
    ],
)
def test_pasting_mistakes_are_named(text, cause):
    with pytest.raises(InputError, match=f"line 2: .*{cause}"):
        cluster.read(text, "f")


def test_doubtful_input_causes_a_warning(saved, capsys):
    for text in ("", "users: {a: {rules: }}", "users: {a: {password: '{{ secret }}'}}"):
        security.read(text, "f")
        assert capsys.readouterr().err.startswith("warning: f")
    for line in ('{"value": 1,}', '{"key": "a", "value": 1, "note": "b"}'):
        assert read_samples(saved(line))[0].value == line.encode()
        assert "the whole line is its value" in capsys.readouterr().err


def test_names_with_separators_or_wildcards_can_be_used(capsys):
    text = """
users: {a: {rules: read group:sync from crm from 10.0.0.1}}
roles: {sales: {members: ["group:Sales, EMEA"]}}
quotas: {"user:*.example.com": {producer_byte_rate: 1MB}}
"""
    security.read(text, "f")
    assert capsys.readouterr().err.count("matched literally") == 2


def test_yaml_values_are_limited():
    with pytest.raises(InputError, match="limit of 5 keys and values"):
        Document("a: [1, 2, 3]", "f", values_max=5)
    with pytest.raises(InputError, match="aliases expand"):
        Document(f"a: &a {'x' * 20_000}\nb: [{'*a,' * 1000}]", "f")


@pytest.mark.parametrize(
    "entry",
    [
        *(f"password: {start}Secret1" for start in "#&*!@%"),
        "password: &Secret1 more",
        "password: {{ Secret1 }}",
        "password: [Secret1]",
        "rules: deny read topic:orders, topic:pay",
        "rules: deny read group:a group:b",
        "rules: deny read group:a;b",
        "rules: deny read group:{{ name }}",
        "rules: deny alter cluster:*, topic:b",
        "rules: 'deny read topic: orders'",
        'rules: deny read group:"a"',
        "rules: deny read topic:*-private",
        "rules: deny read,write topic:a",
        "rules: deny read topics:a",
        "rules: deny read topic:a from 10.0.0.0/33",
        "rules: deny read topic:a from 10.0.0.0/255.0.0.0",
        "rules: deny read topic:a from ::ffff:10.0.0.0/104",
        "rules: deny read topic:a from example.org",
        "rules: deny read group:a from 10.0.0.1 10.0.0.2",
        "rules: [deny read topic:a, topic:b]",
    ],
)
def test_entries_without_effect_are_rejected(entry):
    with pytest.raises(InputError, match="f, line 3: ") as error:
        security.read(f"users:\n  ann:\n    {entry}\n", "f")
    assert "Secret1" not in str(error.value)


@pytest.mark.parametrize(
    "text",
    [
        "superusers: ann, bob",
        "users: {'User:a': {password: b, rules: deny all cluster}}",
        "quotas: {'ip:10.0.0.0/8': {connection_creation_rate: 1}}",
        "superusers: User:ann;User:bob",
        "superusers: ['${ADMIN}']",
        "roles: {a: {members: 'user:app-*'}}",
        "users: {'app-*': {rules: deny all cluster}}",
        "users: {'groups:a': {rules: deny all cluster}}",
        "users: {a: {rules: deny all cluster}, 'User:a': {rules: []}}",
        "quotas: {'user:a,client:b': {producer_byte_rate: 1}}",
        "quotas: {'user:a user:b': {producer_byte_rate: 1}}",
    ],
)
def test_principals_that_match_no_client_are_rejected(text):
    with pytest.raises(InputError, match="f, line 1: "):
        security.read(text, "f")


@pytest.mark.parametrize(
    "text",
    [
        "groups: {a: {b: {0: 1.000}}}",
        "topics: {a: {partitons: 1}}",
        "topics: {a: {config: {retention.ms: 6M}}}",
        "topics: {a: {config: {cleanup.policy: '{{ policy }}'}}}",
        "topics: {a: {partitions: 99999999999}}",
        "quotas: [{user: a, limits: {producer_byte_rate: 500.000}}]",
        "schemas: [{id: 1}]",
    ],
)
def test_mistakes_in_a_backup_are_located(saved, text):
    with pytest.raises(InputError, match="line 2: "):
        backup.read(saved(f"format: 1\n{text}"))


def test_only_java_client_files_have_escapes(saved):
    assert read_properties(saved("sasl.password = a\\n#=\\\n")) == {"sasl.password": "a\\n#=\\"}
    with pytest.raises(InputError, match="remove the quotes"):
        read_properties(saved('sasl.username="ann"'))
    with pytest.raises(InputError, match=r"line 2: .* backslash"):
        read_properties(saved('sasl.jaas.config=a.B required\n  username="ann";'))
    for escape in (r"C:\users", r"\ud83d"):
        with pytest.raises(InputError, match=r"line 2: invalid \\u escape"):
            read_properties(saved(f"\nssl.truststore.location={escape}"))
    java = r"""! comment
bootstrap.servers: a\:1, b\:2
sasl.jaas.config=a.PlainLoginModule required \
    username='zo\u00eb' password="a\\\\b\\"; c=d";
"""
    assert read_properties(saved(java)) == {
        "bootstrap.servers": "a:1,b:2",
        "sasl.username": "zoë",
        "sasl.password": 'a\\b"; c=d',
    }


def test_samples_stay_whole(saved):
    reading = '{"sensor": "a\u2028b", "value": 1}'
    record = '{"value": {"price": 1.10}, "timestamp": "1970-01-01T00:00Z", "offset": 7}'
    first, second = read_samples(saved(f"{reading}\n\n{record}"))
    assert first.value == reading.encode()
    assert second == (7, 0, None, b'{"price":1.10}', [])
    for field in ('"headers": 5', '"timestamp": 1e99', '"key": {"base64": "?"}'):
        with pytest.raises(InputError, match="line 2: "):
            read_samples(saved(f'\n{{"value": 1, {field}}}'))


@pytest.mark.random
@given(st.text())
def test_output_has_no_control_characters(name):
    _header, row = table(("NAME", "N"), [(name, 1)]).splitlines()
    assert not re.search("[\0-\x1f\x7f-\x9f]", row)
    assert json.loads(escape_lines(json.dumps(name, ensure_ascii=False))) == name


def test_local_registry_address_brackets_ipv6(saved, monkeypatch):
    file = saved("headrace: {schema_registry: {address: '::1', port: 8081}}")
    monkeypatch.setenv("HEADRACE_CONFIG", str(file))
    monkeypatch.chdir(file.parent)
    assert resolve().endpoint(Service.REGISTRY).addresses == ["http://[::1]:8081"]
