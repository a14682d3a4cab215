"""The check of an inventory's variables, and the settings that are read from them."""

from __future__ import annotations

import re
import subprocess

import pytest
import yaml

from support.hosts.ansibleplugins import load, variables
from support.hosts.playbooks import ROOT, encrypt, play
from support.released.releasedpackage import COMMIT

schema, settings = load("plugin_utils.schema"), load("plugin_utils.settings")
unread = load("plugin_utils.unread")
TYPES = schema.load(ROOT / "roles")


def check(brokers="a", **hosts):
    hosts = {name: variables(**values) for name, values in hosts.items()}
    return schema.check(TYPES, hosts, list(brokers))


@pytest.mark.parametrize(
    ("typo", "name"),
    [
        ("absent_user", "absent_users"),
        ("storage_uri", "storage_url"),
        ("restore_form", "restore_from"),
        ("secruity", "security"),
        ("Security", "security"),
        ("roll_sample", "roll_samples"),
    ],
)
def test_an_unknown_variable_is_reported_with_the_nearest_name(typo, name):
    findings = check(a={typo: 1})
    assert findings.warnings == [f"unknown variable headrace_{typo}; did you mean headrace_{name}?"]
    assert findings.errors == []


@pytest.mark.parametrize("prefix", ["headrce_", "hedarace_", "headraces_", "headrace-", "header_"])
def test_a_misspelled_prefix_is_reported(prefix):
    host = load("plugin_utils.variables").Variables({f"{prefix}absent_users": ["leaver"]})
    expected = {} if prefix == "header_" else {f"{prefix}absent_users": "headrace_absent_users"}
    assert schema.check(TYPES, {"a": host}, ["a"]).unknown == expected


@pytest.mark.parametrize(
    ("names", "ignored"),
    [
        (["group_vars/headrace.yml", "group_vars/headrace/vault.yml"], "group_vars/headrace.yml"),
        (["group_vars/all.yml", "group_vars/all.yaml"], "group_vars/all.yaml"),
        (["host_vars/a.example.yml", "host_vars/a.example/disk.yml"], "host_vars/a.example.yml"),
        (["group_vars/headrce.yml"], "group_vars/headrce.yml"),
        (["group_vars/headrace-connect/main.yml"], "group_vars/headrace-connect"),
        (["group_vars/headrace.yml", "group_vars/headrace.yml~", "group_vars/headrace2"], None),
        (["group_vars/headrace_monitoring.yml", "host_vars/removed.yml"], None),
    ],
)
def test_a_file_that_ansible_skips_is_reported(tmp_path, names, ignored):
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    findings = unread.files(tmp_path, ["all", "headrace", "headrace_connect"], ["a.example"])
    expected = [f"Ansible ignores {tmp_path / ignored}"] if ignored else []
    assert [finding.partition(",")[0] for finding in findings] == expected


@pytest.mark.parametrize(
    ("name", "is_reported"),
    [
        ("headrace_conect", True),
        ("headrace_connectors", True),
        ("headrace_monitor", True),
        ("headrace_connect_eu", False),
        ("headrace_seeds", False),
    ],
)
def test_a_misspelled_group_is_reported(name, is_reported):
    assert any(unread.group_names({"headrace": ["a"], name: ["b"]})) == is_reported


@pytest.mark.parametrize(
    ("broker", "other", "is_reported"),
    [
        ({"connectors": {"shop": {"state": "absent"}}}, {}, True),
        ({"monitoring_retention": "1y"}, {}, True),
        ({"quotas": {"client:app": {}}}, {}, True),
        ({"absent_users": ["leaver"], "security": "no"}, {}, True),
        ({"connect_port": 1, "monitoring_receivers": [{}]}, {"connect_port": 2}, False),
        ({"absent_users": ["leaver"], "security": True}, {}, False),
        ({"users": {}}, {}, False),
    ],
)
def test_a_variable_that_no_role_reads_there_is_reported(broker, other, is_reported):
    hosts = {"a": variables(**broker), "b": variables(**other)}
    groups = {"headrace_connect": ["b"], "headrace_monitoring": ["b"]}
    assert any(unread.variables(hosts, ["a"], groups)) == is_reported


def test_a_finding_names_the_hosts_unless_it_applies_to_all():
    assert check("ab", a={}, b={"xyzzy": 1}).warnings == ["b: unknown variable headrace_xyzzy"]


def test_every_variable_that_a_role_or_playbook_reads_is_known():
    patterns = ["ansible/*.yml", "roles/*/tasks/*", "roles/*/templates/*", "roles/*/[dv]*/main.yml"]
    patterns += ["plugins/action/*.py", "plugins/plugin_utils/*.py"]
    text = " ".join(file.read_text() for pattern in patterns for file in ROOT.glob(pattern))
    names = set(re.findall(r"(?<![\w/-])headrace_[a-z_]*[a-z]\b(?![{=]|_)", text))
    roles = {path.name for path in ROOT.glob("roles/*")}
    plugins = {path.stem for path in ROOT.glob("roles/*/[al]*/*.py")}
    groups = {"headrace_new", "headrace_roll_order"}
    assert names - TYPES.keys() - roles - plugins - groups == {"headrace_plugins"}


@pytest.mark.long  # needs the history, which a shallow clone lacks
def test_the_variables_of_the_last_release_are_known():
    command = ["git", "grep", "-ohE", "^headrace_[a-z_]+", COMMIT, "--", "roles/*/defaults/*"]
    names = subprocess.check_output([*command, "inventories"], cwd=ROOT, text=True).split()
    assert len(names) > 100
    assert set(names) <= TYPES.keys()


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({"security": "enabled"}, "headrace_security must be true or false, not 'enabled'"),
        ({"security": "y"}, "headrace_security must be true or false, not 'y'"),
        ({"kafka_port": "90 92"}, "headrace_kafka_port must be an integer, not '90 92'"),
        ({"roll_samples": [1]}, "headrace_roll_samples must be an integer, not a list"),
        ({"topics": ["orders"]}, "headrace_topics must be a mapping, not a list"),
        ({"topics": "s3cret"}, "headrace_topics must be a mapping, not text"),
        ({"superusers": "User:CN=ops,O=Acme"}, "headrace_superusers must be a list, not text"),
        ({"seeds": {"a": 1}}, "headrace_seeds must be a list, not a mapping"),
        ({"listeners": [{"name": "a"}]}, "needs a name and a port"),
        ({"listeners": [{"name": "a", "port": "x"}]}, "listeners, a: port must be an integer"),
        ({"listeners": [{"name": "a", "port": 1, "adress": "x"}]}, "a: unknown key adress"),
    ],
)
def test_a_value_of_the_wrong_type_is_an_error(values, error):
    (found,) = check(a=values).errors
    assert error in found


@pytest.mark.parametrize(
    ("values", "is_valid"),
    [
        ({"roll_reboot": False}, False),
        ({"roll_reboot": "nevr"}, False),
        ({"secrets_replace": ["ca", "pasword"]}, False),
        ({"roll_reboot": "never", "secrets_replace": "ca,password"}, True),
        ({"access_authorization": True, "storage_filesystem": None}, True),
    ],
)
def test_a_word_that_is_not_among_the_choices_is_reported(values, is_valid):
    assert (schema.check_choices(ROOT / "roles", {"a": variables(**values)}) == []) == is_valid


def test_a_cluster_wide_variable_must_reach_every_broker():
    (differs,) = check("ab", a={}, b={"absent_users": ["leaver"]}).warnings
    assert "headrace_absent_users differs between a and b" in differs
    (ignored,) = check("a", a={}, monitor={"topics": {"orders": {}}}).warnings
    assert "headrace_topics is set only for monitor" in ignored
    assert check("ab", a={"seeds": ["a"], "rack": 1}, b={"seeds": ["a"]}).warnings == []


def test_settings_are_read_as_people_type_them():
    read = settings.read(
        variables(
            advertised_address="fd00::1",
            seeds="a, b,c",
            dns_names="kafka.example.com",
            absent_users=[2026],
            security="Yes",
            secure_port="19093",
            proxy_port=0,
            data_mount="/data",
            data_directory=None,
            console_port=None,
            replication_address=False,
        )
    )
    assert (read.seeds, read.dns_names) == (["a", "b", "c"], ["kafka.example.com"])
    assert (read.absent_users, read.proxy_port) == (["2026"], 0)
    assert (read.bootstrap_server, read.admin_url) == ("[fd00::1]:19093", "http://[fd00::1]:9644")
    assert (read.console_port, read.replication_address) == (0, "")
    assert read.required_ports == [19093, 33145, 9644]
    assert read.admin_socket == "/data/headrace/admin.sock"


def test_a_node_keeps_the_default_directory_that_has_its_data():
    def directory(**values):
        return settings.read(variables(**values), has_default_data=True).data_directory

    assert directory(data_mount="/data") == "/var/lib/headrace/data"
    assert directory(data_mount="/data", data_directory="/data/x") == "/data/x"


@pytest.fixture
def run(tmp_path):
    """Return a function that checks an inventory of two hosts, and then runs one more task."""

    def run(*options, play_vars=None, **values):
        group = {f"headrace_{name}": value for name, value in values.items()}
        inventory = {"headrace": {"hosts": {"a": None, "b": None}, "vars": group}}
        (tmp_path / "hosts.yml").write_text(yaml.safe_dump(inventory))
        document = {
            "hosts": "headrace",
            "gather_facts": False,
            "vars": play_vars or {},
            "roles": ["headrace_ansible"],
            "tasks": [{"debug": {"msg": "continued"}}],
        }
        (tmp_path / "play.yml").write_text(yaml.safe_dump([document]))
        return play(tmp_path / "play.yml", tmp_path / "hosts.yml", *options)

    return run


def test_findings_stop_every_host_unless_the_strict_setting_is_false(run, tmp_path):
    (tmp_path / "group_vars/headrce").mkdir(parents=True)
    values = {"absent_user": ["leaver"], "security": "{{ enable_security }}"}
    values |= {"dns_names": ["a", "{{ typo }}"], "roll_reboot": "nevr"}
    options = {"play_vars": {"headrace_storage_uri": "x"}, **values}
    lenient = run("-e", "headrace_rak=1 a", strict=False, **options).must_pass().one_line
    strict = run("-e", "headrace_rak=1 a", **options).must_fail().one_line
    for output in (lenient, strict):
        assert "did you mean headrace_absent_users?" in output
        assert "did you mean headrace_storage_url?" in output
        assert "did you mean headrace_rack?" in output
        assert "headrace_security refers to an undefined variable" in output
        assert "headrace_dns_names refers to an undefined variable" in output
        assert "headrace_roll_reboot must be one of" in output
        assert "a value ends at its first space" in output
        assert "which matches no group" in output
    assert "continued" not in strict


@pytest.mark.parametrize("policy", ["nevr", False])
def test_an_unknown_reboot_policy_stops_patching_of_connect_hosts(tmp_path, policy):
    workers = {"hosts": {"a": {"headrace_roll_reboot": policy, "ansible_connection": "local"}}}
    (tmp_path / "hosts.yml").write_text(yaml.safe_dump({"headrace_connect": workers}))
    options = ("--check", "-e", "headrace_strict=false")
    run = play(ROOT / "ansible/roll-patch.yml", tmp_path / "hosts.yml", *options)
    assert "must be if_needed, always or never" in run.must_fail().one_line


def test_the_check_needs_neither_facts_nor_the_vault_password(run, tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("s3cret")
    encrypt(tmp_path, secret)
    directory = tmp_path / "group_vars"
    directory.mkdir()
    vaulted = "!vault |\n" + "".join(f"  {line}\n" for line in secret.read_text().splitlines())
    names = ("superuser_password", "superuser")
    (directory / "headrace.yml").write_text("".join(f"headrace_{n}: {vaulted}" for n in names))
    address = "{{ ansible_facts['default_ipv4']['address'] }}"
    assert "WARNING" not in run(advertised_address=address).must_pass().text
