"""Generate a message's Rust structs with `Default`, `decode` and `encode`."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from .schema import SchemaError, Versions

if TYPE_CHECKING:
    from .schema import Field, Message, Struct

SCALARS = {
    "bool": "bool",
    "int8": "i8",
    "int16": "i16",
    "uint16": "u16",
    "int32": "i32",
    "int64": "i64",
    "float64": "f64",
    "uuid": "Uuid",
}
SIZED = {"string": "Str", "bytes": "Bytes", "records": "Records"}


def element_type(field: Field) -> str:
    """Return the Rust type of a field's value or array elements."""
    return SCALARS.get(field.kind) or SIZED.get(field.kind) or field.kind


def rust_type(field: Field) -> str:
    name = f"Vec<{element_type(field)}>" if field.is_array else element_type(field)
    return name if field.nullable.empty else f"Option<{name}>"


def condition(versions: Versions, within: Versions) -> str:
    """Return a Rust test for `version` being in `versions`, assuming that it is in `within`."""
    if versions.covers(within):
        return "true"
    span = versions & within
    if span.empty:
        return "false"
    if span.low == span.high:
        return f"version == {span.low}"
    if span.high >= within.high:
        return f"version >= {span.low}"
    if span.low <= within.low:
        return f"version <= {span.high}"
    return f"({span.low}..={span.high}).contains(&version)"


def default_value(field: Field) -> str:
    """Return the field's default as a Rust expression.

    This follows the schema, except that a field that is always nullable and has no explicit default
    is `None`, whereas Kafka uses an empty string or array.
    """
    optional = not field.nullable.empty
    if optional and (field.default == "null" or field.default is None):
        always = field.nullable.covers(field.versions)
        return "None" if field.default == "null" or always else f"Some({_empty(field)})"
    inner = _empty(field)
    if field.default and not field.is_array and field.kind in SCALARS:
        inner = _scalar(field)
    elif field.default:
        raise SchemaError(f"{field.name} has an unsupported default: {field.default}")
    return f"Some({inner})" if optional else inner


def _empty(field: Field) -> str:
    if field.is_array:
        return "Vec::new()"
    if field.kind == "uuid":
        return "Uuid::nil()"
    if field.kind == "bool":
        return "false"
    if field.kind == "float64":
        return "0.0"
    if field.kind in SCALARS:
        return "0"
    return f"{element_type(field)}::default()"


def _scalar(field: Field) -> str:
    text = field.default or ""
    if field.kind == "bool":
        return text
    number = int(text, 0)
    limits = {"int32": 2**31, "int64": 2**63}
    limit = limits.get(field.kind)
    if limit and number == limit - 1:
        return f"{SCALARS[field.kind]}::MAX"
    if limit and number == -limit:
        return f"{SCALARS[field.kind]}::MIN"
    return str(number)


def is_default(field: Field, accessor: str) -> str:
    """Return a Rust expression that tests whether the field has its default value."""
    value = default_value(field)
    if value == "None":
        return f"{accessor}.is_none()"
    if value == "Some(Vec::new())":
        return f"{accessor}.as_ref().is_some_and(Vec::is_empty)"
    if not value.startswith("Some("):
        if field.is_array or field.kind in SIZED:
            return f"{accessor}.is_empty()"
        short = {"true": accessor, "false": f"!{accessor}", "Uuid::nil()": f"{accessor}.is_nil()"}
        if value in short:
            return short[value]
    return f"{accessor} == {value}"


class StructWriter:
    """Code generator for one struct of a message."""

    def __init__(self, message: Message, struct: Struct, *, is_json: bool) -> None:
        """Prepare to render `struct` of `message`. `is_json` adds serde derives."""
        self.is_json = is_json
        self.message = message
        self.struct = struct
        self.is_top = struct is message.top
        self.span = message.versions if self.is_top else struct.versions

    def render(self) -> str:
        """Return the struct definition with `Default`, `decode` and `encode`."""
        return f"{self._definition()}\n{self._default()}\n{self._impl()}"

    def _definition(self) -> str:
        derives = "Clone, Debug, PartialEq"
        if self._default_is_plain():
            derives = "Clone, Debug, Default, PartialEq"
        attributes = ""
        if self.is_json and self.message.kind == "request":
            derives += ", Deserialize"
            attributes = "#[serde(default, deny_unknown_fields)]\n"
        elif self.is_json:
            derives += ", Serialize"
        fields = "".join(
            f"{self._serde_attribute(f)}pub {f.rust_name}: {rust_type(f)},"
            for f in self.struct.fields
        )
        return f"#[derive({derives})]\n{attributes}pub struct {self.struct.name} {{ {fields} }}\n"

    def _serde_attribute(self, field: Field) -> str:
        """Return the serde attribute for a bytes field."""
        if not self.is_json or field.kind != "bytes":
            return ""
        return f'#[serde(serialize_with = "crate::json::{field.rust_name}")]\n'

    def _default_is_plain(self) -> bool:
        return all(
            default_value(field) == ("None" if not field.nullable.empty else _empty(field))
            for field in self.struct.fields
        )

    def _default(self) -> str:
        if self._default_is_plain():
            return ""
        fields = "".join(f"{f.rust_name}: {default_value(f)}," for f in self.struct.fields)
        name = self.struct.name
        return f"impl Default for {name} {{ fn default() -> Self {{ Self {{ {fields} }} }} }}\n"

    def _impl(self) -> str:
        decode, encode = self._decode(), self._encode()
        ranges = ""
        if self.is_top:
            ranges = (
                f"pub const MIN_VERSION: i16 = {self.span.low};\n"
                f"pub const MAX_VERSION: i16 = {self.span.high};\n"
            )
        return f"impl {self.struct.name} {{ {ranges}{decode}\n{encode} }}\n"

    def _flexible(self, field: Field) -> str:
        return condition(field.flexible, self.span & field.versions)

    # -- decode --

    def _decode(self) -> str:
        lines = []
        if self.is_top:
            lines.append(self._check("DecodeError"))
        for field in self.struct.fields:
            if field.tag is None:
                lines.append(self._decode_plain(field))
            else:
                lines.append(f"let mut {field.rust_name} = {default_value(field)};")
        lines.append(self._decode_tags())
        names = ",".join(field.rust_name for field in self.struct.fields)
        body = "\n".join(line for line in lines if line)
        version = parameter("version", body)
        buf = parameter("buf", body)
        return (
            f"pub fn decode({buf}: &mut Reader, {version}: i16) -> Result<Self, DecodeError> {{"
            f"{body}\nOk(Self {{ {names} }}) }}\n"
        )

    def _check(self, error: str) -> str:
        bounds = "Self::MIN_VERSION..=Self::MAX_VERSION"
        return (
            f"if !({bounds}).contains(&version) {{ return Err({error}::Version"
            f' {{ message: "{self.struct.name}", version }}); }}'
        )

    def _decode_plain(self, field: Field) -> str:
        value = self._decode_value(field)
        in_version = condition(field.versions, self.span)
        if in_version == "false":
            value = default_value(field)
        elif in_version != "true":
            value = f"if {in_version} {{ {value} }} else {{ {default_value(field)} }}"
        return f"let {field.rust_name} = {value};"

    def _decode_value(self, field: Field) -> str:
        null = condition(field.nullable, field.versions)
        if null == "false":
            return f"{self._read(field, nullable=False)}?"
        if null == "true":
            return f"{self._read(field, nullable=True)}?"
        plain = self._read(field, nullable=False)
        return f"if {null} {{ {self._read(field, nullable=True)}? }} else {{ Some({plain}?) }}"

    def _read(self, field: Field, *, nullable: bool) -> str:
        prefix = "nullable_" if nullable else ""
        flexible = self._flexible(field)
        if field.is_array:
            min_size = self.message.min_bytes(field.kind, flexible=field.flexible)
            element = self._read_element(field, flexible)
            return f"buf.{prefix}array({flexible}, {min_size}, |buf| {element})"
        if field.is_struct and nullable:
            return f"buf.nullable_struct(|buf| {self._read_element(field, flexible)})"
        if field.kind in SIZED:
            return f"buf.{prefix}{field.kind}({flexible})"
        return self._read_element(field, flexible)

    def _read_element(self, field: Field, flexible: str) -> str:
        if field.is_struct:
            return f"{field.kind}::decode(buf, version)"
        if field.kind in SIZED:
            return f"buf.{field.kind}({flexible})"
        return f"buf.{SCALARS[field.kind].lower()}()"

    def _decode_tags(self) -> str:
        flexible = condition(self.message.flexible, self.span)
        if flexible == "false":
            return ""
        arms = ""
        for field in self._tagged():
            in_version = condition(field.versions, self.span & self.message.flexible)
            guard = "" if in_version == "true" else f" if {in_version}"
            value = self._decode_value(field)
            arms += f"{field.tag}{guard} => {{ {field.rust_name} = {value}; }}"
        read = "buf.skip_tagged_fields()?;"
        if arms:
            read = (
                "buf.tagged_fields(|tag, buf| { match tag {"
                f"{arms} _ => return Ok(false), }} Ok(true) }})?;"
            )
        return read if flexible == "true" else f"if {flexible} {{ {read} }}"

    def _tagged(self) -> list[Field]:
        tagged = [field for field in self.struct.fields if field.tag is not None]
        return sorted(tagged, key=lambda field: field.tag or 0)

    # -- encode --

    def _encode(self) -> str:
        lines = [self._check("EncodeError")] if self.is_top else []
        lines += [self._encode_plain(field) for field in self.struct.fields if field.tag is None]
        lines.append(self._encode_tags())
        body = "\n".join(line for line in lines if line)
        version = parameter("version", body)
        out = parameter("out", body)
        return (
            f"pub fn encode(&self, {out}: &mut Writer, {version}: i16)"
            f" -> Result<(), EncodeError> {{ {body}\nOk(()) }}\n"
        )

    def _absent(self, field: Field) -> str:
        """Return the check to emit for versions that do not support the field."""
        if field.ignorable:
            return ""
        unset = is_default(field, f"self.{field.rust_name}")
        return f"absent({self._label(field)}, version, {unset})?;"

    def _label(self, field: Field) -> str:
        return f'"{self.struct.name}.{field.rust_name.removeprefix("r#")}"'

    def _encode_plain(self, field: Field) -> str:
        in_version = condition(field.versions, self.span)
        absent = self._absent(field)
        if in_version == "false":
            return absent
        value = self._encode_value(field)
        if in_version == "true":
            return value
        otherwise = f" else {{ {absent} }}" if absent else ""
        return f"if {in_version} {{ {value} }}{otherwise}"

    def _encode_value(self, field: Field) -> str:
        null = condition(field.nullable, field.versions)
        accessor = f"self.{field.rust_name}"
        if null == "false":
            return self._write(field, f"&{accessor}", nullable=False)
        if null == "true":
            return self._write(field, self._option(field), nullable=True)
        required = f"required({self._label(field)}, version, {accessor}.as_ref())?"
        plain = self._write(field, required, nullable=False)
        nullable = self._write(field, self._option(field), nullable=True)
        return f"if {null} {{ {nullable} }} else {{ {plain} }}"

    @staticmethod
    def _option(field: Field) -> str:
        borrow = "as_deref" if field.is_array or field.kind == "string" else "as_ref"
        return f"self.{field.rust_name}.{borrow}()"

    def _write(self, field: Field, value: str, *, nullable: bool) -> str:
        prefix = "nullable_" if nullable else ""
        flexible = self._flexible(field)
        if field.is_array:
            element = self._write_element(field, flexible)
            return f"out.{prefix}array({value}, {flexible}, |out, value| {element})?;"
        if field.kind in SIZED:
            return f"out.{prefix}{field.kind}({value}, {flexible})?;"
        if field.is_struct and nullable:
            write = "|out, value| value.encode(out, version)"
            return f"out.nullable_struct({value}, {write})?;"
        if field.is_struct:
            return f"{value.removeprefix('&')}.encode(out, version)?;"
        return f"out.{SCALARS[field.kind].lower()}({value.removeprefix('&')});"

    def _write_element(self, field: Field, flexible: str) -> str:
        if field.is_struct:
            return "value.encode(out, version)"
        if field.kind in SIZED:
            return f"out.{field.kind}(value, {flexible})"
        return f"{{ out.{SCALARS[field.kind].lower()}(*value); Ok(()) }}"

    def _encode_tags(self) -> str:
        flexible = condition(self.message.flexible, self.span)
        tagged = self._tagged()
        missing = "".join(self._absent(field) for field in tagged)
        if flexible == "false":
            return missing
        write = "out.no_tagged_fields();"
        if tagged:
            puts = "".join(self._put_tag(field) for field in tagged)
            write = f"let mut tags = TaggedFields::default(); {puts} out.tagged_fields(tags);"
        if flexible == "true":
            return write
        otherwise = f" else {{ {missing} }}" if missing else ""
        return f"if {flexible} {{ {write} }}{otherwise}"

    def _put_tag(self, field: Field) -> str:
        unset = is_default(field, f"self.{field.rust_name}")
        put = f"tags.put({field.tag}, |out| {{ {self._encode_value(field)} Ok(()) }})?;"
        in_version = condition(field.versions, self.span & self.message.flexible)
        absent = self._absent(field)
        if in_version == "true":
            return f"if {negate(unset)} {{ {put} }}"
        if not absent:
            return f"if {in_version} && {negate(unset)} {{ {put} }}"
        return f"if {in_version} {{ if {negate(unset)} {{ {put} }} }} else {{ {absent} }}"


def parameter(name: str, body: str) -> str:
    """Return `name`, prefixed with an underscore if `body` does not use it.

    A struct field with the same name does not count as a use.
    """
    return name if re.search(rf"\b{name}\b(?!:)", body) else f"_{name}"


def negate(expression: str) -> str:
    """Negate an expression returned by `is_default`."""
    if expression.startswith("!"):
        return expression[1:]
    if " == " in expression:
        return expression.replace(" == ", " != ", 1)
    if expression.endswith(".is_none()"):
        return f"{expression.removesuffix('.is_none()')}.is_some()"
    return f"!{expression}"
