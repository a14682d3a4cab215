"""The Molecule scenarios, with the commands of their README."""

from __future__ import annotations

import pytest

from headrace_infra.local import leftovers

from support.hosts.playbooks import ROOT, new_shell

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(7200)]
LINES = [
    line.partition("#")[0].strip()
    for line in (ROOT / "molecule/README.md").read_text().splitlines()
]
(SET_UP,) = (line for line in LINES if "tools/activate" in line)


@pytest.mark.parametrize("command", [line for line in LINES if line.startswith("molecule test")])
def test_a_scenario_passes(command, tmp_path):
    # tools/activate selects a stack, which must not replace the user's selection.
    state = {"HEADRACE_STATE": str(tmp_path), "PULUMI_HOME": str(tmp_path / "home")}
    new_shell(f"{SET_UP}\n{command}", ROOT, **state).must_pass()
    assert leftovers.find("molecule") == []
