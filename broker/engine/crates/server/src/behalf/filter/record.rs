//! A record, as conditions look at it.

use std::cell::OnceCell;

use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Number, Part, Step, Unreadable};

/// The first byte, and the schema's id behind it, of what a schema registry's clients write.
const MAGIC: u8 = 0;
const HEAD_BYTES: usize = 5;
/// Headers that name the schema instead.
const KEY_HEADER: &str = "__key_schema_id";
const VALUE_HEADER: &str = "__value_schema_id";

/// A record that is looked at.
pub(in crate::behalf) struct Looked<'r> {
    pub partition: i32,
    pub offset: i64,
    pub key: Option<&'r [u8]>,
    pub value: Option<&'r [u8]>,
    pub headers: Vec<(&'r str, Option<&'r [u8]>)>,
    /// What others have read of it by its schemas.
    pub key_read: OnceCell<Option<Value>>,
    pub value_read: OnceCell<Option<Value>>,
}

/// What a part of a record is.
#[derive(Debug)]
pub(super) enum Data<'r> {
    Absent,
    Bytes(&'r [u8]),
    Number(Number),
    Json(&'r Value),
}

impl Data<'_> {
    /// Asks its text, if it has one.
    pub fn text(&self, ask: impl FnOnce(&[u8]) -> bool) -> bool {
        match self {
            Data::Absent | Data::Json(Value::Null) => false,
            Data::Bytes(bytes) => ask(bytes),
            Data::Json(Value::String(text)) => ask(text.as_bytes()),
            Data::Json(value) => ask(value.to_string().as_bytes()),
            Data::Number(Number::Whole(number)) => ask(number.to_string().as_bytes()),
            Data::Number(Number::Float(number)) => ask(number.to_string().as_bytes()),
        }
    }
}

/// The schema's id, if there may be one.
fn schema(data: &[u8]) -> Option<u32> {
    let (&magic, rest) = data.split_first()?;
    let id = rest.first_chunk().filter(|_| magic == MAGIC)?;
    Some(u32::from_be_bytes(*id))
}

/// Where JSON would lie: behind a schema's id, if there is one.
pub(in crate::behalf) fn json_in(data: &[u8]) -> &[u8] {
    schema(data).and_then(|_| data.get(HEAD_BYTES..)).unwrap_or(data)
}

impl<'r> Looked<'r> {
    /// Whether `fits` holds for one of its texts.
    pub fn has(&self, fits: impl Fn(&[u8]) -> bool) -> bool {
        let headers = self.headers.iter();
        let mut headers = headers.flat_map(|(name, value)| [Some(name.as_bytes()), *value]);
        [self.key, self.value].into_iter().flatten().any(&fits)
            || headers.any(|h| h.is_some_and(&fits))
    }

    pub(super) fn part(&self, part: &Part) -> Result<Data<'_>, Unreadable> {
        let whole = |data: Option<&'r [u8]>| data.map_or(Data::Absent, Data::Bytes);
        let number = |number: i128| Data::Number(Number::Whole(number));
        Ok(match part {
            Part::Key(steps) if steps.is_empty() => whole(self.key),
            Part::Value(steps) if steps.is_empty() => whole(self.value),
            Part::Key(steps) => walk(self.read(self.key, KEY_HEADER, &self.key_read)?, steps),
            Part::Value(steps) => {
                walk(self.read(self.value, VALUE_HEADER, &self.value_read)?, steps)
            }
            Part::Header(name) => {
                let found = self.headers.iter().rev().find(|(known, _)| known == name);
                found.map_or(Data::Absent, |(_, value)| whole(*value))
            }
            Part::Partition => number(self.partition.into()),
            Part::Offset => number(self.offset.into()),
            Part::Size => {
                let size = |data: Option<&[u8]>| data.map_or(0, <[u8]>::len);
                number((size(self.key) + size(self.value)) as i128)
            }
            Part::Schema => {
                let id = self.value.and_then(schema);
                id.map_or(Data::Absent, |id| number(id.into()))
            }
        })
    }

    /// The JSON in a key or value: parsed here, or decoded by the console and put into `cell`.
    fn read<'c>(
        &self,
        data: Option<&[u8]>,
        schema_header: &str,
        cell: &'c OnceCell<Option<Value>>,
    ) -> Result<Option<&'c Value>, Unreadable> {
        if let Some(known) = cell.get() {
            return Ok(known.as_ref());
        }
        let Some(data) = data else { return Ok(None) };
        // Only containers have fields, and short Avro data can look like a JSON scalar.
        let parsed = serde_json::from_slice::<Value>(json_in(data)).ok();
        let parsed = parsed.filter(|value| value.is_object() || value.is_array());
        if parsed.is_none() {
            let has_header = self.headers.iter().any(|(name, _)| *name == schema_header);
            // `Value` cannot hold all valid JSON: unpaired surrogates, 1e400, deep nesting.
            let is_container = matches!(data.trim_ascii_start().first(), Some(b'{' | b'['))
                && serde_json::from_slice::<IgnoredAny>(data).is_ok();
            if has_header || is_container || schema(data).is_some() {
                return Err(Unreadable);
            }
        }
        Ok(cell.get_or_init(|| parsed).as_ref())
    }
}

fn walk<'v>(value: Option<&'v Value>, steps: &[Step]) -> Data<'v> {
    let mut at = value;
    for step in steps {
        at = at.and_then(|value| match step {
            Step::Field(name) => value.get(name),
            Step::At(index) => value.get(index),
        });
    }
    at.map_or(Data::Absent, Data::Json)
}
