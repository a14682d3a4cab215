//! Checks docs/protocol/api-versions.md against `api::SERVED`.
//!
//! `HEADRACE_WRITE_DOCS=1 cargo test -p headrace-wire document` regenerates the table.

use std::fmt::Write;
use std::path::Path;

use headrace_wire::api::{self, ApiKey, NEVER};

const PAGE: &str = "../../../../docs/protocol/api-versions.md";
const START: &str = "<!-- table: written by the wire crate's test `document`, do not edit -->\n";
const END: &str = "<!-- end of table -->\n";

fn range((min, max): (i16, i16)) -> String {
    if min == max {
        return min.to_string();
    }
    format!("{min}-{max}")
}

fn flexible(key: ApiKey) -> String {
    match key.first_flexible() {
        NEVER => "-".to_owned(),
        first => first.to_string(),
    }
}

fn table() -> String {
    let mut out = String::from(
        "| key | API | Advertised | Supported | Kafka 4.4.0 | flexible from |\n\
         |---:|---|---|---|---|---|\n",
    );
    for key in ApiKey::all() {
        let Some(kafka) = key.kafka_broker_versions() else { continue };
        let (advertised, accepted) = match api::find(key) {
            Some(entry) => (range((entry.min, entry.max)), range((entry.min_supported, entry.max))),
            None => ("-".to_owned(), "-".to_owned()),
        };
        let (id, kafka) = (key as i16, range(kafka));
        writeln!(out, "| {id} | {key} | {advertised} | {accepted} | {kafka} | {} |", flexible(key))
            .expect("writing to a String cannot fail");
    }
    out
}

#[test]
fn api_versions_table_is_up_to_date() {
    let path = Path::new(PAGE);
    let page = std::fs::read_to_string(path).expect("docs/protocol/api-versions.md");
    let (before, rest) = page.split_once(START).expect("table start marker");
    let (documented, after) = rest.split_once(END).expect("table end marker");
    if std::env::var_os("HEADRACE_WRITE_DOCS").is_some() {
        let updated = format!("{before}{START}{}{END}{after}", table());
        std::fs::write(path, updated).expect("a writable checkout");
        return;
    }
    assert_eq!(documented, table(), "run with HEADRACE_WRITE_DOCS=1 and commit the page");
}
