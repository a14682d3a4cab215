"""The connection file, which tells the CLI and the nodes how to reach the workers."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from headrace.readers.textfile import InputError
from headrace.readers.units import InvalidValueError
from headrace.readers.yamlfile import Document, read_yaml
from headrace.words import split_list

VARIABLE = "HEADRACE_CONNECT_CONFIG"
FILE_NAME = "connect.yaml"
PORT_MAX = 65535
_KEYS = ("urls", "username", "password", "ca")
_URL = re.compile(r"(?i)(https?://)?((?:[\w.-]+|\[[\da-f:.]+\])(?::(\d{1,5}))?(?:/[\w.~-]+)*)/?")


@dataclass(frozen=True)
class Endpoint:
    urls: tuple[str, ...]
    username: str = ""
    password: str = field(default="", repr=False)
    ca: Path | None = None


def find_file(node_config: Path) -> Path:
    return Path(os.environ.get(VARIABLE) or node_config.with_name(FILE_NAME))


def parse_urls(text: str) -> tuple[str, ...]:
    """Raise InvalidValueError, without quoting a URL, which may contain a password."""
    matches = [_URL.fullmatch(url) for url in split_list(text)]
    if not matches or not all(match and int(match[3] or 0) <= PORT_MAX for match in matches):
        raise InvalidValueError("expected URLs such as https://HOST:8083, without credentials")
    return tuple((match[1] or "http://").lower() + match[2] for match in matches if match)


def read(file: Path) -> Endpoint:
    """Raise InputError or OSError."""
    document = Document(read_yaml(file), str(file), _KEYS)
    values = {key: document.data.get(key) or "" for key in _KEYS}
    if isinstance(values["urls"], list):
        values["urls"] = ",".join(map(str, values["urls"]))
    for key, value in values.items():
        if not isinstance(value, str):
            raise document.error("expected one value; put it in single quotes", key)
    if bool(values["username"]) != bool(values["password"]):
        raise InputError(file, "set both username and password, or neither")
    with document.at("urls"):
        urls = parse_urls(values["urls"])
    ca = file.parent / Path(values["ca"]).expanduser() if values["ca"] else None
    return Endpoint(urls, values["username"], values["password"], ca)
