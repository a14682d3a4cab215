"""Prints descriptors as .proto source in the layout of Wire, which Confluent's registry uses.

Descriptors have no comments, group statements by kind and use full type names, so the output does
not depend on how the source was written.
"""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING, Any

from google.protobuf import text_encoding, text_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

OPTIONS = "google.protobuf."
DESCRIPTORS = "google/protobuf/descriptor.proto"
NUMBERS_MAX = 2**29
ENUM_MAX = 2**31 - 1


class Printer:
    """Prints one file."""

    def __init__(
        self,
        file: FileDescriptorProto,
        imported: Sequence[FileDescriptorProto],
        *,
        is_sorted: bool = False,
        has_extensions: bool = True,
        has_own_options: bool = True,
    ) -> None:
        """`imported` lists all direct and indirect imports."""
        self._file = file
        self._is_proto3 = file.syntax == "proto3"
        self._is_sorted = is_sorted
        self._has_extensions = has_extensions
        self._symbols = set(_symbols([file, *imported]))
        messages = list(_all_messages(file.message_type))
        defines_options = has_own_options and any(
            OPTIONS in field.extendee for scope in (file, *messages) for field in scope.extension
        )
        self._pool = _pool([*imported, file] if defines_options else imported)
        self._inner_names = set(_inner_names(file, messages)) if defines_options else set()

    def text(self) -> str:
        file, scope = self._file, self._file.package
        head = [f'syntax = "{file.syntax or "proto2"}";\n']
        if file.package:
            head.append(f"package {file.package};\n")
        modifiers = dict.fromkeys(file.weak_dependency, "weak ")
        modifiers |= dict.fromkeys(file.public_dependency, "public ")
        imports = [(modifiers.get(index, ""), name) for index, name in enumerate(file.dependency)]
        imports.sort(key=lambda entry: entry[0] == "public ")
        sections = [
            [f'import {modifier}"{name}";\n' for modifier, name in imports],
            self._statements("FileOptions", file),
            [
                *(self._message(message, scope) for message in file.message_type),
                *(self._enum(enum) for enum in file.enum_type),
            ],
            self._extensions(file.extension, scope),
            [self._service(service, scope) for service in file.service],
        ]
        return "".join(head) + "".join("\n" + "".join(lines) for lines in sections if lines)

    def _name(self, full_name: str, scope: str) -> str:
        """Return the shortest name that resolves to the type from `scope`."""
        target = full_name.removeprefix(".")
        parts = target.split(".")
        for length in range(1, len(parts) + 1):
            if self._resolve(parts[-length:], scope) == target:
                return ".".join(parts[-length:])
        return f".{target}"

    def _resolve(self, parts: list[str], scope: str) -> str | None:
        """Resolve a name in the innermost scope that defines its first component."""
        while True:
            prefix = f"{scope}." if scope else ""
            if prefix + parts[0] in self._symbols:
                candidate = prefix + ".".join(parts)
                return candidate if candidate in self._symbols else None
            if not scope:
                return None
            scope = scope.rpartition(".")[0]

    def _message(self, message: DescriptorProto, scope: str) -> str:
        return f"message {message.name} {{{self._body(message, scope)}}}\n"

    def _body(self, message: DescriptorProto, scope: str) -> str:
        inner_scope = f"{scope}.{message.name}" if scope else message.name
        entries = {t.name: t for t in message.nested_type if t.options.map_entry}
        groups = {
            field.type_name.rpartition(".")[2]
            for field in (*message.field, *message.extension)
            if field.type == FieldDescriptorProto.TYPE_GROUP
        }
        by_oneof: dict[int, list[FieldDescriptorProto]] = {}
        plain = []
        for field in message.field:
            if field.HasField("oneof_index") and not field.proto3_optional:
                by_oneof.setdefault(field.oneof_index, []).append(field)
            else:
                plain.append(field)

        def line(field: FieldDescriptorProto, in_oneof: bool = False) -> str:
            return self._field(field, inner_scope, message, entries, in_oneof=in_oneof)

        oneofs = [
            self._oneof(message.oneof_decl[index], "".join(line(field, True) for field in fields))
            for index, fields in sorted(by_oneof.items())
        ]
        types = [t for t in message.nested_type if t.name not in entries and t.name not in groups]
        return _sections(
            _reserved(message, NUMBERS_MAX),
            self._statements("MessageOptions", message),
            [line(field) for field in plain],
            oneofs,
            [self._extension_range(span) for span in message.extension_range],
            [
                *(self._message(nested, inner_scope) for nested in types),
                *(self._enum(enum) for enum in message.enum_type),
            ],
            self._extensions(message.extension, inner_scope, message),
        )

    def _oneof(self, oneof: Any, fields: str) -> str:
        options = "".join(self._statements("OneofOptions", oneof))
        return f"oneof {oneof.name} {{\n{_indented(options + fields)}}}\n"

    def _extension_range(self, span: DescriptorProto.ExtensionRange) -> str:
        numbers = _range(span.start, span.end - 1, NUMBERS_MAX - 1)
        return f"extensions {numbers}{self._inline('ExtensionRangeOptions', span)};\n"

    def _field(
        self,
        field: FieldDescriptorProto,
        scope: str,
        message: DescriptorProto | None,
        entries: dict[str, DescriptorProto],
        *,
        in_oneof: bool = False,
    ) -> str:
        short_name = field.type_name.rpartition(".")[2]
        is_nested = field.type_name == f".{scope}.{short_name}"
        options = self._inline("FieldOptions", field, list(self._field_extras(field)))
        if is_nested and short_name in entries:
            key, value = entries[short_name].field
            # Map types are resolved from the enclosing message, not the entry.
            kind = f"map<{self._type(key, scope)}, {self._type(value, scope)}>"
            return f"{kind} {field.name} = {field.number}{options};\n"
        label = "" if in_oneof else self._label(field)
        if field.type == FieldDescriptorProto.TYPE_GROUP and message is not None:
            (group,) = (nested for nested in message.nested_type if nested.name == short_name)
            body = self._body(group, scope)
            return f"{label}group {short_name} = {field.number}{options} {{{body}}}\n"
        return f"{label}{self._type(field, scope)} {field.name} = {field.number}{options};\n"

    def _label(self, field: FieldDescriptorProto) -> str:
        match field.label:
            case FieldDescriptorProto.LABEL_REPEATED:
                return "repeated "
            case FieldDescriptorProto.LABEL_REQUIRED:
                return "required "
        return "optional " if field.proto3_optional or not self._is_proto3 else ""

    def _type(self, field: FieldDescriptorProto, scope: str) -> str:
        if field.type_name:
            return self._name(field.type_name, scope)
        return str(FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower())

    def _field_extras(self, field: FieldDescriptorProto) -> Iterator[tuple[str, str]]:
        if field.HasField("default_value"):
            value = field.default_value
            if field.type == FieldDescriptorProto.TYPE_STRING:
                value = _quoted(value)
            elif field.type == FieldDescriptorProto.TYPE_BYTES:
                value = f'"{value}"'
            yield "default", value
        if field.json_name and field.json_name != _json_name(field.name):
            yield "json_name", _quoted(field.json_name)

    def _enum(self, enum: EnumDescriptorProto) -> str:
        values = [
            f"{value.name} = {value.number}{self._inline('EnumValueOptions', value)};\n"
            for value in enum.value
        ]
        lines = [*_reserved(enum, ENUM_MAX), *self._statements("EnumOptions", enum), *values]
        return f"enum {enum.name} {{\n{_indented(''.join(lines))}}}\n"

    def _extensions(
        self,
        extensions: Iterable[FieldDescriptorProto],
        scope: str,
        message: DescriptorProto | None = None,
    ) -> list[str]:
        by_type: dict[str, list[str]] = {}
        for field in extensions:
            line = self._field(field, scope, message, {})
            by_type.setdefault(field.extendee, []).append(line)
        return [
            f"extend {self._name(extendee, scope)} {{\n{_indented(''.join(lines))}}}\n"
            for extendee, lines in by_type.items()
        ]

    def _service(self, service: Any, scope: str) -> str:
        methods = []
        for method in service.method:
            request = "stream " * method.client_streaming + self._name(method.input_type, scope)
            response = "stream " * method.server_streaming + self._name(method.output_type, scope)
            options = "".join(self._statements("MethodOptions", method))
            body = f" {{\n{_indented(options)}}}" if options else ""
            methods.append(f"rpc {method.name} ({request}) returns ({response}){body};\n")
        body = _sections(self._statements("ServiceOptions", service), methods)
        return f"service {service.name} {{{body}}}\n"

    def _statements(self, kind: str, owner: Any) -> list[str]:
        return [f"option {name} = {value};\n" for name, value in self._options(kind, owner)]

    def _inline(self, kind: str, owner: Any, extras: Sequence[tuple[str, str]] = ()) -> str:
        options = [f"{name} = {value}" for name, value in (*extras, *self._options(kind, owner))]
        if len(options) < 2:  # noqa: PLR2004
            return "".join(f" [{option}]" for option in options)
        lines = ",\n".join(options) + "\n"
        return f" [\n{_indented(lines)}]"

    def _options(self, kind: str, owner: Any) -> Iterator[tuple[str, str]]:
        if not owner.HasField("options"):
            return
        options = owner.options
        if self._pool is not None:
            # Reparse with the pool, in which custom options have names.
            descriptor = self._pool.FindMessageTypeByName(OPTIONS + kind)
            options = GetMessageClass(descriptor).FromString(options.SerializeToString())
        fields = options.ListFields()
        if self._is_sorted:
            fields.sort(key=lambda entry: (entry[0].is_extension, entry[0].full_name))
        for field, value in fields:
            if field.is_extension and not self._has_extensions:
                continue
            name = f"({self._option_name(field)})" if field.is_extension else field.name
            for entry in value if is_repeated(field) else [value]:
                yield name, _value(field, entry)

    def _option_name(self, field: FieldDescriptor) -> str:
        """Omit the package from the file's own options, unless an inner name would shadow them."""
        full_name: str = field.full_name
        if field.file.name != self._file.name:
            return full_name
        for name in (full_name.removeprefix(f"{self._file.package}."), full_name):
            if name.partition(".")[0] not in self._inner_names:
                return name
        return f".{full_name}"


def is_repeated(field: Any) -> bool:
    # protobuf 5 has only `label`, and protobuf 7 only `is_repeated`.
    if hasattr(field, "is_repeated"):
        return bool(field.is_repeated)
    return bool(field.label == field.LABEL_REPEATED)


def _all_messages(messages: Iterable[DescriptorProto]) -> Iterator[DescriptorProto]:
    for message in messages:
        yield message
        yield from _all_messages(message.nested_type)


def _inner_names(file: FileDescriptorProto, messages: list[DescriptorProto]) -> Iterator[str]:
    """Yield the names that are declared inside messages and services."""
    yield from (method.name for service in file.service for method in service.method)
    for message in messages:
        for kind in ("field", "extension", "oneof_decl", "nested_type", "enum_type"):
            yield from (member.name for member in getattr(message, kind))
        yield from (value.name for enum in message.enum_type for value in enum.value)


def _value(field: FieldDescriptor, value: Any) -> str:
    if field.type == FieldDescriptor.TYPE_MESSAGE:
        body = text_format.MessageToString(value, as_one_line=True, as_utf8=True)
        return f"{{ {body} }}" if body else "{}"
    if field.type == FieldDescriptor.TYPE_ENUM:
        return str(field.enum_type.values_by_number[value].name)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return f'"{text_encoding.CEscape(value, as_utf8=False)}"'
    if isinstance(value, str):
        return _quoted(value)
    return str(value).lower()


def _quoted(text: str) -> str:
    return f'"{text_encoding.CEscape(text, as_utf8=True)}"'


def _json_name(name: str) -> str:
    """Return the default JSON name of a field."""
    first, *rest = name.split("_")
    return first + "".join(part[:1].upper() + part[1:] for part in rest)


def _indented(text: str) -> str:
    return "".join(f"  {line}" if line.strip() else line for line in text.splitlines(keepends=True))


def _sections(*sections: list[str]) -> str:
    return "".join("\n" + _indented("".join(lines)) for lines in sections if lines)


def _range(first: int, last: int, end: int) -> str:
    if first == last:
        return str(first)
    return f"{first} to {'max' if last == end else last}"


def _reserved(owner: Any, end: int) -> list[str]:
    # Reserved ranges exclude their end in messages, but include it in enums.
    is_enum = isinstance(owner, EnumDescriptorProto)
    ranges = [
        _range(span.start, span.end if is_enum else span.end - 1, end if is_enum else end - 1)
        for span in owner.reserved_range
    ]
    names = [f'"{name}"' for name in owner.reserved_name]
    return [f"reserved {', '.join(line)};\n" for line in (ranges, names) if line]


def _symbols(files: Iterable[FileDescriptorProto]) -> Iterator[str]:
    """Yield the full names of all packages and types."""
    for file in files:
        parts = file.package.split(".") if file.package else []
        yield from (".".join(parts[:length]) for length in range(1, len(parts) + 1))
        yield from _types(file.message_type, file.enum_type, parts)


def _types(messages: Any, enums: Any, scope: list[str]) -> Iterator[str]:
    for declaration in chain(messages, enums):
        yield ".".join([*scope, declaration.name])
    for message in messages:
        yield from _types(message.nested_type, message.enum_type, [*scope, message.name])


def _pool(files: Iterable[FileDescriptorProto]) -> DescriptorPool | None:
    """Return a pool that resolves custom options, or None if the files cannot define any."""
    files = list(files)
    if not any(file.name == DESCRIPTORS for file in files):
        return None
    pool = DescriptorPool()
    for file in files:
        pool.Add(file)
    return pool
