"""Building, installing and documenting the Ansible collection."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml

from support.hosts.playbooks import ROOT
from support.inputs.manual import example

PLAYBOOKS = {path.stem.replace("-", "_"): path.name for path in ROOT.glob("ansible/*.yml")}
CONTENTS = {
    "ansible", "meta", "playbooks", "plugins", "roles",
    "CHANGELOG.md", "FILES.json", "LICENSE", "MANIFEST.json", "SECURITY.md",
}  # fmt: skip


def ansible(directory: Path, program: str, *arguments: object) -> str:
    """Run an Ansible command that sees nothing but the collections in `directory`."""
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")}
    process = subprocess.run(
        [Path(sys.executable).with_name(f"ansible-{program}"), *map(str, arguments)],
        cwd=directory, env={**environment, "ANSIBLE_COLLECTIONS_PATH": str(directory)},
        input="", capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


@pytest.fixture(scope="module", params=["archive", pytest.param("git", marks=pytest.mark.long)])
def installed(request, tmp_path_factory) -> Path:
    directory = tmp_path_factory.mktemp(request.param)
    if request.param == "archive":
        subprocess.run([ROOT / "packaging/collection/build", directory, "collection"], check=True)
        source = list(directory.glob("*.tar.gz"))
    else:
        requirements = yaml.safe_load(example("collection.md", "collections:"))
        requirements["collections"][0] |= {"name": ROOT.as_uri(), "version": "HEAD"}
        (directory / "requirements.yml").write_text(yaml.safe_dump(requirements))
        source = ["-r", "requirements.yml"]
    ansible(directory, "galaxy", "collection", "install", "--offline", *source)
    return directory


def test_collection_contains_only_ansible_content(installed):
    collection = installed / "ansible_collections/headrace/cluster"
    assert {path.name for path in collection.iterdir()} == CONTENTS, "see build_ignore, galaxy.yml"


def test_every_playbook_loads_by_its_collection_name(installed):
    names = [f"headrace.cluster.{name}" for name in PLAYBOOKS]
    ansible(installed, "playbook", "--syntax-check", *names)
    for name, file in PLAYBOOKS.items():
        assert f"../ansible/{file}\n" in (ROOT / f"playbooks/{name}.yml").read_text()


def test_roles_find_their_plugins_in_the_collection(installed):
    host = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    host |= {"headrace_seeds": "a", "headrace_rack": 1, "headrace_advertised_address": "10.9.0.1"}
    (installed / "hosts.yml").write_text(yaml.safe_dump({"headrace": {"hosts": {"a": host}}}))
    document = {
        "hosts": "a",
        "gather_facts": False,
        "vars": {"headrace_strict": True},
        "roles": [f"headrace.cluster.headrace_{name}" for name in ("ansible", "configure") * 2],
        "tasks": [{"debug": {"var": "__headrace_configure_plan.text"}}],
    }
    (installed / "play.yml").write_text(yaml.safe_dump([document]))
    assert "host: 10.9.0.1" in ansible(installed, "playbook", "-i", "hosts.yml", "play.yml", "-C")


def test_modules_are_documented(installed):
    modules = sorted(path.stem for path in ROOT.glob("plugins/modules/*.py"))
    # Those with the prefix are internal to the roles.
    modules = [name for name in modules if not name.startswith("headrace_")]
    runtime = yaml.safe_load((ROOT / "meta/runtime.yml").read_text())
    # The group shares the options for reaching brokers, which `connector` does not have.
    assert sorted([*runtime["action_groups"]["headrace"], "connector"]) == modules
    names = [f"headrace.cluster.{name}" for name in modules]
    pages = json.loads(ansible(installed, "doc", "--json", *names))
    for name in names:
        options = pages[name]["doc"]["options"]
        assert {"state", "urls" if name.endswith("connector") else "admin"} < options.keys()
        for task in yaml.safe_load(pages[name]["examples"]):
            assert task[name].keys() <= options.keys()


def test_artifacts_have_the_version_of_the_broker():
    cargo = tomllib.loads((ROOT / "broker/engine/Cargo.toml").read_text())
    assert {
        yaml.safe_load((ROOT / "galaxy.yml").read_text())["version"],
        tomllib.loads((ROOT / "pulumi/pyproject.toml").read_text())["project"]["version"],
    } == {cargo["workspace"]["package"]["version"]}
