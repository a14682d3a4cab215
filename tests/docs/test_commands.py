"""Run every command block in README.md and the guides, unless another test covers it."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import textwrap
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest
import yaml
from jsonschema import validate

from headrace.cli.app import run
from headrace.cli.cluster import apply as clusterapply
from headrace.cli.security.apply import read
from headrace.settings import check, parse

from support.clients.records import eventually
from support.clients.steadyload import make_topic
from support.hosts import ansibleplugins
from support.inputs.manual import GUIDES, guide
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.forkedcli import install, run_cli
from support.nodes.nodeprocess import admin_get

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[2]
INVENTORY_VARIABLES = ansibleplugins.load("plugin_utils.schema").load(ROOT / "roles")
PAGES = [ROOT / "README.md", *GUIDES.values()]

HOSTS = "needs Linux hosts"
KUBERNETES = "needs Kubernetes"
TWO_COMMANDS = (HOSTS, "e2e/test_two_commands.py::test_the_readme_commands_give_a_healthy_cluster")
# Maps "page: start of the block" to the reason for skipping it and the test that covers it.
TESTED_ELSEWHERE = {
    "README.md: source tools/activate": TWO_COMMANDS,
    "README.md: ssh -F": (HOSTS, "e2e/test_cluster.py::test_readme_commands_work"),
    "README.md: apt install": (HOSTS, "package/test_deb.py::test_the_unit_starts_serves_and_stops"),
    "local.md: source tools/activate": TWO_COMMANDS,
    "local.md: pulumi config set": (
        HOSTS,
        "e2e/test_two_commands.py::test_a_virtual_machine_is_tuned_after_patching_reboots_it",
    ),
    "README.md: make dev": (
        "compiles the engine",
        "docs/test_commands.py::test_clone_has_a_headrace_command",
    ),
    "aws.md: cd pulumi": (
        "needs AWS",
        "infra/test_aws_engine.py::test_documented_commands_work_with_a_bare_python",
    ),
    "aws.md: ansible-playbook site.yml": TWO_COMMANDS,
    "stack-outputs.md: pulumi stack output": (
        "needs a stack",
        "infra/test_inventory.py::test_inventory_is_generated_from_any_programs_outputs",
    ),
    "stack-outputs.md: terraform output": (
        "needs OpenTofu",
        "infra/test_opentofu.py::test_documented_terraform_outputs_give_an_inventory",
    ),
    "collection.md: ": (
        HOSTS,
        "e2e/test_own_project.py::test_artifacts_alone_give_a_cluster_that_serves_a_record",
    ),
    "scaling.md: headrace cluster decommission": (
        "needs a cluster of four nodes",
        "faults/test_scaling.py::test_decommission_add_and_replace_nodes_under_load",
    ),
    "install.md: curl -fsSLO https://packages.example.com/setup.sh": (
        "needs a package repository",
        "package/test_repository.py::test_a_host_gets_headrace_from_the_repository",
    ),
    "rolling.md: ansible-playbook ansible/roll-upgrade.yml": (
        HOSTS,
        "e2e/test_operations.py::test_package_that_fails_to_start_is_rolled_back",
    ),
    "rolling.md: ansible-playbook ansible/roll-patch.yml": (
        HOSTS,
        "infra/company/test_company.py::test_patching_reboots_every_host_without_a_failed_produce",
    ),
    "install.md: source tools/activate": TWO_COMMANDS,
    "install.md: ansible-playbook ansible/site.yml -i inventories/production --check": (
        HOSTS,
        "e2e/test_cluster.py::test_check_mode_finds_nothing_to_do_on_a_live_cluster",
    ),
    "install.md: ansible-playbook ansible/site.yml": (
        HOSTS,
        "infra/test_molecule.py::test_a_scenario_passes",
    ),
    "install.md: ansible-playbook ansible/site.yml -i inventories/production --skip-tags": (
        HOSTS,
        "infra/test_restore_host.py::test_the_documented_commands_restore_a_destroyed_cluster",
    ),
    "install.md: headrace cluster health": (
        HOSTS,
        "package/test_other_systems.py::test_debian_13",
    ),
    "security.md: cd inventories/production/private": (
        HOSTS,
        "e2e/test_securing.py::test_a_clone_with_the_vault_rotates_certificates_without_a_restart",
    ),
    "install.md: apt install": (
        HOSTS,
        "package/test_deb.py::test_installing_needs_no_network_and_starts_nothing",
    ),
    "install.md: install -d": (
        HOSTS,
        "package/test_deb.py::test_data_directory_can_be_on_any_disk",
    ),
    "install.md: systemctl enable": (
        HOSTS,
        "package/test_deb.py::test_the_unit_starts_serves_and_stops",
    ),
    "install.md: ansible-playbook ansible/remove.yml": (
        HOSTS,
        "e2e/test_operations.py::test_removal_requires_confirmation_and_keeps_the_data",
    ),
    "rolling.md: export ANSIBLE_CONFIG=ansible/ansible.cfg": (
        HOSTS,
        "e2e/test_cluster.py::test_rolling_restart_causes_no_produce_errors",
    ),
    "kubernetes.md: make image": (
        KUBERNETES,
        "kube/test_nodes.py::test_default_values_give_three_nodes_and_three_replicas",
    ),
    "kubernetes.md: kubectl taint": (
        KUBERNETES,
        "kube/test_nodes.py::test_pod_is_rescheduled_after_a_host_failure",
    ),
    "kubernetes.md: kubectl delete pvc": (
        KUBERNETES,
        "kube/test_nodes.py::test_lost_volume_is_rebuilt_from_peers",
    ),
    "kubernetes.md: kubectl create secret": (
        KUBERNETES,
        "kube/test_security.py::test_external_listener_requires_tls_and_authentication",
    ),
    "kubernetes.md: podman load": (
        "needs the image",
        "kube/test_image.py::test_container_keeps_records_on_its_volume",
    ),
    "rolling.md: headrace node drain": (
        HOSTS,
        "faults/test_node_leave.py::test_one_node_at_a_time_may_stop",
    ),
    "connect.md: headrace connect stop": (
        "needs Kafka Connect",
        "connect/test_postgres.py::test_a_lost_slot_is_replaced_as_documented",
    ),
    "connect.md: ": (
        "needs Kafka Connect",
        "console/test_connectors.py::test_a_task_that_fails_to_start_is_reported_and_then_repaired",
    ),
    "kerberos.md: kadmin": (
        "needs a KDC",
        "clients/test_kerberos.py::test_java_produces_and_consumes",
    ),
    "kerberos.md: headrace migrate check": (
        "needs a KDC and Apache Kafka",
        "links/test_kerberos.py::test_migration_across_a_ticket_expiry_and_a_kdc_restart",
    ),
    "migrate.md: ": ("needs Apache Kafka", "links/test_kafka.py::test_migration_and_way_back"),
    "disaster-recovery.md: ": (
        "needs two clusters",
        "links/test_switch.py::test_standby_is_read_only_and_fails_over",
    ),
    "migrate-check.md: headrace migrate check": (
        "needs Apache Kafka",
        "source/test_kafka.py::test_report_matches_the_cluster_and_leaves_it_unchanged",
    ),
    "schema-registry.md: headrace registry import": (
        "needs another registry",
        "registry/test_cli.py::test_import_preserves_schema_ids",
    ),
    "security.md: headrace topic consume __audit_log": (
        "the audit log is empty",
        "clients/test_access.py::test_audit_log_records_principal_and_operation",
    ),
    "operations.md: ": (
        "needs a running restore",
        "storage/test_operations.py::test_canceled_restore_can_be_repeated",
    ),
    "tables.md: ": (
        "needs Kafka Connect",
        "tables/test_postgres.py::test_every_reader_equals_postgres",
    ),
    "tiered-storage.md: ": (
        "needs a bucket and a second cluster",
        "storage/test_restore.py::test_destroyed_cluster_is_restored",
    ),
    "tuning.md: sudo headrace tune all": (
        "changes the settings of the host",
        "tuner/test_tuner.py::test_apply_tunes_all_and_a_second_run_changes_nothing",
    ),
}
# Commands that affect only the test's directory and cluster.
HARMLESS = re.compile(
    r"headrace (acl|config|group|mode|partition|quota|registry|role|security|topic|user)\b"
    r"|headrace (profile|transaction|transform)\b"
    r"|headrace cluster (apply|backup|config|health|replicate|restore)\b"
    r"|curl -s .*\$PROXY/|headrace tune (all --(check|dry-run)|help|list)\b|printf "
)
# The result depends on how this host is tuned.
MAY_FAIL = {"1: headrace tune all --check"}

FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
TIME = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\+00:00")
RECORDS = 3000


class Block(NamedTuple):
    """A command block and its documented output."""

    page: str
    commands: str
    output: str | None

    def skip_key(self) -> str | None:
        """Return the longest matching key of TESTED_ELSEWHERE, if any."""
        start = f"{self.page}: {self.commands}"
        return max(
            (key for key in TESTED_ELSEWHERE if start.startswith(key)), key=len, default=None
        )


def blocks(page: Path) -> list[Block]:
    parsed: list[Block] = []
    for indent, language, indented in FENCE.findall(page.read_text(encoding="utf-8")):
        text = re.sub(f"^{indent}", "", indented, flags=re.MULTILINE)
        if language == "text":
            parsed[-1] = parsed[-1]._replace(output=text)
            continue
        if language in {"yaml", "hcl", "js", "python", "properties", "sql"}:
            continue
        assert language in {"sh", "console"}, f"{page.name}: unknown code block language\n{text}"
        lines = text.splitlines(keepends=True)
        if language == "console":
            lines = [line[2:] for line in lines if line.startswith("$ ")]
        parsed.append(Block(page.name, "".join(lines), None))
    return parsed


def test_yaml_examples_are_valid(tmp_path):
    """Validate keys and values only, because the example files and addresses do not exist."""
    examples = [
        (page, textwrap.dedent(text))
        for page in PAGES
        for _, language, text in FENCE.findall(page.read_text(encoding="utf-8"))
        # The tests of the collection run that page's examples.
        if language == "yaml" and page.name != "collection.md"
        # A group of hosts, and examples that tests/connect and tests/tables read.
        if not text.lstrip().startswith(("headrace_connect:", "urls:", "lake:", "skipped."))
    ]
    schema = json.loads((ROOT / "packaging/chart/headrace/values.schema.json").read_text())
    for page, text in examples.copy():
        if page.name == "kubernetes.md":
            validate(yaml.safe_load(text), schema)
            examples.remove((page, text))
    inventories = [text for _, text in examples if text.startswith("headrace_")]
    assert inventories
    assert len(examples) > len(inventories)
    for page, text in examples:
        if text not in inventories:
            check(parse(text, tmp_path / page.name))
    for text in inventories:
        # CLI manifests use the same keys without the prefix.
        access = {}
        for key, value in yaml.safe_load(text).items():
            assert key in INVENTORY_VARIABLES, f"no role accepts {key}"
            access[key.removeprefix("headrace_").removesuffix("_users")] = value
        if "cluster_properties" in access:
            access["properties"] = access.pop("cluster_properties")
            clusterapply.read(json.dumps(access), "the example")
        elif access.keys() & {"users", "roles", "absent", "quotas"}:
            read(json.dumps(access), "the example")


BLOCKS = [block for page in PAGES for block in blocks(page)]
RUNNABLE = [block for block in BLOCKS if block.skip_key() is None]


@pytest.fixture(scope="module")
def whole_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Yield a directory in which the CLI discovers a three-node dev cluster."""
    directory = tmp_path_factory.mktemp("whole")
    cluster = DevCluster.up(directory / "headrace-dev", 3)
    yield directory
    cluster.down()


@pytest.fixture
def open_cluster(tmp_path: Path) -> Iterator[Path]:
    """Yield the directory of a dedicated cluster without authentication."""
    cluster = DevCluster.up(tmp_path / "headrace-dev", 1)
    yield tmp_path
    cluster.down()


@pytest.fixture
def one_node_left(tmp_path: Path) -> Iterator[Path]:
    """Yield the directory of a three-node cluster that has lost nodes 0 and 1."""
    cluster = DevCluster.up(tmp_path / "headrace-dev", 3)
    try:
        lose_quorum(cluster)
        yield tmp_path
    finally:
        cluster.down()


# Pages that are not listed need no cluster.
CLUSTER_FIXTURES = {
    "README.md": "whole_cluster",
    "backup.md": "whole_cluster",
    "topics-and-groups.md": "open_cluster",
    "records.md": "open_cluster",
    "metrics.md": "open_cluster",
    "troubleshooting.md": "open_cluster",
    "http-proxy.md": "open_cluster",
    "durability.md": "whole_cluster",
    "recovery.md": "one_node_left",
    "schema-registry.md": "open_cluster",
    "security.md": "open_cluster",
    "transforms.md": "open_cluster",
}


def proxy_url(workdir: Path) -> str:
    """Return the proxy URL of the dev cluster in the parent directory, or an empty string."""
    for file in workdir.parent.glob("headrace-dev/node-0/headrace.yaml"):
        listener = yaml.safe_load(file.read_text())["headrace"]["http_proxy"]
        return f"http://{listener['address']}:{listener['port']}"
    return ""


def lose_quorum(cluster: DevCluster) -> None:
    """Kill nodes 0 and 1 after `flights` is fully replicated."""
    lines = cluster.folder / "lines"
    lines.write_text("EWR to IAH\n" * RECORDS)
    make_topic(cluster.bootstrap, "flights", 1)
    headrace("topic", "produce", "flights", "--file", str(lines), "-b", cluster.bootstrap)
    admin = cluster.node(2)["admin"]

    def fully_replicated() -> bool:
        copies = admin_get(admin, "/v1/partitions/kafka/flights/0/copies")["copies"]
        return [copy["log_end"] for copy in copies] == [RECORDS] * 3

    eventually(fully_replicated, "three complete replicas")
    cluster.kill(0)
    cluster.kill(1)

    def peers_are_down() -> bool:
        health = admin_get(admin, "/v1/cluster/health_overview")
        return health["controller_id"] is None and health["nodes_down"] == [0, 1]

    eventually(peers_are_down, "node 2 reports its peers as down")


@pytest.mark.node
@pytest.mark.parametrize("page", sorted({block.page for block in RUNNABLE}))
def test_commands_work_as_documented(page: str, request: pytest.FixtureRequest) -> None:
    workdir = request.getfixturevalue(CLUSTER_FIXTURES.get(page, "tmp_path")) / page
    workdir.mkdir()
    # That page is for a workstation, which has no node.
    if page != "profiles.md":
        assert run(["config", "init", "--config", str(workdir / "headrace.yaml")]) == 0
    # Make curl fail on HTTP errors.
    (workdir / ".curlrc").write_text("fail-with-body\n")
    (workdir / "bin").mkdir()
    command = install(workdir / "bin")
    page_blocks = [block for block in RUNNABLE if block.page == page]
    unknown = [s for b in page_blocks for s in b.commands.splitlines() if not HARMLESS.match(s)]
    assert not unknown, "add these commands to HARMLESS or TESTED_ELSEWHERE"
    script = "set -o pipefail; trap 'echo \"$?: $BASH_COMMAND\" >> failed' ERR\n"
    for number, block in enumerate(page_blocks):
        script += f"exec > {number}.out 2>&1\n{block.commands}"
    subprocess.run(
        ["bash", "-c", script],
        check=False,
        cwd=workdir,
        env={
            "PATH": f"{command.parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT / "broker"),
            "HOME": str(workdir),
            "PROXY": proxy_url(workdir),
            "HEADRACE_CONFIG": str(workdir / "headrace.yaml"),
        },
        stdin=subprocess.DEVNULL,
        timeout=600,
    )
    outputs = [(workdir / f"{number}.out").read_text() for number in range(len(page_blocks))]
    failed = workdir / "failed"
    failures = set(failed.read_text().splitlines()) if failed.exists() else set()
    assert failures <= MAY_FAIL, "\n".join(outputs)
    for block, output in zip(page_blocks, outputs, strict=True):
        if block.output is not None:
            assert TIME.sub("TIME", output) == TIME.sub("TIME", block.output), block.commands


@pytest.mark.node
def test_clone_has_a_headrace_command(whole_cluster: Path) -> None:
    command = [ROOT / "tools/headrace", "topic", "create", "cloned"]
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    assert subprocess.check_output(command, cwd=whole_cluster, env=env) == b"created cloned\n"


@pytest.mark.node
def test_dev_down_in_a_subdirectory_names_the_running_cluster(whole_cluster: Path) -> None:
    (whole_cluster / "below").mkdir()
    process = run_cli("dev", "down", cwd=whole_cluster / "below")
    assert process.returncode == 1
    assert f"--dir {whole_cluster}/headrace-dev" in process.stderr


def test_skipped_blocks_are_tested_elsewhere() -> None:
    assert {block.skip_key() for block in BLOCKS} - {None} == TESTED_ELSEWHERE.keys()
    for skip_key, (_, test) in TESTED_ELSEWHERE.items():
        file, _, name = test.partition("::")
        assert f"def {name}(" in (ROOT / "tests" / file).read_text(encoding="utf-8"), skip_key


def commands_of(program: str) -> list[list[str]]:
    """Return the arguments of each call to `program` in the skipped blocks."""
    scripts = [b.commands.replace("\\\n", "") for b in BLOCKS if b.skip_key() is not None]
    lines = [line for script in scripts for line in script.splitlines()]
    words = [shlex.split(line, comments=True) for line in lines]
    return [argv[1:] for argv in words if argv[:1] == [program]]


def test_documented_make_targets_exist() -> None:
    texts = "\n".join(page.read_text(encoding="utf-8") for page in PAGES)
    targets = set(re.findall(r"`(?:\w+=\S+ )?make ([\w-]+)`", texts))
    targets.update(target for arguments in commands_of("make") for target in arguments)
    assert {"up", "down", "dev", "test"} <= targets
    environment = {name: v for name, v in os.environ.items() if not name.startswith("MAKE")}
    process = subprocess.run(
        ["make", "-n", *sorted(targets)],
        check=False,
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert process.returncode == 0, process.stderr


def test_playbooks_accept_documented_options() -> None:
    calls = [call for call in commands_of("ansible-playbook") if call[0].startswith("ansible/")]
    assert len(calls) > 4
    # Ansible starts slowly, so check all playbooks and options in one run.
    playbooks = dict.fromkeys(call[0] for call in calls)
    options = [
        re.sub("^inventories/.*", "inventories/example", word) for c in calls for word in c[1:]
    ]
    process = subprocess.run(
        ["ansible-playbook", *playbooks, *options, "--syntax-check"],
        check=False,
        cwd=ROOT,
        env={**os.environ, "ANSIBLE_CONFIG": "ansible/ansible.cfg"},
        capture_output=True,
        text=True,
        timeout=100,
    )
    assert process.returncode == 0, process.stderr


def test_documented_role_variables_exist() -> None:
    playbooks = "\n".join(path.read_text() for path in ROOT.glob("ansible/*.yml"))
    # The playbooks also name groups.
    declared = {*INVENTORY_VARIABLES, *re.findall(r"headrace_\w+", playbooks)}
    for name in ("install.md", "rolling.md", "ports.md", "backup.md", "transforms.md"):
        cited = set(re.findall(r"(?:`|-e )(headrace_\w+)", guide(name)))
        assert cited
        assert cited <= declared
