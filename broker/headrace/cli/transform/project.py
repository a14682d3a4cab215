"""Transform projects: templates, settings and packaging."""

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
from headrace.readers.textfile import MIB, InputError, read_bytes, read_text
from headrace.readers.units import InvalidValueError, parse_count, parse_size
from headrace.transforms.code import CODE_BYTES_MAX, UNPACKED_BYTES_MAX

SETTINGS_FILE = "transform.yaml"
SOURCE_FILE = "transform.py"
REQUIREMENTS = "requirements.txt"
LIBRARIES = "lib"
# Files that are not deployed.
EXCLUDED_FILES = re.compile(
    r"\..*|__pycache__|.*\.pyc|test_.*\.py|conftest\.py|samples.*\.jsonl|" + SETTINGS_FILE
)
# A fixed timestamp makes archives reproducible.
ZIP_TIMESTAMP = (1980, 1, 1, 0, 0, 0)

# Keys of transform.yaml that are informational or used only by build tools.
IGNORED_KEYS = {"description", "language"}

FUNCTION_TEMPLATE = """\
import re

from headrace.transforms import Record

CARD = re.compile(r"\\b\\d{4}[ -]?\\d{4}[ -]?\\d{4}[ -]?(\\d{4})\\b")


def transform(record: Record):
    order = record.json()
    if order["state"] == "test":
        return None  # dropped
    order["card"] = CARD.sub(r"****\\1", order["card"])
    return record.replace(json=order)  # key, headers and timestamp are preserved
"""
TEST_TEMPLATE = """\
from headrace.transforms import Record
from transform import transform


def test_cards_are_masked():
    paid = transform(Record('{"state": "paid", "card": "4111 1111 1111 1234"}'))
    assert paid.json() == {"state": "paid", "card": "****1234"}


def test_orders_in_test_state_are_dropped():
    assert transform(Record('{"state": "test", "card": ""}')) is None
"""
SAMPLE_RECORDS = """\
{"key": "1", "value": {"state": "paid", "card": "4111 1111 1111 1234", "total": 19.9}}
{"key": "2", "value": {"state": "test", "card": "4000 0000 0000 0002", "total": 0}}
{"key": "3", "value": {"state": "paid", "card": "5500-0000-0000-0004", "total": 250}}
{"key": "4", "value": {"state": "open", "card": "none yet", "total": 7.5}}
{"key": "5", "value": {"state": "paid", "card": "3400000000000009", "total": 12}}
"""


def settings_text(name: str, input_topic: str, output_topic: str) -> str:
    """Return the transform.yaml for a new project."""
    return f"""\
name: {name}
input-topic: {input_topic}
output-topics: [{output_topic}]

# What to do when a record fails: stop its partition (stop), skip the record (skip), or send it
# to dead-letter-topic (dead-letter).
on-error: stop

# Environment variables. Available in os.environ and passed to setup(env), if it is defined.
env: {{}}
"""


def read_settings(file: Path) -> dict[str, Any]:
    """Read transform.yaml and convert it to admin API fields."""
    from headrace.readers.yamlfile import Document, read_yaml

    document = Document(read_yaml(file), str(file))
    settings: dict[str, Any] = {}
    for key, value in document.data.items():
        name = key.strip().lower().replace("_", "-")
        if name in IGNORED_KEYS or value is None:
            continue
        if name not in SETTING_FIELDS:
            valid_keys = ", ".join(sorted(SETTING_FIELDS))
            raise document.error(f"unknown setting (valid settings: {valid_keys})", key)
        field, parse = SETTING_FIELDS[name]
        if field in settings:
            raise document.error("repeats a setting under another name", key)
        with document.at(key):
            settings[field] = parse(value)
    return settings


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise InvalidValueError("expected one value; quote it if it starts with [ or {")
    return value


def _parse_topics(value: Any) -> list[str]:
    topics = value if isinstance(value, list) else _text(value).replace(",", " ").split()
    if not topics:
        raise InvalidValueError("expected at least one topic")
    return [_text(topic) for topic in topics]


def _parse_variables(value: Any) -> list[dict[str, str]]:
    if not isinstance(value, dict):
        raise InvalidValueError("expected a mapping of NAME: VALUE")
    return environment_entries({k: "" if v is None else _text(v) for k, v in value.items()})


# Maps each transform.yaml key to its admin API field and its parser.
SETTING_FIELDS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "name": ("name", _text),
    "input-topic": ("input_topic", _text),
    "output-topics": ("output_topics", _parse_topics),
    "output-topic": ("output_topics", _parse_topics),
    "env": ("environment", _parse_variables),
    "compression": ("compression", _text),
    "on-error": ("on_error", _text),
    "dead-letter-topic": ("dead_letter_topic", _text),
    "delivery": ("delivery", _text),
    "partition-by": ("partition_by", _text),
    "memory": ("memory_bytes", lambda value: parse_size("memory", _text(value))),
    "workers": ("workers", lambda value: parse_count("workers", _text(value))),
}


def environment_entries(values: dict[str, str]) -> list[dict[str, str]]:
    """Convert environment variables to the admin API format."""
    return [{"key": key, "value": value} for key, value in values.items()]


def _read_source(file: Path) -> bytes:
    """Read Python source. Python itself decodes everything but UTF-16."""
    source = read_bytes(file, UNPACKED_BYTES_MAX)
    is_wide = b"\0" in source
    return read_text(file, UNPACKED_BYTES_MAX).encode() if is_wide else source


def build_artifact(path: Path) -> bytes:
    """Return the artifact to deploy: a WebAssembly module, or a zip of the Python code."""
    if path.suffix == ".wasm":
        return read_bytes(path, CODE_BYTES_MAX)
    if path.is_file():
        return _zip({SOURCE_FILE: _read_source(path)})
    if not (path / SOURCE_FILE).exists():
        modules = sorted(path.glob("*.wasm"))
        if len(modules) == 1:
            return read_bytes(modules[0], CODE_BYTES_MAX)
        raise CliError(
            f"{path}: {SOURCE_FILE} not found; create one with `headrace transform init NAME`",
            USAGE,
        )
    sizes = {
        file: file.stat().st_size
        for file in sorted(path.rglob("*"))
        if file.is_file() and not any(map(EXCLUDED_FILES.fullmatch, file.relative_to(path).parts))
    }
    if sum(sizes.values()) > UNPACKED_BYTES_MAX:
        reason = f"makes the project larger than the limit of {UNPACKED_BYTES_MAX // MIB} MiB"
        raise InputError(max(sizes, key=sizes.__getitem__), reason)
    files = {
        str(file.relative_to(path)): _read_source(file)
        if file.suffix == ".py"
        else file.read_bytes()
        for file in sizes
    }
    if REQUIREMENTS in files:
        files |= _install_requirements(path / REQUIREMENTS)
    return _zip(files)


def _install_requirements(requirements: Path) -> dict[str, bytes]:
    """Install the requirements for this machine's architecture and return their files."""
    with tempfile.TemporaryDirectory() as directory:
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile"]
        command += ["--target", directory, "--requirement", str(requirements)]
        process = subprocess.run(command, capture_output=True, text=True, check=False)
        if process.returncode:
            reason = (process.stderr.strip().splitlines() or ["pip failed"])[-1]
            raise CliError(
                f"{requirements}: {reason} (alternatively, install the packages into {LIBRARIES}/)"
            )
        root = Path(directory)
        files = (file for file in sorted(root.rglob("*")) if file.is_file())
        return {f"{LIBRARIES}/{file.relative_to(root)}": file.read_bytes() for file in files}


def _zip(files: dict[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name, ZIP_TIMESTAMP), content, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()
