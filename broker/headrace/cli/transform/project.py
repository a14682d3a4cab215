"""A transform on its author's machine: its folder, its settings, and the file that is deployed."""

import io
import re
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from headrace.cli.errors import USAGE, CliError
from headrace.units import byte_count

SETTINGS = "transform.yaml"
SOURCE = "transform.py"
REQUIREMENTS = "requirements.txt"
LIBRARIES = "lib"
# What stays at home.
LEFT_OUT = re.compile(
    r"\..*|__pycache__|.*\.pyc|test_.*\.py|conftest\.py|samples.*\.jsonl|" + SETTINGS
)
# Zips of the same files are the same, byte by byte.
LONG_AGO = (1980, 1, 1, 0, 0, 0)

# What else may stand there: for people, and for the tools that build modules.
PASSED_OVER = {"description", "language"}

FUNCTION = """\
import re

from headrace.transforms import Record

CARD = re.compile(r"\\b\\d{4}[ -]?\\d{4}[ -]?\\d{4}[ -]?(\\d{4})\\b")


def transform(record: Record):
    order = record.json()
    if order["state"] == "test":
        return None  # dropped
    order["card"] = CARD.sub(r"****\\1", order["card"])
    return record.replace(json=order)  # key, headers and time stay
"""
TEST = """\
from headrace.transforms import Record
from transform import transform


def test_cards_are_masked():
    paid = transform(Record('{"state": "paid", "card": "4111 1111 1111 1234"}'))
    assert paid.json() == {"state": "paid", "card": "****1234"}


def test_tests_are_dropped():
    assert transform(Record('{"state": "test", "card": ""}')) is None
"""
SAMPLES = """\
{"key": "1", "value": {"state": "paid", "card": "4111 1111 1111 1234", "total": 19.9}}
{"key": "2", "value": {"state": "test", "card": "4000 0000 0000 0002", "total": 0}}
{"key": "3", "value": {"state": "paid", "card": "5500-0000-0000-0004", "total": 250}}
{"key": "4", "value": {"state": "open", "card": "none yet", "total": 7.5}}
{"key": "5", "value": {"state": "paid", "card": "3400000000000009", "total": 12}}
"""


def settings_text(name: str, source: str, target: str) -> str:
    """A new transform's settings."""
    return f"""\
name: {name}
input-topic: {source}
output-topics: [{target}]

# What becomes of a record at which the code fails: its partition stops there (stop), goes on
# without it (skip), or lays it aside (dead-letter, with dead-letter-topic).
on-error: stop

# Variables for the code: os.environ, and setup(env) if transform.py has that function.
env: {{}}
"""


def read_settings(file: Path) -> dict[str, Any]:
    """transform.yaml as the admin API wants it. Raises CliError, OSError."""
    from ruamel.yaml.error import YAMLError

    from headrace.settings.source import load_plain

    try:
        found = load_plain(file.read_text(encoding="utf-8-sig"))
    except (YAMLError, UnicodeDecodeError) as error:
        raise CliError(f"{file}: {' '.join(str(error).split())}", USAGE) from error
    if not isinstance(found, dict):
        raise CliError(f"{file}: write `name: …`, `input-topic: …` and so on", USAGE)
    out: dict[str, Any] = {}
    for key, value in found.items():
        name = str(key).strip().lower().replace("_", "-")
        if name in PASSED_OVER or value is None:
            continue
        if name not in SETTING_OF:
            known = ", ".join(sorted(SETTING_OF))
            raise CliError(f"{file}: {key}: there is no such setting ({known})", USAGE)
        field, read = SETTING_OF[name]
        try:
            out[field] = read(value)
        except (TypeError, ValueError) as error:
            raise CliError(f"{file}: {key}: {error}", USAGE) from error
    return out


def _topics(value: Any) -> list[str]:
    return [str(topic) for topic in (value if isinstance(value, list) else [value])]


def _variables(value: Any) -> list[dict[str, str]]:
    if not isinstance(value, dict):
        raise TypeError("write NAME: VALUE lines")
    return variables(value)


def _memory(value: Any) -> int:
    return int(byte_count("memory", str(value)))


# transform.yaml's names, the admin API's, and how a value is read.
SETTING_OF: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "name": ("name", str),
    "input-topic": ("input_topic", str),
    "output-topics": ("output_topics", _topics),
    "output-topic": ("output_topics", _topics),
    "env": ("environment", _variables),
    "compression": ("compression", str),
    "on-error": ("on_error", str),
    "dead-letter-topic": ("dead_letter_topic", str),
    "delivery": ("delivery", str),
    "partition-by": ("partition_by", str),
    "memory": ("memory_bytes", _memory),
    "workers": ("workers", int),
}


def variables(values: dict[Any, Any]) -> list[dict[str, str]]:
    """Variables as the admin API wants them."""
    return [{"key": str(key), "value": _text(value)} for key, value in values.items()]


def _text(value: Any) -> str:
    """As it was written: YAML makes `true` a truth value, and nothing a null."""
    if value is None:
        return ""
    return str(value).lower() if isinstance(value, bool) else str(value)


def code_of(where: Path) -> bytes:
    """The file to deploy: a module as it is, a Python file or folder as a zip. Raises CliError."""
    if where.suffix == ".wasm":
        return where.read_bytes()
    if where.is_file():
        return _zip({SOURCE: where.read_bytes()})
    if not (where / SOURCE).exists():
        modules = sorted(where.glob("*.wasm"))
        if len(modules) == 1:
            return modules[0].read_bytes()
        raise CliError(
            f"{where}: there is no {SOURCE} here (`headrace transform init NAME` begins one)", USAGE
        )
    files = {
        str(file.relative_to(where)): file.read_bytes()
        for file in sorted(where.rglob("*"))
        if file.is_file() and not any(map(LEFT_OUT.fullmatch, file.relative_to(where).parts))
    }
    if REQUIREMENTS in files:
        files |= _libraries(where / REQUIREMENTS)
    return _zip(files)


def _libraries(requirements: Path) -> dict[str, bytes]:
    """The packages that a transform needs, for this machine's kind of processor."""
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile"]
        command += ["--target", folder, "--requirement", str(requirements)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            why = (done.stderr.strip().splitlines() or ["pip failed"])[-1]
            raise CliError(
                f"{requirements}: {why} (or put the packages into the folder {LIBRARIES}/ yourself)"
            )
        root = Path(folder)
        files = (file for file in sorted(root.rglob("*")) if file.is_file())
        return {f"{LIBRARIES}/{file.relative_to(root)}": file.read_bytes() for file in files}


def _zip(files: dict[str, bytes]) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name, LONG_AGO), content, zipfile.ZIP_DEFLATED)
    return out.getvalue()
