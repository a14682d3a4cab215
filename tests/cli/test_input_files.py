"""Every command that reads a file, with every variant of that file, against a secured node."""

from __future__ import annotations

import base64
import io
import json
import os
import pty
import re
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple, get_type_hints
from unittest import mock

import pytest

from headrace._engine import make_certificate
from headrace.cli import app as cli_app
from headrace.cli import output
from headrace.cli.cluster.backup import ACLS_PER_REQUEST
from headrace.cli.generate_reference import commands
from headrace.cli.kube import superuser
from headrace.cli.security.acl import build_acl
from headrace.readers.client_properties import read_properties
from headrace.settings.addresses import TlsFiles
from headrace.web.certificate import Certificate

from support.inputs.savedas import VARIANTS
from support.nodes.devcluster import ROOT, DevCluster

pytestmark = pytest.mark.node

CONFIG = "# Köln\nheadrace:\n  rack: zoë\n  log_retention_ms: 2d\n"
SCHEMA = (
    '{"type": "record", "name": "O", "doc": "zoë",\n"fields": [{"name": "id", "type": "long"}]}\n'
)
PASSWORD = " zoë #1\\ \nsecond line\n"
SETTINGS = "name: 007\ninput-topic: 1.10\noutput-topic: out\nenv:\n  A: 010 zoë\n"
FUNCTION = "import os\ndef transform(r):\n    print(os.environ.get('A'))\n    return r\n"
SAMPLES = '{"key": "zoë", "value": "a", "timestamp_ms": 5}\n' * 2
SAVED_RECORD = (
    '{"topic": "lines", "partition": 0, "timestamp": -1, "key": null, "value": "QQ==", '
    '"headers": [["zoë", null]]}\n'
)
KEY = make_certificate(["localhost"])[1]


class Case(NamedTuple):
    arguments: str
    text: str
    # Part of the output, which shows that the content was understood.
    expected: str
    status: int = 0
    file: str = "f"


KERBEROS = Case(
    "--client-config f", "# zoë\nsecurity.protocol=SASL_SSL\n", "f: sasl.mechanism: Kerberos", 2
)
# By command and parameter. Commands that would start something get content that stops them.
CASES = {
    "mode:config": Case("development -c f", CONFIG, "development mode"),
    "config bootstrap:config": Case("--self 127.0.0.1 -c f", CONFIG, "seed_servers"),
    "config set:config": Case("headrace.rack b -c f", CONFIG, '"zoë" -> b'),
    "config unset:config": Case("headrace.rack -c f", CONFIG, '"zoë" -> (not set)'),
    "config get:config": Case("headrace.log_retention_ms -c f", CONFIG, "172800000"),
    "config lint:config": Case("-c f", CONFIG + "  shards: é\n", ":5: headrace.shards", 1),
    "config print:config": Case("-c f", CONFIG, 'rack: "zoë"'),
    "tune:config": Case("--from-config --check -c f", CONFIG + "  shards: é\n", "'é'", 1),
    "start:config": Case("-c f", CONFIG + "  shards: é\n", "'é'", 2),
    "topic produce:file": Case("lines -f f", "zoë\tone\nk\t二\n", "2 records"),
    "registry schema register:file": Case("orders f", SCHEMA, "version 1 "),
    "registry schema check:file": Case("orders f", SCHEMA, "is compatible"),
    "transform test:samples": Case("-s f --format json", SAMPLES, '"key": "zoë"'),
    "transform test:path": Case("", SETTINGS, "log: 010 zoë", file="transform.yaml"),
    "transform deploy:path": Case("", SETTINGS, "1.10", 3, "transform.yaml"),
    "transform upgrade:path": Case("", SETTINGS, "'007' not found", 3, "transform.yaml"),
    # These fail if the password differs from the existing one.
    "user create:file": Case("ann --password-file f", PASSWORD, "created ann"),
    "security init:file": Case("-u ann --password-file f", PASSWORD, "is a superuser"),
    "user password:file": Case("ann --password-file f", PASSWORD, "ann has that password"),
    "security apply:file": Case("f --dry-run", "users:\n  zoë: {password: a}\n", "created zoë"),
    "security csr:key": Case("localhost --key f", KEY, "BEGIN CERTIFICATE REQUEST"),
    "cluster apply:file": Case("f --dry-run", "properties:\n  log.roll.ms: 1h\n", "=3600000"),
    "cluster restore:file": Case("f", "format: 1\ngroups:\n  zoë: {lines: {0: 1}}\n", "1 group"),
    "migrate check:client_config": KERBEROS,
    "link plan:client_config": KERBEROS,
    "link create:client_config": KERBEROS._replace(arguments="a --client-config f"),
    "link update:client_config": KERBEROS._replace(arguments="a --client-config f"),
    "link failback:client_config": KERBEROS._replace(arguments="a --client-config f"),
    "connect apply:file": Case("f", "connectors:\n  zoë: {a: b}\n", "zoë.connector.class", 2),
    "connect offsets alter:file": Case("a f", '{"zoë":\n[]}\n', 'expected {"offsets"', 2),
    "topic copy:to_client_config": Case(
        "lines lines --to-client-config f", "# zoë\nclient.id=a\n", "does not set bootstrap", 2
    ),
    "table apply:file": Case(
        "f --dry-run", "# zoë\ntables:\n  a: {topic: lines}\n", "create table a"
    ),
    "link replay:file": Case("f --again", SAVED_RECORD * 2, "2 records"),
    "link apply:file": Case(
        "f --dry-run", "# zoë\nlinks:\n- {name: a, from: b}\n", "create link a"
    ),
    "kube apply:directory": Case(
        ". --name a --namespace a --admin 127.0.0.1:1",
        '{\n"zoë": 1}\n',
        "line 2: invalid YAML: unknown key 'zoë'",
        2,
        "cluster.json",
    ),
}
# These run only in a pod, so a separate test calls the function through which they read the file.
IN_POD = {f"kube {command}:password_file" for command in ("prepare", "apply", "start")}
# Paths of output files and of directories that Headrace manages.
NOT_READ = re.compile(
    r"config init:config|tune:(report|output_script)|cluster backup:file|debug bundle:output"
    r"|dev \w+:directory|link failback:save|connect prepare:directory"
    r"|connect check-plugins:\w+|topic (copy|redrive):state"
    # These change a profile, so test_profiles.py reads their variants.
    r"|profile \w+:\w+"
)


class Stream(io.TextIOWrapper):
    def __init__(self, content=b""):
        super().__init__(io.BytesIO(content), encoding="utf-8", write_through=True)


def cli(command, *more, stdin=b""):
    """Run a command in this process. Return its status and all of its output."""
    with (
        Stream() as out,
        redirect_stdout(out),
        redirect_stderr(out),
        mock.patch("sys.stdin", Stream(stdin)),
        # Building the command tree takes longer than most commands.
    ):
        status = cli_app.run([*command.split(), *more])
        return status, out.buffer.getvalue().decode(errors="surrogateescape")


def succeed(command, *more, stdin=b""):
    status, text = cli(command, *more, stdin=stdin)
    assert status == 0, text
    return text


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("input"), 1, secured=True)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYTHONPATH", str(ROOT / "broker"))
            patch.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
            patch.setenv("HEADRACE_ADMIN", cluster.node(0)["admin"])
            patch.setenv("HEADRACE_REGISTRY", cluster.node(0)["registry"])
            succeed("topic create lines")
            succeed("registry schema register orders -", stdin=SCHEMA.encode())
            users = {"users": {"ann": {"password": PASSWORD.split("\n", maxsplit=1)[0]}}}
            succeed("security apply -", stdin=json.dumps(users).encode())
            yield cluster
    finally:
        cluster.down()


@pytest.fixture(autouse=True)
def project(node, tmp_path, monkeypatch):  # noqa: ARG001
    monkeypatch.chdir(tmp_path)
    Path("transform.py").write_text(FUNCTION, encoding="utf-16")
    Path("samples.jsonl").write_text(SAMPLES, encoding="utf-8")


def command_line(name):
    return f"{name.partition(':')[0]} {CASES[name].arguments}"


def test_every_path_parameter_has_a_case():
    paths = {
        f"{name.removeprefix('headrace ')}:{parameter}"
        for name, command in commands()
        for parameter, annotation in get_type_hints(command.callback).items()
        if re.search("Path|File", str(annotation))
    }
    assert {name for name in paths if not NOT_READ.fullmatch(name)} == CASES.keys() | IN_POD


@pytest.mark.parametrize("name", CASES)
def test_every_variant_gives_the_same_result(name):
    case, outputs = CASES[name], set()
    for variant, save in VARIANTS.items():
        Path(case.file).write_bytes(save(case.text))
        status, text = cli(command_line(name))
        assert (status, case.expected in text) == (case.status, True), f"{variant}: {text}"
        # A signature differs each time.
        outputs.add(re.sub("(?s)-----BEGIN.*", "", text))
    assert len(outputs) == 1
    if name == "topic produce:file":
        assert succeed("topic consume lines -e") == case.text * len(VARIANTS)


def test_pods_write_client_files_from_every_variant_of_a_secret(tmp_path, monkeypatch):
    monkeypatch.setattr(superuser, "RUN_DIRECTORY", tmp_path)
    password = 'zoë 😀 \\"#; \\'
    for save in VARIANTS.values():
        Path("f").write_bytes(save(f"{password}\n"))
        file = superuser.write_credentials("a", Path("f"))
        for form in (file, file.with_stem("client-java")):
            assert read_properties(form)["sasl.password"] == password


def test_limits_apply_within_one_gib_of_memory():
    aliases = "".join(f"x-{n + 1}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(9))
    Path(".aliases").write_text(f"x-0: &a0 x\n{aliases}")
    Path(".deep").write_text("x-0:\n" + " [\n" * 100_000)
    Path(".json").write_text("[" * 100_000)
    with Path(".huge").open("wb") as sparse:
        sparse.truncate(3 << 30)
    yaml = [n for n in CASES if re.search(":(config|path)$|(apply|restore):file$", n)]
    runs = [(name, ".huge", r"limit of \d+ MiB") for name in CASES]
    runs += [(name, ".deep", "limit of 64 levels") for name in yaml]
    runs += [(name, ".aliases", "limit of 200,000 values") for name in yaml]
    runs += [("transform test:samples", ".json", "line 1: the value is nested too deeply")]
    script = """
import json, os, resource, sys
from headrace.cli import app
resource.setrlimit(resource.RLIMIT_DATA, (1 << 30, 1 << 30))
for command, source, file in json.load(sys.stdin):
    os.link(source, file)
    assert app.run(command.split())
    os.unlink(file)
    print(end="\\f", file=sys.stderr)
"""
    plan = json.dumps([(command_line(name), file, CASES[name].file) for name, file, _ in runs])
    process = subprocess.run(
        [sys.executable, "-c", script], input=plan, capture_output=True, text=True, check=False
    )
    assert process.returncode == 0, process.stderr
    for (name, _, limit), message in zip(runs, process.stderr.split("\f")[:-1], strict=True):
        assert re.search(limit, message), f"{name}: {message}"


@pytest.mark.parametrize("form", ["client", "client_java"])
def test_client_files_and_their_ca_work_in_every_variant(node, monkeypatch, form):
    ca = node.folder / "secured/ca.crt"
    text = Path(node.info[form]).read_text().replace(str(ca), "ca.crt")
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", "f")
    bundle = make_certificate(["other"])[0].rstrip() + ca.read_text()
    for save in VARIANTS.values():
        Path("f").write_bytes(save(text.replace(" password=", " \\\n  password=")))
        Path("ca.crt").write_bytes(save(bundle))
        assert "lines" in succeed("topic list")
        assert "ann" in succeed("user list")


def test_java_client_file_can_contain_the_ca(node, monkeypatch):
    pem = (node.folder / "secured/ca.crt").read_text().strip().replace("\n", " \\\n  ")
    text = re.sub("ssl.truststore.location.*", "", Path(node.info["client_java"]).read_text())
    Path("f").write_text(f"{text}ssl.truststore.certificates={pem}\nmax.poll.records: 5\n")
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", "f")
    assert "lines" in succeed("topic list")
    assert "ann" in succeed("user list")


def test_https_certificate_loads_in_every_variant(tmp_path):
    files = TlsFiles(certificate=tmp_path / "crt", key=tmp_path / "key")
    certificate, key, _ = make_certificate(["localhost"])
    for save in VARIANTS.values():
        files.certificate.write_bytes(save(certificate))
        files.key.write_bytes(save(key))
        assert not Certificate(files).reload()


@pytest.mark.parametrize(
    ("command", "line", "cause"),
    [
        ("topic list --timeout 3s", "ssl.ca.location=other", "cannot verify"),
        ("topic consume lines -g g", "sasl.password=wrong", "authentication failed"),
        ("user list", "ssl.ca.location=other", "cannot verify"),
        ("user list", "ssl.ca.location=none", "none: No such file"),
        ("topic list", "ssl.ca.location=none", "none: No such file"),
        ("topic list", "ssl.truststore.location=f", "f: is not a PEM file"),
        ("topic list", "sasl.pasword=a", "invalid client configuration (f or"),
    ],
)
def test_connection_errors_name_their_cause(node, monkeypatch, command, line, cause):
    Path("other").write_text(make_certificate(["localhost"])[2])
    Path("f").write_text(Path(node.info["client"]).read_text() + line)
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", "f")
    status, text = cli(command)
    assert status
    assert cause in text


def test_produce_delivers_everything_before_an_invalid_line():
    succeed("topic create orders")
    lines = b'{"id": 1}\n \r\n' * 500
    succeed("topic produce orders --schema orders -Z", stdin=lines)
    status, text = cli("topic produce orders --schema orders", stdin=lines + b"{\n" + lines)
    assert status == 2
    assert re.search("standard input, line 1001: .* after producing 500 records", text)
    assert succeed("topic consume orders -e --decode") == '{"id": 1}\n' * 1000


def test_consumed_records_are_samples():
    value = b"\xff\xfe\0\x01\r"
    succeed("topic create samples")
    succeed("topic produce samples -k k\u0301 -H a=1 -H a=2 --encoding binary", stdin=value + b"\n")
    consumed = succeed("topic consume samples -e --format json")
    (outcome,) = json.loads(succeed("transform test -s - --format json", stdin=consumed.encode()))
    assert outcome["results"] == [
        {
            "topic": "output",
            "key": "k\u0301",
            "value": {"base64": base64.b64encode(value).decode()},
            "headers": [["a", "1"], ["a", "2"]],
            "timestamp_ms": json.loads(consumed)["timestamp_ms"],
        }
    ]


def test_applying_an_acl_twice_keeps_it_in_any_spelling():
    manifest = b"users: {bob: {rules: [DENY Write TransactionalId:a, deny alter cluster:*]}}"
    succeed("security apply -", stdin=manifest)
    assert succeed("security apply -", stdin=manifest).endswith("\nnothing to change\n")


def test_applying_a_configuration_twice_changes_nothing_in_any_spelling():
    manifest = b"topics: {twice: {config: {cleanup.policy: 'compact, delete', preallocate: True}}}"
    succeed("cluster apply -", stdin=manifest)
    assert succeed("cluster apply -", stdin=manifest).endswith("\nnothing to change\n")


def test_absent_principals_that_match_nothing_are_reported():
    assert cli("security apply -", stdin=b"absent: ann, bob")[0] == 2
    for name in (b"' ann'", b"users:ann", b"user:Doe,Jane"):
        assert "warning" in succeed("security apply -", stdin=b"absent: " + name)


def test_oversized_numbers_are_usage_errors():
    for command in ("create a -p", "trim lines --before 0 -p", "produce lines -p"):
        assert cli(f"topic {command} 99999999999", stdin=b"a\n")[0] == 2


def test_restore_reads_quotas_as_written():
    limits = "{producer_byte_rate: 1MB/s, consumer_byte_rate: null, request_percentage: 12.125}"
    succeed("cluster restore -", stdin=f"quotas: [{{user: 007, limits: {limits}}}]".encode())
    assert re.search("(?s)user:007.* 1000000.* 12.125", succeed("quota list"))
    succeed("cluster restore -", stdin=succeed("cluster backup -").encode())
    succeed("quota delete user:007")


def test_acl_names_can_contain_commas_and_asterisks():
    assert "warning" not in succeed("acl create *.example.com read topic:a --deny")
    assert "warning" not in succeed("acl create CN=*.a,O=b read topic:a --deny")
    for acl in ("eve read group:a,b", "eve read group:a*b", "Doe,Jane read topic:a"):
        assert "matched literally" in succeed(f"acl create {acl}")
        assert cli(f"acl create {acl} --deny")[0] == 2
    for resource in ("topic:a,b", "topic:*-a", "group:a,group:b"):
        assert cli(f"acl create eve read {resource}")[0] == 2


def test_restore_sends_every_batch_of_acls():
    count = ACLS_PER_REQUEST + 1
    rules = [build_acl("many", "read", f"group:x,*{n}", "*", deny=True) for n in range(count)]
    Path("f").write_text(json.dumps({"format": 1, "rules": rules}))
    succeed("cluster restore f")
    assert succeed("acl list").count("User:many") == count


def test_only_the_first_line_of_a_piped_password_is_read():
    for content in (PASSWORD.encode() + b"\xff\0", *(save(PASSWORD) for save in VARIANTS.values())):
        assert "has that password" in succeed("user password ann --password-file -", stdin=content)


def test_config_set_uses_the_shared_parser():
    Path("f").write_text(CONFIG, encoding="utf-8")
    assert "500000 or 500" in cli("config set headrace.log_retention_ms 500.000 -c f")[1]
    succeed("config set headrace.log_retention_ms 6e4 -c f")
    assert succeed("config get headrace.log_retention_ms -c f") == "60000\n"


def test_names_cannot_fake_rows():
    name = "x\x1b[31m\nrow\x9b\u202e"
    succeed("quota set producer_byte_rate=10MB/s", f"client:{name}")
    assert succeed("quota list").splitlines()[1].split() == [
        r"client:x\u001b[31m\nrow\u009b\u202e",
        "producer_byte_rate",
        "10000000",
    ]
    listing = succeed("quota list --format json")
    assert listing.isascii()
    assert json.loads(listing)[0]["client_id"] == name


def on_terminal(command, redirect):
    """Run a command with one stream on a terminal, and return what the terminal receives."""
    screen, device = pty.openpty()
    with os.fdopen(screen, "rb") as reader, os.fdopen(device, "w") as tty, redirect(tty):
        assert cli_app.run(command.split()) == 0
        print("\nend", file=tty, flush=True)
        return b"".join(iter(reader.readline, b"end\r\n")).decode()


def test_only_terminals_get_progress_and_escaped_records(monkeypatch):
    monkeypatch.setattr(output, "PROGRESS_INTERVAL_S", 0)
    succeed("topic create screen")
    Path("f").write_text("k\t\x1b[2J\n")
    assert "1 record produced, 4 B" in on_terminal("topic produce screen -f f", redirect_stderr)
    assert "1 record consumed, 4 B" in on_terminal("topic consume screen -e", redirect_stderr)
    assert on_terminal("topic consume screen -e", redirect_stdout).strip() == "k\t\\u001b[2J"
    assert succeed("topic consume screen -e") == "k\t\x1b[2J\n"
