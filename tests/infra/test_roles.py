"""Role interfaces, conventions and rendered configuration."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from support.hosts.nodeconfig import render
from support.nodes.devcluster import headrace
from support.nodes.freeport import free_port
from support.services.kdc import make_keytab

ROOT = Path(__file__).resolve().parents[2]
ROLES = sorted(path for path in (ROOT / "roles").iterdir() if path.is_dir())
PLAYBOOKS = sorted((ROOT / "ansible").glob("*.yml"))
TASK_FILES = sorted((ROOT / "roles").glob("*/tasks/*.yml"))
KEYWORDS = {
    "notify",
    "name", "when", "register", "loop", "loop_control", "until", "retries", "delay", "vars",
    "block", "rescue", "always", "become", "changed_when", "failed_when", "check_mode",
    "environment", "delegate_to", "run_once", "tags", "no_log", "diff", "ignore_unreachable",
    "any_errors_fatal", "ignore_errors",
}  # fmt: skip


def load(path: Path) -> Any:
    return yaml.safe_load(path.read_text()) if path.exists() else None


def tasks(path: Path) -> list[dict[str, Any]]:
    """Return all tasks in a file, including those nested in blocks."""
    all_tasks = []
    pending = list(load(path) or [])
    while pending:
        task = pending.pop()
        all_tasks.append(task)
        for key in ("block", "rescue", "always"):
            pending += task.get(key, [])
    return all_tasks


def specs(role: Path) -> dict[str, Any]:
    document = load(role / "meta/argument_specs.yml") or {"argument_specs": {}}
    return document["argument_specs"]


def normalize(value: Any) -> Any:
    return " ".join(value.split()) if isinstance(value, str) else value


@pytest.mark.parametrize("role", ROLES, ids=lambda p: p.name)
def test_argument_specs_mirror_the_defaults(role):
    defaults = load(role / "defaults/main.yml") or {}
    for entry, spec in specs(role).items():
        if not (options := spec["options"]):
            continue
        declared = {k: normalize(v["default"]) for k, v in options.items() if "default" in v}
        secrets = {k for k, v in options.items() if "no_log" in v and k not in declared}
        assert declared == {k: normalize(v) for k, v in defaults.items() if k not in secrets}, entry
        assert all(options[k].get("required") for k in options.keys() - {*declared, *secrets}), (
            entry
        )
        assert all(v["description"] and v["type"] for v in options.values()), entry


@pytest.mark.parametrize("role", ROLES, ids=lambda p: p.name)
def test_no_secret_is_a_default_in_an_argument_spec(role):
    """If any variable is invalid, Ansible prints every rendered default, despite no_log."""
    for spec in specs(role).values():
        assert not [k for k, v in spec["options"].items() if "no_log" in v and v.get("default")]


@pytest.mark.parametrize("role", ROLES, ids=lambda p: p.name)
def test_variables_are_named_after_their_role(role):
    for spec in specs(role).values():
        for name, option in spec["options"].items():
            prefix = f"{role.name}_" if "default" in option else "headrace_"
            assert name.startswith(prefix)


def test_every_used_entry_point_has_an_argument_spec():
    used = set()
    for path in [*TASK_FILES, *PLAYBOOKS]:
        all_tasks = tasks(path) if path in TASK_FILES else [
            task for play in load(path) for task in play.get("tasks", [])
        ]  # fmt: skip
        for task in all_tasks:
            included = task.get("ansible.builtin.include_role")
            if included:
                used.add((included["name"], included.get("tasks_from", "main")))
    assert used
    for name, entry in used:
        assert entry in specs(ROOT / "roles" / name), f"{name} {entry}"


@pytest.mark.parametrize("path", TASK_FILES, ids=lambda p: str(p.relative_to(ROOT / "roles")))
def test_roles_need_no_collection(path):
    role = path.parents[1]
    sources = [role.name, *load(role / "meta/main.yml")["dependencies"]]
    own = {file.stem for name in sources for file in ROOT.glob(f"roles/{name}/[al]*/*.py")}
    for task in tasks(path):
        modules = set(task) - KEYWORDS - own
        assert all(module.startswith("ansible.builtin.") for module in modules), task["name"]


@pytest.mark.parametrize("path", TASK_FILES, ids=lambda p: str(p.relative_to(ROOT / "roles")))
def test_waits_have_retries_and_commands_have_changed_when(path):
    for task in tasks(path):
        if "until" in task:
            assert "retries" in task, task["name"]
        if {"ansible.builtin.command", "ansible.builtin.shell"} & set(task):
            assert "changed_when" in task, task["name"]


def test_no_handler_restarts_a_broker():
    for path in (ROOT / "roles").glob("*/handlers/*.yml"):
        assert "name: headrace" not in path.read_text()
    for path in TASK_FILES:
        for task in tasks(path):
            unit = task.get("ansible.builtin.systemd_service", {})
            if unit.get("name") == "headrace.service":
                assert unit.get("state", "unchanged") in {"started", "stopped", "unchanged"}
                allowed = {"headrace_bootstrap", "headrace_roll"}
                if "never became ready" in task["name"]:
                    # Safe to stop, because it has no clients.
                    assert unit["state"] == "stopped"
                    allowed |= {"headrace_install", "headrace_configure"}
                assert path.parent.parent.name in allowed, task["name"]


def test_a_rolling_play_stops_at_the_first_failure():
    for name in ("site.yml", "roll-restart.yml"):
        rolling = [play for play in load(ROOT / "ansible" / name) if play.get("serial")]
        assert len(rolling) == 1
        assert rolling[0]["serial"] == 1
        assert rolling[0]["any_errors_fatal"] is True


@pytest.mark.parametrize("path", PLAYBOOKS, ids=lambda p: p.name)
def test_the_ansible_version_is_checked_first(path):
    first = load(path)[0]
    if "ansible.builtin.import_playbook" not in first:
        assert first["gather_facts"] is False
        assert first["roles"][0] == {"role": "headrace_ansible", "tags": ["always"]}


def test_a_rescue_ends_in_a_failure():
    rescued = [task for path in TASK_FILES for task in tasks(path) if "rescue" in task]
    assert rescued
    assert all("ansible.builtin.fail" in task["rescue"][-1] for task in rescued)


def test_group_variables_live_in_inventories_only():
    assert not (ROOT / "ansible/group_vars").exists()
    assert not (ROOT / "ansible/host_vars").exists()


# ---------------------------------------------------------------- rendered on this machine

HOSTS = """
all:
  vars: {ansible_connection: local, ansible_python_interpreter: "{{ ansible_playbook_python }}"}
  children:
    headrace:
      hosts:
        a: {headrace_advertised_address: 10.9.0.1, headrace_rack: x}
        b: {headrace_advertised_address: 10.9.0.2, headrace_rack: 7}
        c: {headrace_advertised_address: 10.9.0.3, headrace_rack: z}
      vars: {headrace_seeds: [a, b, c], headrace_package_file: /none.deb}
    incomplete:
      hosts:
        d: {headrace_advertised_address: 10.9.0.4, headrace_seeds: [a]}
"""


def play(tmp_path: Path, document: list[dict[str, Any]], *options: str) -> tuple[int, str]:
    """Run a playbook against inventory hosts that all use the local connection."""
    (tmp_path / "hosts.yml").write_text(HOSTS)
    (tmp_path / "play.yml").write_text(yaml.safe_dump(document))
    program = Path(sys.executable).with_name("ansible-playbook")
    process = subprocess.run(
        [str(program), "-i", str(tmp_path / "hosts.yml"), str(tmp_path / "play.yml"), *options],
        check=False, capture_output=True, text=True, timeout=240,
        env={
            **os.environ,
            "ANSIBLE_CONFIG": str(ROOT / "ansible/ansible.cfg"),
            "ANSIBLE_NOCOLOR": "1",
        },
    )  # fmt: skip
    return process.returncode, process.stdout + process.stderr


def rendered(tmp_path: Path, **variables: Any) -> dict[str, Any]:
    """Render host b's configuration and validate it with `headrace config lint`."""
    target = tmp_path / "headrace.yaml"
    save = {"content": "{{ __headrace_configure_plan.text }}", "dest": str(target)}
    document = [
        {
            "hosts": "b",
            "gather_facts": False,
            "vars": variables,
            "roles": [{"role": "headrace_configure", "check_mode": True}],
            "tasks": [{"copy": save}],
        }
    ]
    code, text = play(tmp_path, document)
    assert code == 0, text
    headrace("config", "lint", "--config", str(target))
    return load(target)


def test_rendered_configuration_is_in_production_mode(tmp_path):
    document = rendered(tmp_path)
    assert (tmp_path / "headrace.yaml").read_text() == render()
    assert set(document) == {"headrace"}
    node = document["headrace"]
    assert node["rack"] == "7"
    assert node["developer_mode"] is False
    assert node["empty_seed_starts_cluster"] is False
    assert node["seed_servers"] == [{"host": f"10.9.0.{n}", "port": 33145} for n in (1, 2, 3)]
    assert node["rpc_server"] == {"address": "10.9.0.2", "port": 33145}
    assert node["advertised_kafka_api"] == [
        {"name": "internal", "address": "10.9.0.2", "port": 9092}
    ]
    assert node["admin"] == {"address": "10.9.0.2", "port": 9644}
    assert node["schema_registry"] == {"address": "10.9.0.2", "port": 8081}
    assert node["http_proxy"] == {"address": "10.9.0.2", "port": 8082}
    assert node["console"] == {"address": "127.0.0.1", "port": 8080}


@pytest.mark.long  # needs the history, which a shallow clone lacks
def test_the_text_is_that_of_the_last_release(tmp_path):
    """Any difference would restart every broker of an existing cluster."""
    listener = {"port": "9094", "sasl_mechanisms": ["PLAIN"], "name": 5}
    inventory = {
        "headrace_security": True,
        "headrace_open_ports": False,
        "headrace_certificate_directory": "/pki",
        "headrace_listeners": [listener | {"client_certificates": "required"}],
        "headrace_node_properties": {"admin": {"metrics_login": True}, "rpc_tls": "required"},
        "headrace_tuners": {"tune_network": False},
    }
    archive = subprocess.check_output(
        ["git", "archive", "--prefix=old/", "1810c16a", "roles"], cwd=ROOT
    )
    subprocess.run(["tar", "--extract"], input=archive, cwd=tmp_path, check=True)
    role, released = tmp_path / "old/roles/headrace_configure", tmp_path / "released.yaml"
    template = {"src": str(role / "templates/headrace.yaml.j2"), "dest": str(released)}
    files = [str(role / name / "main.yml") for name in ("defaults", "vars")]
    for variables in ({}, inventory):
        document = {"hosts": "b", "gather_facts": False, "vars": variables, "vars_files": files}
        code, text = play(tmp_path, [document | {"tasks": [{"template": template}]}])
        assert code == 0, text
        rendered(tmp_path, **variables)
        assert (tmp_path / "headrace.yaml").read_text() == released.read_text()


def test_secured_node_keeps_plaintext_with_open_ports(tmp_path):
    node = rendered(tmp_path, headrace_security=True, headrace_open_ports=True)["headrace"]
    assert [(listener["name"], listener["port"]) for listener in node["kafka_api"]] == [
        ("internal", 9092),
        ("secure", 9093),
    ]
    assert node["kafka_api"][1]["security_protocol"] == "SASL_SSL"
    assert node["admin"] == {"address": "10.9.0.2", "port": 9644}
    assert node["console"] == {"address": "10.9.0.2", "port": 8080, "tls": True, "login": True}
    # The other brokers are outside the play, and none is running.
    assert node["rpc_tls"] == "preferred"


def test_a_new_cluster_is_closed_and_an_existing_one_keeps_its_ports(tmp_path):
    packaged = (ROOT / "broker/headrace/settings/default_config.yaml").read_text()
    override = {"admin": {"login": False}}
    closed_with_override = render(headrace_security=True, headrace_node_properties=override)
    seeds = "headrace:\n  seed_servers: [{host: a}]\n"
    unsecured = seeds + "  kafka_api: [{address: a}]\n"
    closed = seeds + "  admin: {login: true}\n  kafka_api: [{security_protocol: SASL_SSL}]\n"
    # The files of hosts a and b. The play is limited to host c, which is empty.
    cases = {
        "new": (packaged, "", False),
        "existing": (packaged, unsecured, True),
        "stale-host": (closed, unsecured, False),
        "override": (closed_with_override, packaged, False),
    }
    steps = []
    for name, (first, second, is_open) in cases.items():
        (tmp_path / f"{name}-a").write_text(first)
        (tmp_path / f"{name}-b").write_text(second)
        file = f"{tmp_path}/{name}-{{{{ item | default('') }}}}"
        checks = [f"headrace_{role}_open_ports == {is_open}" for role in ("configure", "access")]
        steps += [
            {"import_role": {"name": "headrace_ports"}, "vars": {"headrace_configure_file": file}},
            {"name": name, "assert": {"that": checks}},
        ]
    files = [f"{ROOT}/roles/headrace_{role}/defaults/main.yml" for role in ("configure", "access")]
    document = [{"hosts": "c", "gather_facts": False, "vars_files": files, "tasks": steps}]
    code, text = play(tmp_path, document)
    assert code == 0, text


@pytest.mark.parametrize("exists", [True, False])
def test_a_lost_host_only_stops_port_detection_if_no_other_is_configured(tmp_path, exists):
    file = tmp_path / "headrace.yaml"
    file.write_text("headrace: {seed_servers: [{host: a}]}" if exists else "")
    lost = {
        "name": "lost", "groups": "headrace", "ansible_connection": "ssh",
        "ansible_host": "127.0.0.1", "ansible_port": free_port(), "ansible_ssh_retries": 0,
    }  # fmt: skip
    steps = [
        {"add_host": lost},
        {"import_role": {"name": "headrace_ports"}, "vars": {"headrace_configure_file": str(file)}},
        {"assert": {"that": "headrace_ports_open"}},
    ]
    document = [{"hosts": "b,c", "gather_facts": False, "any_errors_fatal": True, "tasks": steps}]
    code, text = play(tmp_path, document)
    assert (code == 0, "cannot determine" not in text) == (exists, exists), text


def test_tasks_that_handle_secrets_do_not_print_them():
    secret = re.compile(
        r"_password\b|ca\.key|access_desired|monitoring_user\b|install_proxy_env"
        r"|{{ headrace_storage_credentials|{{[^}]*_receivers\b"
    )
    checked = 0
    for path in TASK_FILES:
        for task in (task for task in tasks(path) if "block" not in task):
            template = task.get("ansible.builtin.template", {}).get("src", "none")
            sources = (path.parents[1] / "templates").glob(re.sub("{{.*}}", "*", template))
            if secret.search(str(task)):
                # The user module masks passwords itself.
                assert task.get("no_log") or "headrace_user" in task, task["name"]
            elif any(secret.search(source.read_text()) for source in sources):
                assert task.get("no_log") or task.get("diff") is False, task["name"]
            else:
                continue
            checked += 1
    assert checked >= 9


def test_preflight_names_every_problem_with_its_variable(tmp_path, monkeypatch):
    # The time zone of the control node must not count as clock skew.
    monkeypatch.setenv("TZ", "EST5")
    document = [
        {
            "hosts": "a",
            "vars": {
                "headrace_seeds": ["a", "nowhere"],
                "headrace_preflight_min_memory_mib": 99_999_999,
                "headrace_preflight_min_free_bytes": 10**18,
                "headrace_data_mount": "/not/mounted",
                "headrace_rpc_port": 70_000,
                "headrace_replication_address": "10.7.0.1",
                "headrace_listeners": [
                    {"name": "public", "address": "any", "port": 9644, "security_protocol": "ssl"}
                ],
            },
            "roles": [{"role": "headrace_preflight"}],
        }
    ]
    code, text = play(tmp_path, document)
    assert code != 0
    output = " ".join(text.split())
    for part in (
        "headrace_preflight_min_memory_mib is 99999999",
        "headrace_preflight_min_free_bytes is",
        "headrace_data_mount /not/mounted is not a mount point",
        "headrace_package_file: /none.deb does not exist",
        "headrace_admin_port are 9092, 70000, 9644: they must differ",
        "headrace_seeds lists nowhere",
        "headrace_replication_address: 10.7.0.1 is not an address of this host",
        "public: SSL needs headrace_security",
        "public: set an advertised_address",
        "public: the broker already uses port 9644",
        "headrace_seeds has 2 hosts",
        "headrace_advertised_address 10.9.0.1 is not an address of this host",
    ):
        assert part in output, output
    assert "the clock differs" not in output


def test_preflight_checks_the_principals_of_an_encrypted_keytab(tmp_path):
    keytab, password = tmp_path / "a.keytab", tmp_path / "vault-password"
    keytab.write_bytes(make_keytab("HTTP/a.example.com@EXAMPLE.COM"))
    password.write_text("vault")
    option = f"--vault-password-file={password}"
    vault = Path(sys.executable).with_name("ansible-vault")
    subprocess.run([vault, "encrypt", option, keytab], check=True, capture_output=True, input=b"")
    variables = {"headrace_kerberos_keytab": str(keytab), "headrace_security": True}
    document = [{"hosts": "a", "vars": variables, "roles": ["headrace_preflight"]}]
    output = " ".join(play(tmp_path, document, option)[1].split())
    assert "no key for kafka/10.9.0.1, only for HTTP/a.example.com" in output, output
    assert "needs headrace_kerberos_realm" in output


def test_kerberos_settings_reach_the_configuration(tmp_path):
    rules = [r"RULE:[1:$1@$0](.*@CORP\.COM)s/@.*///L", "DEFAULT"]
    kerberos = {"keytab": "/a.keytab", "realm": "EXAMPLE.COM", "rules": rules}
    variables = {f"headrace_kerberos_{key}": value for key, value in kerberos.items()}
    assert rendered(tmp_path, headrace_security=True, **variables)["headrace"]["kerberos"] == {
        "keytab": "/etc/headrace/headrace.keytab",
        "realm": "EXAMPLE.COM",
        "service_name": "kafka",
        "principal_to_local_rules": rules,
    }


def test_a_missing_required_variable_stops_the_play_before_its_first_task(tmp_path):
    document = [{"hosts": "d", "gather_facts": False, "roles": ["headrace_configure"]}]
    code, text = play(tmp_path, document)
    assert code != 0
    assert "missing required arguments: headrace_rack" in " ".join(text.split())
    assert "Render the configuration" not in text


def test_an_undefined_entry_of_a_list_stops_only_the_roles_that_use_it(tmp_path):
    variables = {"headrace_listeners": [{"name": "x", "port": 1, "address": "{{ pubic_ip }}"}]}
    document = {"hosts": "a", "gather_facts": False, "vars": variables}
    roles = [{"role": "headrace_tune", "tags": "tune"}, {"role": "headrace_configure", "tags": "c"}]
    code, text = play(tmp_path, [document | {"roles": roles}], "--check", "--tags=tune")
    assert code == 0, text
    code, text = play(tmp_path, [document | {"roles": roles}], "--check", "--tags=c")
    assert code != 0
    assert "'pubic_ip' is undefined" in " ".join(text.split())


def test_cached_facts_of_an_earlier_run_are_not_used(tmp_path, monkeypatch):
    monkeypatch.setenv("ANSIBLE_CACHE_PLUGIN", "jsonfile")
    monkeypatch.setenv("ANSIBLE_CACHE_PLUGIN_CONNECTION", str(tmp_path / "cache"))
    document = [{"hosts": "a", "gather_facts": False, "roles": ["headrace_configure"]}]
    assert play(tmp_path, document, "--check")[0] == 0
    assert "headrace_node" in "".join(file.read_text() for file in tmp_path.glob("cache/*"))
    code, text = play(tmp_path, document, "--check", "--skip-tags=always")
    assert code != 0
    assert "this run has not read the node's state" in " ".join(text.split())
