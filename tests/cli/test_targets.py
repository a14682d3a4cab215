"""Every command connects to the selected cluster with its credentials, or names what is missing.

The clients are replaced, so that each command stops at its first connection and reports where it
would have gone. Nothing listens on these addresses. test_profiles.py uses real clusters.
"""

from __future__ import annotations

import io
import json
import os
import re
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from headrace.cli import app as cli_app
from headrace.cli import invocation
from headrace.cli.clients import target as targets
from headrace.cli.clients.endpoint import Service
from headrace.cli.errors import CliError
from headrace.cli.output import confirm

# The first two digits of a port identify its cluster.
CLUSTERS = {"11": "local", "12": "dev", "13": "other"}
OTHER = {
    "brokers": "127.0.0.1:1301",
    "admin": "127.0.0.1:1302",
    "registry": "127.0.0.1:1303",
    "connect": "http://127.0.0.1:1304",
}
NODE = """
headrace:
  kafka_api: [{name: internal, address: 127.0.0.1, port: 1101}]
  admin: {address: 127.0.0.1, port: 1102}
  schema_registry: {address: 127.0.0.1, port: 1103}
"""
FILES = {
    "empty.yaml": "{}",
    "backup.yaml": "format: 1",
    "connectors.yaml": "connectors: {x: {connector.class: X}}",
    "links.yaml": "links: []",
    "offsets.json": '{"offsets": [{"partition": {"a": 1}, "offset": null}]}',
    "records.jsonl": "",
    "schema.avsc": '"string"',
    "transform.py": "def transform(record):\n    return record\n",
    "transform.yaml": "name: x\ninput-topic: a\noutput-topic: b\n",
}
# Any other command gets `1` for each required parameter.
ARGUMENTS = {
    "acl create": "ann read topic:x",
    "acl delete": "ann read topic:x",
    "acl test": "ann read topic:x",
    "cluster apply": "empty.yaml",
    "cluster config": "--set a=b",
    "cluster reassignments": "--cancel",
    "cluster restore": "backup.yaml",
    "connect apply": "connectors.yaml",
    "connect offsets alter": "x offsets.json",
    "connect restart": "x",
    "link apply": "links.yaml",
    "link create": "x --from 127.0.0.1:1",
    "link plan": "--from 127.0.0.1:1",
    "link replay": "records.jsonl",
    "link update": "x --topic x",
    "partition acknowledge-loss": "--all",
    "partition recover": "--all",
    "quota delete": "user:ann",
    "quota set": "user:ann producer_byte_rate=1",
    "registry import": "--from http://127.0.0.1:1",
    "registry schema check": "x schema.avsc",
    "registry schema get": "x",
    "registry schema register": "x schema.avsc",
    "security apply": "empty.yaml",
    "table apply": "empty.yaml",
    "topic alter": "x -p 2",
    "transform test": "--topic x",
}
# They get an address from the chart, use another system's, or act on this machine.
WITHOUT_TARGET = re.compile(
    r"(config|dev|kube|migrate|node|profile) .*|mode|start|tune|version|transform init"
    r"|security csr|connect (bundle|prepare|check-plugins)"
)
# These do the rest of their work without the cluster, and report that.
OPTIONAL_TARGET = {"debug bundle", "link plan"}


def leaves(command, name=""):
    if not hasattr(command, "commands"):
        yield name.strip(), command
    for child_name, child in getattr(command, "commands", {}).items():
        yield from leaves(child, f"{name} {child_name}")


COMMANDS = dict(leaves(cli_app.command_tree()))
CLUSTER_COMMANDS = [name for name in COMMANDS if not WITHOUT_TARGET.fullmatch(name)]


class Connected(BaseException):
    """Ends a command, with the clusters of its addresses and the user that it would send."""

    def __init__(self, addresses=(), user=None):
        ports = re.findall(r":(\d\d)\d\d\b", ",".join(addresses))
        super().__init__({CLUSTERS[port] for port in ports}, user or None)


def login(user, brokers=""):
    servers = f"bootstrap.servers={brokers}\n" if brokers else ""
    sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
    return f"{servers}{sasl}sasl.username={user}\nsasl.password=secret\n"


@pytest.fixture(autouse=True)
def machine(tmp_path, monkeypatch):
    """Be a node with Connect workers, on which a profile and a client file name another cluster."""
    monkeypatch.chdir(tmp_path)
    for variable in [name for name in os.environ if name.startswith("HEADRACE_")]:
        monkeypatch.delenv(variable)
    monkeypatch.setenv("HEADRACE_CONFIG", str(tmp_path / "headrace.yaml"))
    monkeypatch.setenv("HEADRACE_PROFILES_FILE", str(tmp_path / "profiles.json"))
    client = dict(line.split("=") for line in login("other").splitlines())
    full = OTHER | {"client": client, "connect_login": {"username": "other", "password": "secret"}}
    profiles = {"other": full, "partial": {"brokers": OTHER["brokers"], "client": client}}
    for name, text in {
        **FILES,
        "headrace.yaml": NODE,
        "client.properties": login("local", "127.0.0.1:1101"),
        "connect.yaml": "{urls: '127.0.0.1:1104', username: local, password: secret}",
        "dev.properties": login("dev", "127.0.0.1:1201"),
        "other.properties": login("other", OTHER["brokers"]),
        "profiles.json": json.dumps({"current": None, "profiles": profiles}),
    }.items():
        Path(name).write_text(text)

    def http(_, endpoint, _timeout, name=""):
        if name != "the source registry":
            raise Connected(endpoint.addresses, endpoint.credentials.settings.get("sasl.username"))
        assert not endpoint.credentials.settings

    def kafka(session, *_):
        conf = session.conf()
        raise Connected([conf["bootstrap.servers"]], conf.get("sasl.username"))

    def connect(_, endpoint, _timeout):
        raise Connected(endpoint.urls, endpoint.username)

    def proceed(*_):
        raise Connected

    for name, replacement in {
        "cli.clients.http.AdminApi.__init__": http,
        "cli.clients.kafka.Session.admin": kafka,
        "cli.clients.kafka.Session._create": kafka,
        "cli.clients.target.cluster_id": lambda *_: None,
        "cli.clients.clusters.dev_cluster": lambda: None,
        "connect.client.Connect.__init__": connect,
        "cli.link.plan._plan": proceed,
        "cli.link.replay.replay_file": lambda _, session, *__, **___: kafka(session),
        "cli.node.debug.gather": proceed,
    }.items():
        monkeypatch.setattr(f"headrace.{name}", replacement)


@pytest.fixture
def dev(monkeypatch):
    node = {"kafka": "127.0.0.1:1201", "admin": "127.0.0.1:1202", "registry": "127.0.0.1:1203"}
    cluster = SimpleNamespace(describe=lambda: {"nodes": [node], "client": "dev.properties"})
    monkeypatch.setattr("headrace.cli.clients.clusters.dev_cluster", lambda: cluster)


@pytest.fixture
def run(capsys, monkeypatch):
    """Return a function that gives a command's clusters, user and standard error."""

    def run_command(line, **environment):
        with monkeypatch.context() as patch:
            patch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"x\n")))
            for name, value in environment.items():
                patch.setenv(f"HEADRACE_{name.upper()}", value)
            try:
                status, clusters, user = cli_app.run(line.split()), set(), None
            except Connected as connection:
                status, (clusters, user) = None, connection.args
        error = capsys.readouterr().err
        assert status in {None, 2}, f"{line}: {error}"
        return SimpleNamespace(clusters=clusters, user=user, error=error)

    return run_command


def command_line(name):
    required = [
        "1" if parameter.param_type_name == "argument" else f"{parameter.opts[0]}=1"
        for parameter in COMMANDS[name].params
        if parameter.required
    ]
    return f"{name} {ARGUMENTS.get(name, ' '.join(required))}"


def use(name):
    file = Path("profiles.json")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"current": name}))


@pytest.mark.usefixtures("dev")
@pytest.mark.parametrize("selector", ["option", "variable", "current"])
def test_every_command_follows_a_profile(run, selector):
    option, environment = "", {}
    if selector == "option":
        # The option also outranks every variable.
        option = " --profile other"
        environment = {"admin": "127.0.0.1:1102", "client_config": "dev.properties"}
        environment |= {"profile": "partial", "connect_config": "connect.yaml"}
    elif selector == "variable":
        environment = {"profile": "other"}
    else:
        use("other")
        environment = {"config": "missing.yaml"}
    for name in CLUSTER_COMMANDS:
        result = run(command_line(name) + option, **environment)
        assert (result.clusters, result.user) == ({"other"}, "other"), (name, result.error)
        announced = re.findall(r"^\w+ing .*in .*127\.0\.0\.1:13\d\d", result.error, re.MULTILINE)
        assert len(announced) == (name in invocation.DESTRUCTIVE), (name, result.error)


@pytest.mark.parametrize("has_dev_cluster", [False, True])
@pytest.mark.parametrize(
    "environment",
    [
        {"brokers": OTHER["brokers"]},
        {"admin": OTHER["admin"]},
        {"registry": OTHER["registry"]},
        {"client_config": "other.properties"},
        {"profile": "partial"},
    ],
    ids=lambda environment: next(iter(environment)),
)
def test_no_command_defaults_to_another_cluster(run, request, environment, has_dev_cluster):
    if has_dev_cluster:
        request.getfixturevalue("dev")
    for name in CLUSTER_COMMANDS:
        result = run(command_line(name), **environment)
        assert result.clusters <= {"other"}, name
        assert result.user in {None, "other"}, name
        if not result.clusters and name not in OPTIONAL_TARGET:
            missing = r"no (broker|admin API|schema registry|Connect) address.* --\w+"
            assert re.search(missing, result.error), (name, result.error)


@pytest.mark.parametrize(
    ("cluster", "environment"),
    [
        ("local", {}),
        ("local", {"client_config": "client.properties"}),
        ("local", {"brokers": "localhost:1101"}),
        ("local", {"admin": "http://localhost:1102/"}),
        ("dev", {}),
        ("dev", {"client_config": "dev.properties"}),
        ("dev", {"brokers": "localhost:1201"}),
    ],
)
def test_one_address_of_a_default_cluster_selects_all_of_it(run, request, cluster, environment):
    if cluster == "dev":
        request.getfixturevalue("dev")
    for name in CLUSTER_COMMANDS:
        # A dev cluster has no Connect workers.
        if cluster == "local" or not name.startswith("connect"):
            result = run(command_line(name), **environment)
            assert result.clusters == {cluster}, (name, result.error)
            assert result.user in {None, cluster}, name


@pytest.mark.usefixtures("dev")
def test_an_empty_address_selects_no_cluster(run):
    for name in CLUSTER_COMMANDS:
        options = {parameter.opts[0] for parameter in COMMANDS[name].params}
        for option in options & {"--brokers", "--admin", "--registry"}:
            result = run(f"{command_line(name)} {option}=")
            assert f"{option} is empty" in result.error, (name, result.error)


def test_destructive_commands_are_declared_and_dry_runs_are_silent(run):
    verbs = re.compile(r"abort|cancel|decommission|delete|recover|reset|seek|trim|unassign|unset")
    assert invocation.DESTRUCTIVE.keys() <= COMMANDS.keys()
    for name in CLUSTER_COMMANDS:
        options = {option for parameter in COMMANDS[name].params for option in parameter.opts}
        if verbs.search(name) or "--yes" in options:
            assert name in invocation.DESTRUCTIVE
        if name in invocation.DESTRUCTIVE and "--dry-run" in options:
            assert run(f"{command_line(name)} --dry-run").error == "", name
    assert run("cluster config").error == ""


def test_prompts_name_the_announced_cluster(monkeypatch, capsys):
    monkeypatch.setattr("headrace.cli.output.require_terminal", lambda: None)
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    with invocation.running(invocation.Invocation()):
        targets.from_profile("other").announce("deleting x")
        confirm("Delete x?")
    label = "profile other (127.0.0.1:1301)"
    assert f"deleting x in {label}\nThis changes {label}.\nDelete x?" in capsys.readouterr().err


@pytest.mark.usefixtures("dev")
@pytest.mark.parametrize(
    ("line", "environment", "message"),
    [
        ("topic consume x --decode -b 127.0.0.1:1301", {}, "no schema registry address"),
        ("topic produce x --schema x -b 127.0.0.1:1301", {}, "no schema registry address"),
        (
            "topic consume x --decode -b 127.0.0.1:1301",
            {"brokers": "127.0.0.1:1201", "registry": "127.0.0.1:1203"},
            "no schema registry address",
        ),
        ("cluster backup - -a 127.0.0.1:1302", {}, "no broker address"),
        ("cluster apply empty.yaml -b 127.0.0.1:1301", {}, "no admin API address"),
        ("topic list --profile other -b 127.0.0.1:1201", {}, "not in that profile"),
        ("connect list --profile other -u 127.0.0.1:1104", {}, "not in that profile"),
        ("user list", {"profile": "other", "brokers": "127.0.0.1:1201"}, "HEADRACE_BROKERS"),
        ("user list", {"profile": "other", "client_config": "dev.properties"}, "CLIENT_CONFIG"),
        ("connect list", {"profile": "other", "connect_config": "connect.yaml"}, "CONNECT_CONFIG"),
        ("topic list -b 127.0.0.1:1101", {"client_config": "other.properties"}, "are not sent"),
        ("topic list --profile=", {}, "not found"),
        ("user list", {"profile": "misspelled"}, "not found"),
    ],
)
def test_mixed_selections_are_refused(run, monkeypatch, line, environment, message):
    # A command may create its Kafka client before it needs the registry.
    monkeypatch.setattr("headrace.cli.clients.kafka.Session._create", MagicMock())
    result = run(line, **environment)
    assert not result.clusters
    assert message in result.error


@pytest.mark.usefixtures("dev")
@pytest.mark.parametrize(
    ("line", "environment", "expected"),
    [
        ("topic list -b 127.0.0.1:1201", {"profile": "other"}, ({"dev"}, "dev")),
        ("user list -a 127.0.0.1:1102", {"profile": "other"}, ({"local"}, None)),
        ("user list -a 127.0.0.1:1202", {"client_config": "other.properties"}, ({"dev"}, "dev")),
        ("connect list -u 127.0.0.1:1104", {"profile": "other"}, ({"local"}, "local")),
        (
            "user list -a 127.0.0.1:1302",
            {"client_config": "other.properties"},
            ({"other"}, "other"),
        ),
        ("node drain", {"client_config": "other.properties"}, ({"local"}, None)),
        ("node drain", {"profile": "other", "admin": OTHER["admin"]}, ({"local"}, None)),
    ],
)
def test_each_cluster_gets_only_its_own_credentials(run, line, environment, expected):
    result = run(line, **environment)
    assert (result.clusters, result.user) == expected


def test_the_current_profile_never_redirects_a_nodes_scripts(run):
    use("other")
    assert "this machine is a node" in run("user delete ann").error


def test_a_pods_client_file_selects_its_node(run, tmp_path, monkeypatch):
    """The file names the Service, which has no endpoints during an outage."""
    (directory := tmp_path / "run").mkdir()
    (directory / "client.properties").write_text(login("admin", "localhost:1199"))
    monkeypatch.setattr("headrace.cli.clients.clusters.RUN_DIRECTORY", directory)
    result = run("cluster health", client_config=str(directory / "client.properties"))
    assert (result.clusters, result.user) == ({"local"}, "admin")


@pytest.mark.usefixtures("dev")
def test_a_second_cluster_is_independent_of_the_environment(monkeypatch):
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", "dev.properties")
    monkeypatch.setenv("HEADRACE_REGISTRY", "127.0.0.1:1203")
    bare = targets.from_client_file(None, "127.0.0.1:1201")
    assert not bare.endpoint(Service.KAFKA).credentials.settings
    assert (bare.has_registry, bare.label) == (False, "cluster 127.0.0.1:1201")
    in_file = targets.from_client_file(Path("other.properties"), None, OTHER["registry"])
    for target in (in_file, targets.from_profile("other")):
        endpoint = target.endpoint(Service.KAFKA)
        assert endpoint.addresses == [OTHER["brokers"]]
        assert endpoint.credentials.settings["sasl.username"] == "other"
        assert target.has_registry
    assert not targets.from_profile("partial").has_registry
    with pytest.raises(CliError, match="no broker address"):
        targets.from_client_file(None, None)
