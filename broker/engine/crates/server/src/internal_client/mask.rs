//! Masks sensitive record fields. Masks are applied before filters, so that a search cannot reveal
//! a masked value.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::filter::{parse_selector, strip_schema_prefix, PathSegment, Selector};

const MASK: &str = "•••";
const MASK_JSON: &str = "\"•••\"";

/// The masked fields of each topic.
#[derive(Debug, Default)]
pub struct Masks(HashMap<String, Vec<Selector>>);

impl Masks {
    /// Parses selectors in filter syntax: `value.card.number`, `header.token`, `key`.
    ///
    /// # Errors
    /// Fails if a selector does not refer to a key, value or header.
    pub fn parse(by_topic: HashMap<String, Vec<String>>) -> Result<Masks, String> {
        let parse_fields = |fields: Vec<String>| {
            let part = |field: String| match parse_selector(&field) {
                Some(part @ (Selector::Key(_) | Selector::Value(_) | Selector::Header(_))) => {
                    Ok(part)
                }
                _ => Err(format!("cannot mask {field:?}; use value.NAME, key or header.NAME")),
            };
            fields.into_iter().map(part).collect::<Result<Vec<_>, _>>()
        };
        let masks = by_topic.into_iter().map(|(topic, fields)| Ok((topic, parse_fields(fields)?)));
        masks.collect::<Result<_, String>>().map(Masks)
    }

    pub(super) fn for_topic(&self, topic: &str) -> &[Selector] {
        self.0.get(topic).map_or(&[], Vec::as_slice)
    }
}

/// Masks the values at `path`. Data that is not JSON is masked entirely.
pub(super) fn mask_path(data: &Bytes, path: &[PathSegment]) -> Bytes {
    if path.is_empty() {
        return Bytes::from_static(MASK.as_bytes());
    }
    let json = strip_schema_prefix(data);
    let prefix_len = data.len() - json.len();
    let mut spans = Vec::new();
    let text = std::str::from_utf8(json).ok();
    let Some(()) = text.and_then(|text| find_spans(text, text, path, &mut spans)) else {
        return Bytes::from_static(MASK.as_bytes());
    };
    if spans.is_empty() {
        return data.clone();
    }
    spans.sort_by_key(|span| span.start);
    let (mut out, mut position) = (Vec::with_capacity(data.len()), 0);
    for span in spans {
        out.extend_from_slice(&data[position..prefix_len + span.start]);
        out.extend_from_slice(MASK_JSON.as_bytes());
        position = prefix_len + span.end;
    }
    out.extend_from_slice(&data[position..]);
    out.into()
}

/// All fields of an object, including duplicates.
struct Fields<'j>(Vec<(String, &'j RawValue)>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct FieldsVisitor;
        impl<'de> Visitor<'de> for FieldsVisitor {
            type Value = Fields<'de>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut fields = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    fields.push(entry);
                }
                Ok(Fields(fields))
            }
        }
        deserializer.deserialize_map(FieldsVisitor)
    }
}

/// Collects the byte ranges in `document` of the values at `path` below `json`. A field name
/// applied to an array selects that field in every element. Returns `None` for invalid JSON.
fn find_spans(
    document: &str,
    json: &str,
    path: &[PathSegment],
    spans: &mut Vec<Range<usize>>,
) -> Option<()> {
    let Some((step, rest)) = path.split_first() else {
        let position = json.as_ptr() as usize - document.as_ptr() as usize;
        spans.push(position..position + json.len());
        return Some(());
    };
    if json.trim_start().starts_with('[') {
        let members: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        for (index, member) in members.into_iter().enumerate() {
            match step {
                PathSegment::Index(selected) if *selected != index => {}
                PathSegment::Index(_) => find_spans(document, member.get(), rest, spans)?,
                PathSegment::Field(_) => find_spans(document, member.get(), path, spans)?,
            }
        }
    } else if json.trim_start().starts_with('{') {
        let Fields(fields) = serde_json::from_str(json).ok()?;
        for (name, value) in fields {
            if *step == PathSegment::Field(name) {
                find_spans(document, value.get(), rest, spans)?;
            }
        }
    } else {
        let _: &RawValue = serde_json::from_str(json).ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(data: &'static str, field: &str) -> String {
        let Some(Selector::Value(path)) = parse_selector(field) else { panic!("{field}") };
        let output = mask_path(&Bytes::from_static(data.as_bytes()), &path);
        String::from_utf8(output.to_vec()).expect("text")
    }

    #[test]
    fn only_selected_fields_are_masked() {
        for (data, field, expected) in [
            (r#"{"card": 4711, "x": 1.50}"#, "value.card", r#"{"card": "•••", "x": 1.50}"#),
            (r#"{"a": {"b": "s"}}"#, "value.a.b", r#"{"a": {"b": "•••"}}"#),
            (
                r#"{"a": [{"b": 1}, {"b": 2}]}"#,
                "value.a.b",
                r#"{"a": [{"b": "•••"}, {"b": "•••"}]}"#,
            ),
            (r#"{"a": [1, 2]}"#, "value.a[1]", r#"{"a": [1, "•••"]}"#),
            (r#"{"a": 1, "a": 2}"#, "value.a", r#"{"a": "•••", "a": "•••"}"#),
            (r#"{"\u0061": 1}"#, "value.a", r#"{"\u0061": "•••"}"#),
            (r#"{"b": 1}"#, "value.a", r#"{"b": 1}"#),
            ("7", "value.a", "7"),
            ("\0\0\0\0\x11{\"a\": 1}", "value.a", "\0\0\0\0\x11{\"a\": \"•••\"}"),
            ("\0\0\0\0\x11\x02card", "value.a", "•••"),
            ("card 4711", "value.a", "•••"),
            ("card 4711", "value", "•••"),
        ] {
            assert_eq!(masked(data, field), expected, "{data} without {field}");
        }
    }

    #[test]
    fn invalid_selector_is_rejected() {
        let parse = |field: &str| {
            Masks::parse(HashMap::from([("orders".to_owned(), vec![field.to_owned()])]))
        };
        assert_eq!(parse("header.token").expect("valid selector").for_topic("orders").len(), 1);
        assert!(parse("card").is_err() && parse("offset").is_err());
    }
}
