"""Read a client configuration, in librdkafka's or Java's form, as librdkafka properties."""

import io
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from headrace.readers.textfile import InputError, read_text

# Only Java clients have these properties and continued lines, so they identify a file's form.
JAVA_ONLY = re.compile(
    r"^[ \t]*(sasl\.(jaas|login|client)\.|ssl\.(truststore\.|keystore\.(type|key|cert)|protocol"
    r"|enabled\.)|(key|value)\.(de)?serializer|default\.api\.|max\.(poll\.records|block\.ms)"
    r"|bootstrap\.servers.*\\$)",
    re.MULTILINE,
)
# The Java properties that affect the connection. The others tune an application and are ignored.
JAVA_NAMES = {
    "ssl.truststore.location": "ssl.ca.location",
    "ssl.truststore.certificates": "ssl.ca.pem",
    "ssl.keystore.certificate.chain": "ssl.certificate.pem",
    "ssl.keystore.key": "ssl.key.pem",
}
SHARED = re.compile(
    r"bootstrap\.servers|security\.protocol|client\.(id|rack)|isolation\.level"
    r"|sasl\.(mechanisms?|username|password|oauthbearer\.token\.endpoint\.url)"
    r"|ssl\.((ca|certificate|key|keystore)\.(location|password|pem)|endpoint\..*)"
)
JAAS_NAMES = {
    "username": "sasl.username",
    "password": "sasl.password",
    "clientId": "sasl.oauthbearer.client.id",
    "clientSecret": "sasl.oauthbearer.client.secret",
    "scope": "sasl.oauthbearer.scope",
}
JAAS_OPTION = re.compile(r"""\s*([\w.]+)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[\w.$-]+)""")
JAAS = re.compile(rf"[\w.]+\s+\w+\b((?:{JAAS_OPTION.pattern})*+)\s*;?")
ENTRY = re.compile(r"([\w.-]+)(?:[ \t]*[=:]|[ \t])[ \t]*(.*)")
COMMENT = r"\s*[#!]"
HOSTNAME_CHECK = "ssl.endpoint.identification.algorithm"


class Entries(NamedTuple):
    """The entries of a file under their own names, and the line on which each starts."""

    settings: dict[str, str]
    lines: dict[str, int]
    is_java: bool


def read_properties(file: Path) -> dict[str, str]:
    """Raise InputError or OSError. Errors omit values, which may be secret."""
    settings, lines, is_java = read_entries(file)
    return _from_java(file, settings, lines) if is_java else settings


def read_entries(file: Path) -> Entries:
    """Like `read_properties`, but keep the names and all properties of a Java file."""
    text = read_text(file, comment=COMMENT)
    is_java = JAVA_ONLY.search(text) is not None
    settings: dict[str, str] = {}
    lines = {}
    for number, line in _logical_lines(text, is_java=is_java):
        entry = _entry(file, number, line)
        if entry[1] in JAAS_NAMES and settings.get("sasl.jaas.config", ";")[-1:] != ";":
            raise InputError(file, f"{entry[1]}: end the previous line with a backslash", number)
        if entry[2].startswith(("'", '"')) and not entry[1].endswith(("password", "secret")):
            raise InputError(file, f"{entry[1]}: remove the quotes around the value", number)
        settings[entry[1]] = (_unescape(file, number, entry[2]) if is_java else entry[2]).strip()
        lines[entry[1]] = number
    if brokers := settings.get("bootstrap.servers"):
        brokers = _unescape(file, lines["bootstrap.servers"], brokers)
        settings["bootstrap.servers"] = ",".join(brokers.replace(",", " ").split())
    if settings.get(HOSTNAME_CHECK) == "":
        settings[HOSTNAME_CHECK] = "none"
    for key, value in settings.items():
        if key.endswith(".location") and value.startswith("~/"):
            settings[key] = str(Path(value).expanduser())
    return Entries(settings, lines, is_java)


def parse_jaas(file: Path, jaas: str, line: int) -> dict[str, str]:
    """Return the options of a `sasl.jaas.config` value. Raise InputError."""
    if (module := JAAS.fullmatch(jaas)) is None:
        reason = 'expected sasl.jaas.config=MODULE required username="NAME" password="SECRET";'
        raise InputError(file, reason, line)
    return {
        name: _unescape(file, line, value[1:-1]) if value[0] in "\"'" else value
        for name, value in JAAS_OPTION.findall(module[1])
    }


def read_java_properties(file: Path) -> dict[str, str]:
    """Return the entries of a Java properties file as they are. Raise InputError or OSError."""
    lines = _logical_lines(read_text(file, comment=COMMENT), is_java=True)
    entries = ((number, _entry(file, number, line)) for number, line in lines)
    return {entry[1]: _unescape(file, number, entry[2]).strip() for number, entry in entries}


def _entry(file: Path, number: int, line: str) -> re.Match[str]:
    if (entry := ENTRY.fullmatch(line)) is None:
        raise InputError(file, "expected KEY=VALUE", number)
    return entry


def _logical_lines(text: str, *, is_java: bool) -> Iterator[tuple[int, str]]:
    """Yield entries with their line numbers. Only Java continues a line after a backslash."""
    lines = enumerate(map(str.strip, io.StringIO(text)), 1)
    for number, line in lines:
        if not line or line.startswith(("#", "!")):
            continue
        parts = [line]
        while is_java and (len(parts[-1]) - len(parts[-1].rstrip("\\"))) % 2:
            parts[-1:] = parts[-1][:-1], next(lines, (0, ""))[1]
        yield number, "".join(parts)


def _unescape(file: Path, line: int, text: str) -> str:
    if "\\" not in text:
        return text
    import javaproperties  # noqa: PLC0415 - slow to import

    try:
        return javaproperties.unescape(text).encode().decode()
    except ValueError:
        raise InputError(file, r"invalid \u escape; write a backslash as \\", line) from None


def _from_java(file: Path, java: dict[str, str], lines: dict[str, int]) -> dict[str, str]:
    settings = {key: value for key, value in java.items() if SHARED.fullmatch(key)}
    for key, name in JAVA_NAMES.items():
        if value := java.get(key):
            settings[name] = restore_line_breaks(value) if name.endswith(".pem") else value
    if keystore := java.get("ssl.keystore.location"):
        store_type = java.get("ssl.keystore.type", Path(keystore).suffix[1:]).upper()
        if store_type == "JKS":
            reason = "JKS key stores are not supported; convert it to PKCS #12 with keytool"
            raise InputError(file, reason, lines["ssl.keystore.location"])
        if store_type == "PEM":
            del settings["ssl.keystore.location"]
            settings["ssl.certificate.location"] = settings["ssl.key.location"] = keystore
    if jaas := java.get("sasl.jaas.config"):
        options = parse_jaas(file, jaas, lines["sasl.jaas.config"])
        settings |= {JAAS_NAMES[name]: options[name] for name in JAAS_NAMES if name in options}
    if "sasl.oauthbearer.token.endpoint.url" in settings:
        settings["sasl.oauthbearer.method"] = "oidc"
    return settings


def restore_line_breaks(pem: str) -> str:
    """Undo the joining of continued lines, which Java tolerates but OpenSSL does not."""
    return "".join(f"{line}\n" for line in re.findall(r"-----[A-Z ]+-----|[\w+/=]{1,64}", pem))
