"""Protobuf compatibility, by the rules of Confluent's registry. Fields are matched by number."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

from headrace.registry.formats.base import Finding, Steps

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto

    from headrace.registry.formats.protobuf import ProtobufParsed

# Types that are the same on the wire.
KINDS = {
    **dict.fromkeys(
        (Field.TYPE_INT32, Field.TYPE_INT64, Field.TYPE_UINT32, Field.TYPE_UINT64, Field.TYPE_BOOL),
        "varint",
    ),
    Field.TYPE_ENUM: "varint",
    Field.TYPE_SINT32: "zigzag",
    Field.TYPE_SINT64: "zigzag",
    Field.TYPE_STRING: "text",
    Field.TYPE_BYTES: "text",
    Field.TYPE_FIXED32: "4 bytes",
    Field.TYPE_SFIXED32: "4 bytes",
    Field.TYPE_FIXED64: "8 bytes",
    Field.TYPE_SFIXED64: "8 bytes",
    Field.TYPE_FLOAT: "float",
    Field.TYPE_DOUBLE: "double",
    Field.TYPE_MESSAGE: "message",
    Field.TYPE_GROUP: "group",
}
# For these kinds, singular and repeated fields are wire-compatible.
REPEATABLE = {"text", "message"}


def compare(reader: ProtobufParsed, writer: ProtobufParsed) -> list[Finding]:
    """Return the reasons why `reader` cannot read data written with `writer`."""
    before, after = writer.file.package, reader.file.package
    if before != after:
        reason = f"The package changed from '{before}' to '{after}', which renames its messages"
        return [Finding("PACKAGE_CHANGED", "#/", reason)]
    return list(_Comparison(reader, writer).all_messages())


class _Comparison:
    def __init__(self, reader: ProtobufParsed, writer: ProtobufParsed) -> None:
        self._steps = Steps()
        self._new = dict(_messages([reader.file, *reader.imported]))
        self._old = dict(_messages([writer.file, *writer.imported]))
        # Map entries are compared as part of their map field.
        declared = _messages([writer.file])
        self._declared = [name for name, message in declared if not message.options.map_entry]
        self._compared: set[tuple[str, str]] = set()
        self._new_files = _files_by_message(reader)
        self._old_files = _files_by_message(writer)

    def all_messages(self) -> Iterator[Finding]:
        for name in self._declared:
            if name not in self._new:
                reason = f"The message {name} was removed: keep it, because older data may use it"
                yield Finding("MESSAGE_REMOVED", f"#/{name}", reason)
            else:
                yield from self._message(name, name)

    def _message(self, old_name: str, name: str) -> Iterator[Finding]:
        """Compare a pair of messages, unless it has been compared already."""
        if (old_name, name) in self._compared:
            return
        self._compared.add((old_name, name))
        old, new = self._old[old_name], self._new[name]
        before = {field.number: field for field in old.field}
        after = {field.number: field for field in new.field}
        yield from self._required(name, before, after)
        for number in before.keys() & after.keys():
            self._steps.take()
            yield from self._field(name, before[number], after[number])
            labels = {
                _label(before[number], self._old_files[old_name]),
                _label(after[number], self._new_files[name]),
            }
            is_numeric = KINDS[after[number].type] not in REPEATABLE
            # Like Confluent's registry, compare only labels that are written out.
            if is_numeric and Field.LABEL_REPEATED in labels and len(labels - {None}) > 1:
                reason = (
                    f"The field '{after[number].name}' (number {number}) of {name} is repeated in "
                    "only one of the schemas: use a new field number"
                )
                yield Finding("FIELD_NUMERIC_LABEL_CHANGED", f"#/{name}/{number}", reason)
        yield from _oneofs(name, old, new)

    def _required(
        self, name: str, before: dict[int, Field], after: dict[int, Field]
    ) -> Iterator[Finding]:
        for number in before.keys() ^ after.keys():
            field = before.get(number) or after[number]
            if field.label == Field.LABEL_REQUIRED:
                kind = "REMOVED" if number in before else "ADDED"
                reason = (
                    f"The required field '{field.name}' of {name} was {kind.lower()}: make it "
                    "optional"
                )
                yield Finding(f"REQUIRED_FIELD_{kind}", f"#/{name}/{number}", reason)

    def _field(self, name: str, old: Field, new: Field) -> Iterator[Finding]:
        path = f"#/{name}/{new.number}"
        label = f"The field '{new.name}' (number {new.number}) of {name}"
        before, after = KINDS[old.type], KINDS[new.type]
        if before != after:
            scalar = "" if "message" in {before, after} else "SCALAR_"
            kind = f"FIELD_{scalar}KIND_CHANGED"
            reason = f"{label} changed from {_type(old)} to {_type(new)}: use a new field number"
            yield Finding(kind, path, reason)
            return
        if before != "message":
            return
        old_type, new_type = old.type_name.removeprefix("."), new.type_name.removeprefix(".")
        entries = (self._old[old_type], self._new[new_type])
        if all(entry.options.map_entry for entry in entries):
            for old_field, new_field in zip(entries[0].field, entries[1].field, strict=True):
                yield from self._field(f"{name}.{new.name}", old_field, new_field)
        elif old_type != new_type and _local_name(old_type, self._old_files) != _local_name(
            new_type, self._new_files
        ):
            reason = f"{label} changed from {old_type} to {new_type}: use a new field number"
            yield Finding("FIELD_NAMED_TYPE_CHANGED", path, reason)
        else:
            yield from self._message(old_type, new_type)


def _files_by_message(schema: ProtobufParsed) -> dict[str, FileDescriptorProto]:
    return {name: file for file in (schema.file, *schema.imported) for name, _ in _messages([file])}


def _local_name(name: str, files: dict[str, FileDescriptorProto]) -> str:
    """Return a message's name without its package, which is not part of the encoded data."""
    return name.removeprefix(f"{files[name].package}.")


def _label(field: Field, file: FileDescriptorProto) -> int | None:
    """Return the label of a field, or None if the source text has none."""
    is_implicit = file.syntax == "proto3" and not field.proto3_optional
    return None if is_implicit and field.label == Field.LABEL_OPTIONAL else int(field.label)


def _type(field: Field) -> str:
    if field.type_name:
        return str(field.type_name.removeprefix("."))
    return str(Field.Type.Name(field.type).removeprefix("TYPE_").lower())


def _oneofs(name: str, old: DescriptorProto, new: DescriptorProto) -> Iterator[Finding]:
    """Compare oneofs. Older data must not be able to set two fields of the same oneof."""
    before, after = _oneof_by_field(old), _oneof_by_field(new)
    numbers = {field.number for field in old.field}
    retained = set(before.values()) & set(after.values())
    for number, oneof in before.items():
        if oneof in retained and after.get(number) != oneof:
            reason = f"Field {number} of {name} was removed from the oneof {oneof}: keep it there"
            yield Finding("ONEOF_FIELD_REMOVED", f"#/{name}/{oneof}/{number}", reason)
    for oneof in dict.fromkeys(after.values()):
        members = [
            number for number, owner in after.items() if owner == oneof and number in numbers
        ]
        moved = [number for number in members if before.get(number) != oneof]
        if oneof in retained and moved:
            reason = (
                f"Field {moved[0]} of {name} moved into the existing oneof {oneof}: older records "
                "may have set more than one of its fields"
            )
            yield Finding("FIELD_MOVED_TO_EXISTING_ONEOF", f"#/{name}/{oneof}", reason)
        # Fields that all come from the same oneof were never set together.
        were_independent = len({before.get(number, -number) for number in members}) > 1
        if oneof not in retained and were_independent:
            reason = (
                f"{len(moved)} fields of {name} moved into the oneof {oneof}: older records may "
                "have set several of them"
            )
            yield Finding("MULTIPLE_FIELDS_MOVED_TO_ONEOF", f"#/{name}/{oneof}", reason)


def _oneof_by_field(message: DescriptorProto) -> dict[int, str | int]:
    """Map field numbers to the name of their oneof."""
    return {
        field.number: message.oneof_decl[field.oneof_index].name
        for field in message.field
        if field.HasField("oneof_index") and not field.proto3_optional
    }


def _messages(files: Iterable[FileDescriptorProto]) -> Iterator[tuple[str, DescriptorProto]]:
    def walk(messages: Any, scope: str) -> Iterator[tuple[str, DescriptorProto]]:
        for message in messages:
            name = f"{scope}{message.name}"
            yield name, message
            yield from walk(message.nested_type, f"{name}.")

    for file in files:
        yield from walk(file.message_type, f"{file.package}." if file.package else "")
