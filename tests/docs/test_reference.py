"""Check that the reference pages match the code."""

from __future__ import annotations

from headrace.cli import generate_reference as cli_reference
from headrace.settings import generate_reference as settings_reference
from headrace.settings.describe import properties
from headrace.tuner import tuners

from support.inputs.manual import guide


def test_configuration_reference_is_current() -> None:
    text = guide("configuration.md")
    assert text == settings_reference.page(), "run `python -m headrace.settings.generate_reference`"
    for key in properties():
        if key.count(".") == 1:
            assert f"### `{key}`\n" in text


def test_cli_reference_is_current() -> None:
    text = guide("cli.md")
    assert text == cli_reference.page(), "run `python -m headrace.cli.generate_reference`"
    for name, _ in cli_reference.commands():
        assert f"## `{name}`\n" in text


def test_cli_reference_has_balanced_brackets_and_whole_ranges() -> None:
    for line in cli_reference.page().splitlines():
        assert line.count("[") == line.count("]"), line
        assert "Range: None" not in line, line


def test_every_tuner_is_documented() -> None:
    text = guide("tuning.md")
    for tuner in tuners():
        assert f"`{tuner.name}`" in text, tuner.name
        assert f"`tuner.{tuner.switch}`" in text, tuner.switch
