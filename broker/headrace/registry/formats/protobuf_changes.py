"""Whether data of one Protobuf schema can be read by another. Fields are compared by number.

There is no specification of it; these are the rules of Confluent's registry.
"""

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
# The last value and all values in a row are read alike.
REPEATABLE = {"text", "message"}


def compare(reader: ProtobufParsed, writer: ProtobufParsed) -> list[Finding]:
    """What keeps `reader` from reading all that `writer` wrote."""
    before, after = writer.file.package, reader.file.package
    if before != after:
        why = f"The package was '{before}' and is '{after}': keep it, as messages are named by it"
        return [Finding("PACKAGE_CHANGED", "#/", why)]
    return list(_Comparison(reader, writer).all_messages())


class _Comparison:
    def __init__(self, reader: ProtobufParsed, writer: ProtobufParsed) -> None:
        self._steps = Steps()
        self._new = dict(_messages([reader.file, *reader.imported]))
        self._old = dict(_messages([writer.file, *writer.imported]))
        # entries of maps are compared with their fields
        own = _messages([writer.file])
        self._own = [name for name, message in own if not message.options.map_entry]
        self._compared: set[tuple[str, str]] = set()
        self._new_files = _files_by_message(reader)
        self._old_files = _files_by_message(writer)

    def all_messages(self) -> Iterator[Finding]:
        for name in self._own:
            if name not in self._new:
                why = f"The message {name} is gone: keep it, older data may hold it"
                yield Finding("MESSAGE_REMOVED", f"#/{name}", why)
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
                why = (
                    f"The field '{after[number].name}' (number {number}) of {name} is repeated in "
                    "one schema only: use another number for it"
                )
                yield Finding("FIELD_NUMERIC_LABEL_CHANGED", f"#/{name}/{number}", why)
        yield from _choices(name, old, new)

    def _required(
        self, name: str, before: dict[int, Field], after: dict[int, Field]
    ) -> Iterator[Finding]:
        for number in before.keys() ^ after.keys():
            field = before.get(number) or after[number]
            if field.label == Field.LABEL_REQUIRED:
                kind, was = ("REMOVED", "gone") if number in before else ("ADDED", "new")
                why = (
                    f"The required field '{field.name}' of {name} is {was}: either schema refuses "
                    "what the other writes. Make it optional"
                )
                yield Finding(f"REQUIRED_FIELD_{kind}", f"#/{name}/{number}", why)

    def _field(self, name: str, old: Field, new: Field) -> Iterator[Finding]:
        path = f"#/{name}/{new.number}"
        called = f"The field '{new.name}' (number {new.number}) of {name}"
        before, after = KINDS[old.type], KINDS[new.type]
        if before != after:
            scalar = "" if "message" in {before, after} else "SCALAR_"
            kind = f"FIELD_{scalar}KIND_CHANGED"
            why = f"{called} is {_type(new)} and was {_type(old)}: use another number for it"
            yield Finding(kind, path, why)
            return
        if before != "message":
            return
        was, now = old.type_name.removeprefix("."), new.type_name.removeprefix(".")
        entries = (self._old[was], self._new[now])
        if all(entry.options.map_entry for entry in entries):
            for one, other in zip(entries[0].field, entries[1].field, strict=True):
                yield from self._field(f"{name}.{new.name}", one, other)
        elif was != now and _local_name(was, self._old_files) != _local_name(now, self._new_files):
            why = f"{called} holds a {now} and held a {was}: use another number for it"
            yield Finding("FIELD_NAMED_TYPE_CHANGED", path, why)
        else:
            yield from self._message(was, now)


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


def _choices(name: str, old: DescriptorProto, new: DescriptorProto) -> Iterator[Finding]:
    """Fields of which only one is set: an older record must not set two."""
    before, after = _choice_of(old), _choice_of(new)
    numbers = {field.number for field in old.field}
    stay = set(before.values()) & set(after.values())
    for number, choice in before.items():
        if choice in stay and after.get(number) != choice:
            why = f"The field number {number} of {name} left the oneof {choice}: keep it there"
            yield Finding("ONEOF_FIELD_REMOVED", f"#/{name}/{choice}/{number}", why)
    for choice in dict.fromkeys(after.values()):
        inside = [number for number, its in after.items() if its == choice and number in numbers]
        came = [number for number in inside if before.get(number) != choice]
        if choice in stay and came:
            why = (
                f"The field number {came[0]} of {name} moved into the oneof {choice}, which was "
                "there before: older records may have set both"
            )
            yield Finding("FIELD_MOVED_TO_EXISTING_ONEOF", f"#/{name}/{choice}", why)
        # fields that all come from one oneof were never set together
        apart = len({before.get(number, -number) for number in inside}) > 1
        if choice not in stay and apart:
            why = (
                f"{len(came)} fields of {name} moved into the oneof {choice}: older records may "
                "have set several of them"
            )
            yield Finding("MULTIPLE_FIELDS_MOVED_TO_ONEOF", f"#/{name}/{choice}", why)


def _choice_of(message: DescriptorProto) -> dict[int, str | int]:
    """The oneof that a field's number belongs to."""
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
