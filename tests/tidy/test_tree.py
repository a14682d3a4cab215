"""Repository hygiene: size limits, READMEs and forbidden content."""

import ast
import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
RUST_LINES, PYTHON_LINES, FUNCTION_LINES, COLUMNS = 800, 600, 70, 100
# Exemptions from the file length limit, with reasons. Do not add entries.
LARGER_FILES: dict[str, str] = {}
# Exemptions from the line width limit, with reasons. Do not add entries.
WIDER_FILES = {"broker/engine/crates/wire/src/error_code.rs": "a table with one code a row"}
# The patterns are split so that this file does not match them.
FORBIDDEN = {
    "a machine's path": re.compile(r"(?<![\w.~$}-])/(?:ro" + r"ot|ho" + r"me|wo" + r"rk)/[\w{$]"),
    "a private key": re.compile("BEGIN (RSA |EC |OPENSSH )?PRIVATE" + " KEY"),
    "a package registry": re.compile(r"https?://[^ ]*/(simple|maven" + r"2)/|index" + "-url *="),
}


def tracked(*suffixes: str) -> list[Path]:
    listed = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard"],
        cwd=ROOT,
        check=True,
        capture_output=True,
        text=True,
    ).stdout.splitlines()
    return [
        ROOT / name
        for name in listed
        if name.endswith(suffixes) and (ROOT / name).is_file() and not (ROOT / name).is_symlink()
    ]


def generated(path: Path) -> bool:
    return "generated" in path.relative_to(ROOT).parts


def test_file_length_limit():
    too_long = {}
    for path in tracked(".rs", ".py"):
        lines = len(path.read_text().splitlines())
        name = str(path.relative_to(ROOT))
        limit = RUST_LINES if path.suffix == ".rs" else PYTHON_LINES
        if lines > limit and not generated(path) and name not in LARGER_FILES:
            too_long[name] = lines
    assert not too_long


def test_python_function_length_limit():
    too_long = {}
    for path in tracked(".py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                lines = (node.end_lineno or 0) - node.lineno + 1
                if lines > FUNCTION_LINES:
                    too_long[f"{path.relative_to(ROOT)}:{node.name}"] = lines
    assert not too_long


def test_line_width_limit():
    too_wide = [
        f"{path.relative_to(ROOT)}:{number}"
        for path in tracked(".rs", ".py")
        if not generated(path) and str(path.relative_to(ROOT)) not in WIDER_FILES
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if len(line) > COLUMNS and "https://" not in line
    ]
    assert not too_wide


@pytest.mark.parametrize("kind", FORBIDDEN)
def test_no_machine_specific_content(kind):
    matches = []
    for path in tracked(""):
        try:
            text = path.read_text()
        except UnicodeDecodeError:
            continue
        matches += [
            f"{path.relative_to(ROOT)}:{number}"
            for number, line in enumerate(text.splitlines(), 1)
            if FORBIDDEN[kind].search(line)
        ]
    assert not matches


def test_top_level_directories_are_not_python_packages():
    """An __init__.py there would hide the installed package of the same name."""
    for name in ("pulumi", "ansible", "molecule", "tests"):
        assert not (ROOT / name / "__init__.py").exists()


def component_directories() -> list[Path]:
    top = [p for p in ROOT.iterdir() if p.is_dir() and not p.name.startswith(".")]
    components = [p for p in top if p.name not in {"build", "dist", "requirements"}]
    components += [p for p in (ROOT / "broker/engine/crates").iterdir() if p.is_dir()]
    components += [p for p in (ROOT / "broker/headrace").iterdir() if (p / "__init__.py").exists()]
    return sorted(components)


@pytest.mark.parametrize(
    "directory", component_directories(), ids=lambda p: str(p.relative_to(ROOT))
)
def test_every_component_is_documented(directory):
    is_python = (directory / "__init__.py").exists()
    if is_python:
        docstring = ast.get_docstring(ast.parse((directory / "__init__.py").read_text()))
        assert docstring, f"{directory} has no docstring"
        return
    readme = directory / "README.md"
    assert readme.exists(), f"{directory.relative_to(ROOT)} has no README.md"
    assert len(readme.read_text().splitlines()[0].strip("# ")) > len(directory.name)


@pytest.mark.parametrize(
    "directory", component_directories(), ids=lambda p: str(p.relative_to(ROOT))
)
def test_architecture_page_lists_every_component(directory):
    assert re.search(rf"\b{re.escape(directory.name)}\b", (ROOT / "ARCHITECTURE.md").read_text())
