"""`headrace registry`: schemas of records."""

import json
import re
import sys
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, Target
from headrace.cli.errors import REFUSED, USAGE, CliError
from headrace.cli.options import Format, FormatOption, TimeoutOption, dev_cluster, this_node
from headrace.cli.output import emit, table


def _group(text: str) -> typer.Typer:
    return typer.Typer(help=text, no_args_is_help=True, rich_markup_mode=None)


app = _group("Schemas of records: register, read, compare, copy from another registry.")
subjects = _group("List and delete subjects.")
schemas = _group("Register, read, compare and delete schemas.")
levels = _group("What a new schema must get on with.")
modes = _group("Whether schemas can be registered.")
app.add_typer(subjects, name="subject")
app.add_typer(schemas, name="schema")
app.add_typer(levels, name="compatibility")
app.add_typer(modes, name="mode")


class SchemaType(StrEnum):
    """The formats, as people write them."""

    AVRO = "avro"
    PROTOBUF = "protobuf"
    JSON = "json"


REASON = re.compile(r"description:'(.*?)', additionalInfo:")
LEVEL = re.compile(r"\{compatibility: '(\w+)'\}")
ENDINGS = {".avsc": SchemaType.AVRO, ".proto": SchemaType.PROTOBUF, ".json": SchemaType.JSON}

RegistryOption = Annotated[
    str | None,
    typer.Option(
        "--registry",
        "-r",
        envvar="HEADRACE_REGISTRY",
        help="Addresses HOST:PORT,… of the schema registry; the first that answers is asked. "
        "Default: those of `headrace dev up` in this folder, else this node's.",
        show_default=False,
    ),
]
SubjectArgument = Annotated[
    str, typer.Argument(metavar="SUBJECT", help="Such as orders-value, for a topic's values.")
]
ScopeArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[SUBJECT]",
        help="A subject, :.NAME: for a context, or :.__GLOBAL: for all contexts. "
        "Default: the default context.",
        show_default=False,
    ),
]
FileArgument = Annotated[
    Path,
    typer.Argument(
        metavar="FILE", help="The schema; -: standard input.", allow_dash=True, dir_okay=False
    ),
]
TypeOption = Annotated[
    SchemaType | None,
    typer.Option(
        "--type",
        help="Default: by the file's ending (.avsc, .proto, .json), else avro.",
        show_default=False,
    ),
]
ReferenceOption = Annotated[
    list[str] | None,
    typer.Option(
        "--reference",
        metavar="NAME=SUBJECT[:VERSION]",
        help="What another schema is called in this one. May be given several times.",
        show_default=False,
    ),
]
VersionOption = Annotated[str, typer.Option("--version", help="A number, or latest.")]
PermanentOption = Annotated[
    bool, typer.Option("--permanent", help="For good: its records cannot be read any more.")
]


def registry_addresses(given: str | None) -> Target:
    """The addresses that were given, a dev cluster's, or this node's. Raises CliError."""
    if given:
        return Target([part.strip().rstrip("/") for part in given.split(",") if part.strip()])
    if (dev := dev_cluster()) is not None:
        found = [node["registry"] for node in dev.public()["nodes"] if node["registry"]]
        if not found:
            raise CliError("this dev cluster serves no schema registry", REFUSED)
        return Target(found)
    from headrace.settings.addresses import is_wildcard

    node = this_node("--registry", "HEADRACE_REGISTRY").headrace
    if node.schema_registry is None:
        raise CliError("this node serves no schema registry: set headrace.schema_registry", REFUSED)
    own = node.schema_registry
    host = node.admin_advertised().host if is_wildcard(own.address) else own.address
    return Target([f"{'https' if own.tls else 'http'}://{host}:{own.port}"])


def api(given: str | None, timeout: float) -> AdminApi:
    """The registry of the first node that answers."""
    return AdminApi(registry_addresses(given), timeout, "the schema registry")


def at(subject: str) -> str:
    """A subject's path."""
    return f"/subjects/{quote(subject, safe='')}"


def body_of(file: Path, type_: SchemaType | None, references: list[str] | None) -> dict[str, Any]:
    """A schema's file as the registry takes it. Raises CliError."""
    try:
        raw = sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes()
        text = raw.decode("utf-8-sig")
    except OSError as error:
        raise CliError(f"{file}: {error.strerror}", USAGE) from error
    except UnicodeDecodeError as error:
        raise CliError(f"{file}: not in UTF-8", USAGE) from error
    kind = type_ or ENDINGS.get(file.suffix.lower(), SchemaType.AVRO)
    found = []
    for reference in references or []:
        name, sign, target = reference.partition("=")
        subject, colon, version = target.rpartition(":")
        if not colon or not version.isdecimal():
            subject, version = target, "-1"
        if not sign or not name or not subject:
            raise CliError(f"--reference {reference}: write NAME=SUBJECT or NAME=SUBJECT:3", USAGE)
        found.append({"name": name, "subject": subject, "version": int(version)})
    return {"schema": text, "schemaType": kind.value.upper(), "references": found}


@subjects.command("list")
def list_subjects(
    prefix: Annotated[str, typer.Argument(metavar="[PREFIX]", help="Their beginning.")] = "",
    deleted: Annotated[
        bool, typer.Option("--deleted", help="With those that were deleted, but not for good.")
    ] = False,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """List subjects with their latest schemas."""
    query = {"subjectPrefix": f":*:{prefix}", "latestOnly": True, "deleted": deleted}
    client = api(registry, timeout)
    found: list[dict[str, Any]] = []
    while page := client.get("/schemas", offset=len(found), **query):
        found += page
    lines = [(s["subject"], s["version"], s["id"], s.get("schemaType", "AVRO")) for s in found]
    names = ("subject", "version", "id", "type")
    data = [dict(zip(names, line, strict=True)) for line in lines]
    headers = ("SUBJECT", "LATEST", "ID", "TYPE")
    emit(form, data, table(headers, lines) if lines else "no subjects")


@subjects.command("delete")
def delete_subject(
    subject: SubjectArgument,
    permanent: PermanentOption = False,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Delete a subject. Its schemas can still be read by id, until it is deleted for good."""
    client = api(registry, timeout)
    versions = client.delete(at(subject), permanent=permanent)
    shown = ", ".join(map(str, versions))
    emit(form, {"subject": subject, "deleted": versions}, f"deleted {subject}: versions {shown}")


@schemas.command("register")
def register(
    subject: SubjectArgument,
    file: FileArgument,
    type_: TypeOption = None,
    reference: ReferenceOption = None,
    normalize: Annotated[
        bool, typer.Option("--normalize", help="What is in another order is the same schema.")
    ] = False,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Register a schema. What is there already keeps its id and version."""
    body = body_of(file, type_, reference)
    flag = f"?normalize={str(normalize).lower()}"
    try:
        done = api(registry, timeout).post(f"{at(subject)}/versions{flag}", body)
    except CliError as error:
        if "is incompatible with an earlier schema" in str(error):
            raise CliError(_incompatible(file, subject, str(error)), error.status) from None
        raise
    found = {"subject": subject, "version": done["version"], "id": done["id"]}
    emit(form, found, f"{subject} version {done['version']} is schema {done['id']}")


@schemas.command("get")
def get(
    subject: Annotated[
        str | None, typer.Argument(metavar="[SUBJECT]", help="Or --id.", show_default=False)
    ] = None,
    version: VersionOption = "latest",
    id_: Annotated[
        int | None, typer.Option("--id", help="As records carry it.", show_default=False)
    ] = None,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Print a schema."""
    if (subject is None) == (id_ is None):
        raise CliError("name a subject, or a schema by --id", USAGE)
    path = f"/schemas/ids/{id_}" if subject is None else f"{at(subject)}/versions/{quote(version)}"
    found = api(registry, timeout).get(path)
    text = found["schema"]
    if found.get("schemaType") != "PROTOBUF":
        text = json.dumps(json.loads(text), indent=2, ensure_ascii=False)
    emit(form, found, text.rstrip())


@schemas.command("check")
def check(
    subject: SubjectArgument,
    file: FileArgument,
    type_: TypeOption = None,
    reference: ReferenceOption = None,
    version: Annotated[
        str | None,
        typer.Option(
            "--version", help="Only beside this one: a number, or latest.", show_default=False
        ),
    ] = None,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Say whether a schema could be registered. Exit status 3 if not, with the reasons."""
    path = f"/compatibility{at(subject)}/versions"
    path += f"/{quote(version)}" if version else ""
    found = api(registry, timeout).post(f"{path}?verbose=true", body_of(file, type_, reference))
    if not found["is_compatible"]:
        if form is Format.JSON:
            emit(form, found, "")
        raise CliError(_incompatible(file, subject, "".join(found["messages"])), REFUSED)
    emit(form, found, f"{file} gets on with {subject}")


@schemas.command("delete")
def delete_schema(
    subject: SubjectArgument,
    version: Annotated[str, typer.Argument(metavar="VERSION", help="A number, or latest.")],
    permanent: PermanentOption = False,
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Delete one version of a subject."""
    path = f"{at(subject)}/versions/{quote(version)}"
    number = api(registry, timeout).delete(path, permanent=permanent)
    emit(form, {"subject": subject, "deleted": number}, f"deleted {subject} version {number}")


def _incompatible(file: Path, subject: str, answer: str) -> str:
    """The reasons in an answer that is meant for programs, for people."""
    reasons = REASON.findall(answer) or [answer]
    level = LEVEL.search(answer)
    under = f" ({level[1]})" if level else ""
    return "\n  ".join([f"{file} does not get on with {subject}{under}:", *reasons])


def _path(kind: str, subject: str | None) -> str:
    return f"/{kind}/{quote(subject, safe='')}" if subject else f"/{kind}"


def _settings(group: typer.Typer, kind: str, sent: str, given: str, words: str) -> None:
    """`get` and `set` of a setting: `sent` and `given` are its names in requests and answers."""

    @group.command("get", help="Print what counts.")
    def get(
        subject: ScopeArgument = None,
        registry: RegistryOption = None,
        timeout: TimeoutOption = 30,
        form: FormatOption = Format.TEXT,
    ) -> None:
        query = {"defaultToGlobal": True} if subject else {}
        found = api(registry, timeout).get(_path(kind, subject), **query)
        emit(form, found, found[given])

    @group.command("set", help="Change it for a subject or a context.")
    def set_(
        value: Annotated[str, typer.Argument(metavar=sent.upper(), help=words)],
        subject: ScopeArgument = None,
        registry: RegistryOption = None,
        timeout: TimeoutOption = 30,
        form: FormatOption = Format.TEXT,
    ) -> None:
        client, path = api(registry, timeout), _path(kind, subject)
        if value.lower() == "default":
            client.delete(path)
        else:
            client.put(path, {sent: value})
        done = {"subject": subject, sent: value.upper()}
        emit(form, done, f"{subject or 'default context'}: {value.upper()}")


_settings(
    levels,
    "config",
    "compatibility",
    "compatibilityLevel",
    "NONE, or BACKWARD, FORWARD or FULL, each also with _TRANSITIVE; default: take back what was "
    "set.",
)
_settings(
    modes,
    "mode",
    "mode",
    "mode",
    "READWRITE, READONLY, or IMPORT: schemas bring their ids; default: take back what was set.",
)


@app.command("import")
def import_from(
    source: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="URL",
            help="The other registry, as http://USER:PASSWORD@HOST:PORT where it asks for a login.",
        ),
    ],
    prefix: Annotated[
        str, typer.Option("--prefix", help="Only subjects that begin so.", show_default=False)
    ] = "",
    registry: RegistryOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Copy schemas from another registry, such as Confluent's or Redpanda's.

    They keep their ids and versions, so that records that were copied can be read. What is here
    already stays; run it again to bring what came since. Levels come along.
    """
    from headrace.cli.registry.importer import copy

    if "://" not in source:
        raise CliError("--from: write http://HOST:PORT", USAGE)
    other = AdminApi(Target([source.rstrip("/")], is_foreign=True), timeout, "the other registry")
    done = copy(other, api(registry, timeout), prefix)
    text = f"{done['schemas']} schemas of {done['subjects']} subjects copied, {done['there']} there"
    emit(form, done, text)
