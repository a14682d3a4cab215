"""The CLI's parser accepts every `headrace` command that the console and tools.md show."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest
from jinja2 import Template

from headrace import console
from headrace.cli.app import command_tree

PACKAGE = Path(console.__file__).parent


def displayed_commands() -> list[str]:
    commands = set()
    for module in PACKAGE.rglob("*.py"):
        commands.update(re.findall(r': (headrace [^"]+)', module.read_text()))
    for template in PACKAGE.glob("templates/*.html"):
        for source in re.findall(r"headrace [^<\n]+", template.read_text()):
            # Render both branches of each conditional.
            for condition in ("true", "false"):
                variant = re.sub(r" if [\w.]+", f" if {condition}", source)
                commands.add(Template(re.sub(r"{{ [\w.]+ }}", "1", variant)).render())
    return sorted(commands)


def parse(command_line: str) -> None:
    """Parse a command without running it."""
    name, *arguments = shlex.split(command_line)
    command, context = command_tree(), None
    while hasattr(command, "resolve_command"):
        context = command.context_class(command, parent=context, info_name=name)
        name, command, arguments = command.resolve_command(context, arguments)
    command.make_context(name, arguments, parent=context)


@pytest.mark.parametrize("command_line", displayed_commands())
def test_displayed_command_is_valid(command_line):
    parse(command_line)


def test_commands_in_the_table_of_tools_are_valid():
    commands = re.findall(
        r"`(headrace \w[^`]+)`", (PACKAGE.parents[2] / "docs/reference/tools.md").read_text()
    )
    assert len(commands) > 80
    for command_line in commands:
        parse(command_line)


def test_both_branches_of_a_conditional_command_are_checked():
    enter = "headrace cluster maintenance 1"
    assert {enter, f"{enter} --exit"} <= set(displayed_commands())


@pytest.mark.parametrize("arguments", ["cluster maintenance on 2", "registry schema create"])
def test_invalid_command_is_detected(arguments):
    with pytest.raises(Exception, match=r"unexpected extra argument|No such command"):
        parse(f"headrace {arguments}")
