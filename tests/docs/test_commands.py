"""Each command block of README and docs/operate runs here, or has a row that says why not."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest
import yaml
from devcluster import DevCluster, headrace
from jsonschema import validate
from nodeprocess import admin_get
from records import eventually
from steadyload import make_topic

from headrace.cli.app import run
from headrace.cli.cluster import apply as clusterapply
from headrace.cli.security.apply import read
from headrace.settings import check, parse

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs/operate").glob("*.md"))]

HOSTS = "needs Linux hosts"
KUBERNETES = "needs Kubernetes"
# By page and first line. Each names the test that runs such a command where it belongs.
NOT_HERE = {
    "README.md: make up": (HOSTS, "e2e/test_cluster.py::test_readme_commands_work"),
    "README.md: make dev": (
        "compiles; the command that it defines is on PATH here",
        "unit/test_dev_cluster.py::test_up_status_down_and_up_again",
    ),
    "durability.md: kafka-configs.sh": (
        "needs Apache Kafka",
        "clients/test_java_tools.py::test_config_command",
    ),
    "scaling.md: headrace cluster decommission": (
        "needs a cluster of four nodes",
        "cluster/test_scaling.py::test_nodes_come_leave_and_are_lost_while_clients_write",
    ),
    "install.md: curl -fsSLO https://packages.example.com/setup.sh": (
        "that server is yours to run",
        "package/test_repository.py::test_a_host_gets_headrace_from_the_repository",
    ),
    "rolling.md: ansible-playbook ansible/roll-upgrade.yml": (
        HOSTS,
        "e2e/test_operations.py::test_package_that_fails_to_start_is_rolled_back",
    ),
    "install.md: make up": (
        HOSTS,
        "e2e/test_cluster.py::test_three_hosts_form_one_healthy_cluster",
    ),
    "install.md: export ANSIBLE_CONFIG=ansible/ansible.cfg": (
        HOSTS,
        "e2e/test_cluster.py::test_check_mode_finds_nothing_to_do_on_a_live_cluster",
    ),
    "install.md: ansible-playbook ansible/site.yml": (
        HOSTS,
        "e2e/test_cluster.py::test_a_second_run_changes_nothing",
    ),
    "install.md: cd pulumi": (
        "needs AWS",
        "infra/test_aws_stack.py::test_three_nodes_named_by_zone",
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
    "rolling.md: headrace node leave": (
        HOSTS,
        "cluster/test_leaving.py::test_one_node_at_a_time_may_stop",
    ),
    "schema-registry.md: headrace registry import": (
        "needs another registry",
        "registry/test_cli.py::test_schemas_are_copied_with_their_ids",
    ),
    "security.md: headrace topic consume __audit_log": (
        "nothing has happened there yet",
        "clients/test_access.py::test_the_audit_log_says_who_did_what",
    ),
    "tuning.md: sudo headrace tune all": (
        "changes the settings of the host",
        "unit/test_tuner.py::test_apply_tunes_all_and_a_second_run_changes_nothing",
    ),
}
# What runs here changes nothing outside of the test's folder and cluster.
HARMLESS = re.compile(
    r"headrace (acl|config|group|mode|partition|quota|registry|role|security|topic|user)\b"
    r"|headrace transform\b"
    r"|curl -s .*\$PROXY/|headrace tune (all --(check|dry-run)|help|list)\b|printf "
)
# What it finds on this host is not the page's business.
MAY_FAIL = {"1: headrace tune all --check"}

FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
TIME = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\+00:00")
RECORDS = 3000


class Block(NamedTuple):
    """Commands, and what the page says that they print."""

    page: str
    commands: str
    output: str | None

    def row(self) -> str | None:
        """The key of its row in NOT_HERE."""
        start = f"{self.page}: {self.commands}"
        return max((key for key in NOT_HERE if start.startswith(key)), key=len, default=None)


def blocks(page: Path) -> list[Block]:
    found: list[Block] = []
    for indent, language, indented in FENCE.findall(page.read_text(encoding="utf-8")):
        text = re.sub(f"^{indent}", "", indented, flags=re.MULTILINE)
        if language == "text":
            found[-1] = found[-1]._replace(output=text)
            continue
        if language in {"yaml", "js", "python"}:
            continue
        assert language in {"sh", "console"}, f"{page.name}: is this a command or output?\n{text}"
        lines = text.splitlines(keepends=True)
        if language == "console":
            lines = [line[2:] for line in lines if line.startswith("$ ")]
        found.append(Block(page.name, "".join(lines), None))
    return found


def test_examples_of_the_configuration_are_sound(tmp_path):
    """They name files and addresses, so that only their keys and values are looked at."""
    examples = [
        (page, text)
        for page in PAGES
        for _, language, text in FENCE.findall(page.read_text(encoding="utf-8"))
        if language == "yaml"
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
    specs = [file.read_text() for file in (ROOT / "roles").glob("*/meta/argument_specs.yml")]
    for text in inventories:
        # files for `headrace security apply` have the same keys
        access = {}
        for key, value in yaml.safe_load(text).items():
            assert any(f"{key} |" in spec for spec in specs), f"no role takes {key}"
            access[key.removeprefix("headrace_").removesuffix("_users")] = value
        # for `headrace cluster apply`, or for `headrace security apply`
        if "cluster_properties" in access:
            access["properties"] = access.pop("cluster_properties")
            clusterapply.read(json.dumps(access), "the example")
        elif "package_repository" not in access:
            read(json.dumps(access), "the example")


BLOCKS = [block for page in PAGES for block in blocks(page)]
HERE = [block for block in BLOCKS if block.row() is None]


@pytest.fixture(scope="module")
def whole_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder in which, and below which, commands find a cluster of three nodes."""
    folder = tmp_path_factory.mktemp("whole")
    cluster = DevCluster.up(folder / "headrace-dev", 3)
    yield folder
    cluster.down()


@pytest.fixture
def open_cluster(tmp_path: Path) -> Iterator[Path]:
    """A cluster that nobody else uses, and that asks nobody for a login yet."""
    cluster = DevCluster.up(tmp_path / "headrace-dev", 1)
    yield tmp_path
    cluster.down()


@pytest.fixture
def one_node_left(tmp_path: Path) -> Iterator[Path]:
    """The same, after nodes 0 and 1 of the three were lost."""
    cluster = DevCluster.up(tmp_path / "headrace-dev", 3)
    try:
        lose_most_nodes(cluster)
        yield tmp_path
    finally:
        cluster.down()


# Where a page's commands run; the others need no cluster.
PLACES = {
    "README.md": "whole_cluster",
    "http-proxy.md": "open_cluster",
    "durability.md": "whole_cluster",
    "recovery.md": "one_node_left",
    "schema-registry.md": "open_cluster",
    "security.md": "open_cluster",
    "transforms.md": "open_cluster",
}


def proxy_near(place: Path) -> str:
    """The proxy of the cluster that commands find there, if there is one."""
    for file in place.parent.glob("headrace-dev/node-0/headrace.yaml"):
        listener = yaml.safe_load(file.read_text())["headrace"]["http_proxy"]
        return f"http://{listener['address']}:{listener['port']}"
    return ""


def lose_most_nodes(cluster: DevCluster) -> None:
    """Leaves node 2, with all the records of the topic `flights`."""
    lines = cluster.folder / "lines"
    lines.write_text("EWR to IAH\n" * RECORDS)
    make_topic(cluster.bootstrap, "flights", 1)
    headrace("topic", "produce", "flights", "--file", str(lines), "-b", cluster.bootstrap)
    admin = cluster.node(2)["admin"]

    def all_have_all() -> bool:
        copies = admin_get(admin, "/v1/partitions/kafka/flights/0/copies")["copies"]
        return [copy["log_end"] for copy in copies] == [RECORDS] * 3

    eventually(all_have_all, "three whole copies")
    cluster.kill(0)
    cluster.kill(1)

    def is_alone() -> bool:
        health = admin_get(admin, "/v1/cluster/health_overview")
        return health["controller_id"] is None and health["nodes_down"] == [0, 1]

    eventually(is_alone, "node 2 has missed the others")


@pytest.mark.parametrize("page", sorted({block.page for block in HERE}))
def test_a_page_s_commands_do_what_it_says(page: str, request: pytest.FixtureRequest) -> None:
    place = request.getfixturevalue(PLACES.get(page, "tmp_path")) / page
    place.mkdir()
    assert run(["config", "init", "--config", str(place / "headrace.yaml")]) == 0
    # what a server refuses is no success
    (place / ".curlrc").write_text("fail-with-body\n")
    command = place / "bin/headrace"
    command.parent.mkdir()
    command.write_text(f'#!/bin/sh\nexec {sys.executable} -m headrace "$@"\n')
    command.chmod(0o755)
    mine = [block for block in HERE if block.page == page]
    unknown = [s for b in mine for s in b.commands.splitlines() if not HARMLESS.match(s)]
    assert not unknown, "neither harmless nor in a row of NOT_HERE"
    script = "set -o pipefail; trap 'echo \"$?: $BASH_COMMAND\" >> failed' ERR\n"
    for number, block in enumerate(mine):
        script += f"exec > {number}.out 2>&1\n{block.commands}"
    subprocess.run(
        ["bash", "-c", script],
        check=False,
        cwd=place,
        env={
            "PATH": f"{command.parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT / "broker"),
            "HOME": str(place),
            "PROXY": proxy_near(place),
            "HEADRACE_CONFIG": str(place / "headrace.yaml"),
        },
        stdin=subprocess.DEVNULL,
        timeout=200,
    )
    printed = [(place / f"{number}.out").read_text() for number in range(len(mine))]
    failed = place / "failed"
    failures = set(failed.read_text().splitlines()) if failed.exists() else set()
    assert failures <= MAY_FAIL, "\n".join(printed)
    for block, output in zip(mine, printed, strict=True):
        if block.output is not None:
            assert TIME.sub("TIME", output) == TIME.sub("TIME", block.output), block.commands


def test_what_does_not_run_here_runs_elsewhere() -> None:
    assert {block.row() for block in BLOCKS} - {None} == NOT_HERE.keys()
    for row, (_, test) in NOT_HERE.items():
        file, _, name = test.partition("::")
        assert f"def {name}(" in (ROOT / "tests" / file).read_text(encoding="utf-8"), row


def commands_of(program: str) -> list[list[str]]:
    """The arguments of each call of a program in the blocks that do not run here."""
    lines = [line for b in BLOCKS if b.row() is not None for line in b.commands.splitlines()]
    words = [shlex.split(line, comments=True) for line in lines]
    return [each[1:] for each in words if each[:1] == [program]]


def test_make_knows_every_target() -> None:
    texts = "\n".join(page.read_text(encoding="utf-8") for page in PAGES)
    targets = set(re.findall(r"`(?:\w+=\S+ )?make ([\w-]+)`", texts))
    targets.update(target for arguments in commands_of("make") for target in arguments)
    assert {"up", "down", "dev", "test"} <= targets
    environment = {name: v for name, v in os.environ.items() if not name.startswith("MAKE")}
    done = subprocess.run(
        ["make", "-n", *sorted(targets)],
        check=False,
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr


def test_playbooks_take_their_options() -> None:
    calls = commands_of("ansible-playbook")
    assert len(calls) > 4
    # One start of Ansible for all: the playbooks, then the options of every call.
    playbooks = dict.fromkeys(call[0] for call in calls)
    options = [
        re.sub("^inventories/.*", "inventories/example", word) for c in calls for word in c[1:]
    ]
    done = subprocess.run(
        ["ansible-playbook", *playbooks, *options, "--syntax-check"],
        check=False,
        cwd=ROOT,
        env={**os.environ, "ANSIBLE_CONFIG": "ansible/ansible.cfg"},
        capture_output=True,
        text=True,
        timeout=100,
    )
    assert done.returncode == 0, done.stderr


def test_every_variable_has_a_role_that_takes_it() -> None:
    specs = [*ROOT.glob("roles/*/meta/argument_specs.yml"), *ROOT.glob("ansible/*.yml")]
    known = set(re.findall(r"headrace_\w+", "\n".join(path.read_text() for path in specs)))
    for name in ("install.md", "rolling.md"):
        text = (ROOT / "docs/operate" / name).read_text(encoding="utf-8")
        named = set(re.findall(r"(?:`|-e )(headrace_\w+)", text))
        assert named
        assert named <= known
