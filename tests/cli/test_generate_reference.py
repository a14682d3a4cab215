"""The generated reference and man page, and the aliases that they list."""

import os
import re
import subprocess

import pytest

from headrace.cli import generate_reference as reference


def test_man_page_is_current():
    text = reference.MAN_PAGE.read_text(encoding="ascii")
    assert text == reference.man_page(), "run `python -m headrace.cli.generate_reference`"


@pytest.mark.integration
def test_man_page_passes_the_checks_that_lintian_runs():
    subprocess.run(["lexgrog", reference.MAN_PAGE], check=True, capture_output=True)
    process = subprocess.run(
        ["man", "--warnings", "-E", "UTF-8", "-l", "-Tutf8", "-Z", reference.MAN_PAGE],
        env={**os.environ, "LC_ALL": "C.UTF-8", "MANROFFSEQ": "", "MANWIDTH": "80"},
        check=True,
        capture_output=True,
    )
    assert process.stderr == b""


def test_reference_lists_every_environment_variable():
    for source in (reference.ROOT / "broker" / "headrace").rglob("*.py"):
        for variable in re.findall(r'"(HEADRACE_[A-Z_]+)"', source.read_text(encoding="utf-8")):
            assert variable in reference.ENVIRONMENT, source
