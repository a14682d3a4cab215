//! Record field access for filters.

use std::cell::OnceCell;

use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Number, PathSegment, Selector, Undecodable};

/// The schema registry wire format starts with this byte, followed by the schema ID.
const MAGIC: u8 = 0;
const PREFIX_BYTES: usize = 5;
/// Headers that identify the schema in place of that prefix.
const KEY_HEADER: &str = "__key_schema_id";
const VALUE_HEADER: &str = "__value_schema_id";

/// A borrowed record that filters evaluate.
pub(in crate::internal_client) struct RecordView<'r> {
    pub partition: i32,
    pub offset: i64,
    pub key: Option<&'r [u8]>,
    pub value: Option<&'r [u8]>,
    pub headers: Vec<(&'r str, Option<&'r [u8]>)>,
    /// The decoded key and value: parsed lazily, or supplied by a caller that has the schema.
    pub decoded_key: OnceCell<Option<Value>>,
    pub decoded_value: OnceCell<Option<Value>>,
}

/// The value of a selected field.
#[derive(Debug)]
pub(super) enum FieldValue<'r> {
    Absent,
    Bytes(&'r [u8]),
    Number(Number),
    Json(&'r Value),
}

impl FieldValue<'_> {
    /// Applies `predicate` to the value's text. Returns false if it is absent or null.
    pub fn text_matches(&self, predicate: impl FnOnce(&[u8]) -> bool) -> bool {
        match self {
            FieldValue::Absent | FieldValue::Json(Value::Null) => false,
            FieldValue::Bytes(bytes) => predicate(bytes),
            FieldValue::Json(Value::String(text)) => predicate(text.as_bytes()),
            FieldValue::Json(value) => predicate(value.to_string().as_bytes()),
            FieldValue::Number(Number::Integer(number)) => predicate(number.to_string().as_bytes()),
            FieldValue::Number(Number::Float(number)) => predicate(number.to_string().as_bytes()),
        }
    }
}

/// Returns the schema ID if the data appears to have a schema prefix.
fn schema_id(data: &[u8]) -> Option<u32> {
    let (&magic, rest) = data.split_first()?;
    let id = rest.first_chunk().filter(|_| magic == MAGIC)?;
    Some(u32::from_be_bytes(*id))
}

/// Strips the schema ID prefix, if present.
pub(in crate::internal_client) fn strip_schema_prefix(data: &[u8]) -> &[u8] {
    schema_id(data).and_then(|_| data.get(PREFIX_BYTES..)).unwrap_or(data)
}

impl<'r> RecordView<'r> {
    /// Returns whether `predicate` matches the key, the value, or any header name or value.
    pub fn any_field(&self, predicate: impl Fn(&[u8]) -> bool) -> bool {
        let headers = self.headers.iter();
        let mut headers = headers.flat_map(|(name, value)| [Some(name.as_bytes()), *value]);
        [self.key, self.value].into_iter().flatten().any(&predicate)
            || headers.any(|h| h.is_some_and(&predicate))
    }

    /// Returns whether `predicate` holds for the field, or for any value of a repeated header.
    pub(super) fn any_value(
        &self,
        selector: &Selector,
        predicate: impl Fn(&FieldValue<'_>) -> bool,
    ) -> Result<bool, Undecodable> {
        let raw = |data: Option<&'r [u8]>| data.map_or(FieldValue::Absent, FieldValue::Bytes);
        let number = |number: i128| FieldValue::Number(Number::Integer(number));
        let field = match selector {
            Selector::Key(steps) if steps.is_empty() => raw(self.key),
            Selector::Value(steps) if steps.is_empty() => raw(self.value),
            Selector::Key(steps) => {
                walk(self.decode_json(self.key, KEY_HEADER, &self.decoded_key)?, steps)
            }
            Selector::Value(steps) => {
                walk(self.decode_json(self.value, VALUE_HEADER, &self.decoded_value)?, steps)
            }
            Selector::Header(name) => {
                let mut headers = self.headers.iter().filter(|(key, _)| key == name).peekable();
                if headers.peek().is_some() {
                    return Ok(headers.any(|(_, value)| predicate(&raw(*value))));
                }
                FieldValue::Absent
            }
            Selector::Partition => number(self.partition.into()),
            Selector::Offset => number(self.offset.into()),
            Selector::Size => {
                let size = |data: Option<&[u8]>| data.map_or(0, <[u8]>::len);
                number((size(self.key) + size(self.value)) as i128)
            }
            Selector::Schema => {
                let id = self.value.and_then(schema_id);
                id.map_or(FieldValue::Absent, |id| number(id.into()))
            }
        };
        match field {
            FieldValue::Json(value) if may_have_rounded_integer(value) => Err(Undecodable),
            field => Ok(predicate(&field)),
        }
    }

    /// Returns the JSON in a key or value: parsed here, or decoded by the console and put into
    /// `cell`.
    fn decode_json<'c>(
        &self,
        data: Option<&[u8]>,
        schema_header: &str,
        cell: &'c OnceCell<Option<Value>>,
    ) -> Result<Option<&'c Value>, Undecodable> {
        if let Some(cached) = cell.get() {
            return Ok(cached.as_ref());
        }
        let Some(data) = data else { return Ok(None) };
        // Only containers have fields, and short Avro data can look like a JSON scalar.
        let parsed = serde_json::from_slice::<Value>(strip_schema_prefix(data)).ok();
        let parsed = parsed.filter(|value| value.is_object() || value.is_array());
        if parsed.is_none() {
            let has_header = self.headers.iter().any(|(name, _)| *name == schema_header);
            // `Value` cannot hold all valid JSON: unpaired surrogates, 1e400, deep nesting.
            let is_container = matches!(data.trim_ascii_start().first(), Some(b'{' | b'['))
                && serde_json::from_slice::<IgnoredAny>(data).is_ok();
            if has_header || is_container || schema_id(data).is_some() {
                return Err(Undecodable);
            }
        }
        Ok(cell.get_or_init(|| parsed).as_ref())
    }
}

/// `Value` rounds integers beyond 64 bits. The console passes them as strings.
fn may_have_rounded_integer(value: &Value) -> bool {
    match value {
        Value::Array(elements) => elements.iter().any(may_have_rounded_integer),
        Value::Object(fields) => fields.values().any(may_have_rounded_integer),
        _ => value.is_f64() && value.as_f64().is_some_and(|float| float.abs() >= i64::MAX as f64),
    }
}

fn walk<'v>(value: Option<&'v Value>, steps: &[PathSegment]) -> FieldValue<'v> {
    let mut current = value;
    for step in steps {
        current = current.and_then(|value| match step {
            PathSegment::Field(name) => value.get(name),
            PathSegment::Index(index) => value.get(index),
        });
    }
    current.map_or(FieldValue::Absent, FieldValue::Json)
}
