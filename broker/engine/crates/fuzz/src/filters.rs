//! Search filters. The input has a filter, a record key and a record value, one per line.

use base64::prelude::{Engine, BASE64_STANDARD};
use headrace_server::internal_client::{match_decoded, DecodedRecord, Filter, ParseError};
use serde_json::{json, Value};

use crate::memory;

/// The heap that compiling one regular expression may use.
const REGEX_BYTES: usize = 16 << 20;
const HEADER: (&str, &[u8]) = ("trace-id", b"7f03");
/// True for every record. It makes the parser read what follows as a condition.
const ALWAYS: &str = "offset >= 0";

pub fn check(data: &[u8]) {
    let mut lines = data.splitn(3, |&byte| byte == b'\n');
    let text = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let (key, value) = (lines.next(), lines.next());
    let records = records(key, value);
    match parse(&text) {
        Ok(filter) => {
            let [raw, decoded] = matches(&filter, &records);
            assert!(!raw || decoded, "the engine and the caller decode the record differently");
            check_negation(&text, &records);
        }
        Err(error) => check_position(&text, &error),
    }
    check_substring(&text, &records, [key, value]);
}

fn parse(text: &str) -> Result<Filter, ParseError> {
    // A parenthesis is one byte of text, and two vectors and a token in memory.
    let limit = 8 * memory::proportional_to(text.len()) + REGEX_BYTES * text.matches('~').count();
    memory::within(limit, || Filter::parse(text))
}

/// Returns the record as it was fetched, and as a caller that has its schema would decode it.
fn records(key: Option<&[u8]>, value: Option<&[u8]>) -> [DecodedRecord; 2] {
    let encode = |data: Option<&[u8]>| data.map(|data| BASE64_STANDARD.encode(data));
    let decode = |data: Option<&[u8]>| {
        let json = match data.unwrap_or_default() {
            [0, _, _, _, _, json @ ..] | json => serde_json::from_slice::<Value>(json).ok(),
        };
        json.filter(|json| json.is_object() || json.is_array()).unwrap_or_else(|| json!({}))
    };
    let record = json!([41, 0, encode(key), encode(value), [[HEADER.0, encode(Some(HEADER.1))]]]);
    [(Value::Null, Value::Null), (decode(key), decode(value))].map(|(key, value)| {
        let fields = json!({"partition": 3, "record": record, "key": key, "value": value});
        serde_json::from_value(fields).expect("a valid record")
    })
}

fn matches(filter: &Filter, records: &[DecodedRecord; 2]) -> [bool; 2] {
    match_decoded(filter, records).try_into().expect("one result per record")
}

/// A decoded record satisfies either a condition or its negation. A raw one may satisfy neither.
fn check_negation(text: &str, records: &[DecodedRecord; 2]) {
    let Ok(condition) = parse(&format!("{ALWAYS} and {text}")) else { return };
    let negation = match parse(&format!("{ALWAYS} and not ({text})")) {
        Ok(negation) => negation,
        // The additions can exceed the limits on length and nesting.
        Err(error) if ["longer", "nested"].iter().any(|s| error.message.contains(s)) => return,
        Err(error) => panic!("a valid condition cannot be negated: {error}"),
    };
    let (positive, negative) = (matches(&condition, records), matches(&negation, records));
    assert!(!(positive[0] && negative[0]) && positive[1] != negative[1]);
}

/// An error's position is a character index into the text as the user typed it.
fn check_position(text: &str, error: &ParseError) {
    assert!(error.position <= text.chars().count(), "{error}");
    let indented = parse(&format!(" {text}")).expect_err("indentation does not fix an error");
    if !indented.message.contains("longer") {
        assert_eq!((indented.position, &indented.message), (error.position + 1, &error.message));
    }
}

fn check_substring(text: &str, records: &[DecodedRecord; 2], fields: [Option<&[u8]>; 2]) {
    if text.is_empty() || text.contains('"') {
        return;
    }
    let Ok(filter) = parse(&format!("\"{text}\"")) else { return };
    let mut fields = fields.into_iter().flatten().chain([HEADER.0.as_bytes(), HEADER.1]);
    let expected = fields.any(|field| field.windows(text.len()).any(|w| w == text.as_bytes()));
    assert_eq!(matches(&filter, records), [expected; 2]);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let order = r#"{"total": 100.5, "paid": true, "items": [{"sku": "a"}, 7], "at": null}"#;
    let filters = [
        "sku",
        "value.total > 100 and not value.paid",
        "(value.items[0].sku == 'a' || key != c-17) && value.at is not null",
        "value.items contains 7 or header.trace-id <= \"8\"",
        "key ~ \"^c-[0-9]+$\"",
        "size >= 0.1kB and size < 1MiB and partition in 1, 3 and offset = 41",
        "schema is null or key.id = true",
        "value.total >> 5",
    ];
    let values = [order.to_owned(), format!("\0\0\0\0\x11{order}")];
    let seeds = filters.iter().flat_map(|f| values.iter().map(move |v| format!("{f}\nc-17\n{v}")));
    seeds.map(String::into_bytes).collect()
}
