//! Checks that docs/protocol/configuration-keys.md matches the property tables.
//!
//! Regenerate it with `HEADRACE_WRITE_DOCS=1 cargo test -p headrace-cluster document`.

use std::fmt::Write;
use std::path::Path;

use crate::controller::properties::{
    table::{NODE_FILE_KEYS, OTHER_SPELLINGS, WHOLE_CLUSTER},
    Honour, Kind, Property, CLIENT_METRICS, CLUSTER, DEFAULT_REPLICATION_FACTOR, GROUP, MATCHES,
    TOPIC,
};

const PAGE: &str = "../../../../docs/protocol/configuration-keys.md";
const START: &str = "<!-- written by the cluster crate's test `document`, do not edit below -->\n";

fn values(kind: Kind) -> String {
    match kind {
        Kind::Bool => "true, false".to_owned(),
        Kind::Int { min, max: 0x7fff_ffff } | Kind::Long { min, max: i64::MAX } => {
            format!("{min} or more")
        }
        Kind::Int { min, max } | Kind::Long { min, max } => format!("{min} to {max}"),
        Kind::Level { min, max, default } => format!("{min} to {max}, or {default}"),
        Kind::Double { min, max } => format!("{min} to {max}"),
        Kind::Choice(words) => {
            let words = words.iter().map(|word| if word.is_empty() { "empty" } else { word });
            format!("one of {}", words.collect::<Vec<_>>().join(", "))
        }
        Kind::List => "a list".to_owned(),
        Kind::Principals => "`User:NAME;User:NAME`".to_owned(),
        Kind::ListOf(words) => format!("one or more of {}", words.join(", ")),
        Kind::AnyOf(words) => format!("any of {}, or empty", words.join(", ")),
        Kind::Reset => "latest, earliest, by_duration:DURATION".to_owned(),
        Kind::Replicas => "* or a list of PARTITION:NODE".to_string(),
        Kind::Racks => "none, or racks:RACK,…".into(),
        Kind::Matches => format!("a list of NAME=PATTERN; NAME: {}", MATCHES.join(", ")),
    }
}

fn default_of(property: &Property) -> String {
    match property.default {
        _ if property.name == DEFAULT_REPLICATION_FACTOR => {
            "3, capped at the node count".to_owned()
        }
        // Bootstrap overrides the table's default with the one from headrace.yaml.
        _ if property.name == "auto.create.topics.enable" => "false (set at bootstrap)".to_owned(),
        "" => "empty".to_owned(),
        "9223372036854775807" | "2147483647" => "no limit".to_owned(),
        value => value.to_owned(),
    }
}

/// Writes a table, with the "Inherits from" column only if some property inherits.
fn rows(out: &mut String, properties: &[Property]) {
    let inherits = properties.iter().any(|p| p.broker_key.is_some());
    out.push_str(if inherits {
        "| Key | Inherits from | Values | Default | Description |\n|---|---|---|---|---|\n"
    } else {
        "| Key | Values | Default | Description |\n|---|---|---|---|\n"
    });
    for p in properties {
        let from = match p.broker_key {
            _ if !inherits => String::new(),
            Some(key) => format!(" `{key}` |"),
            None => " |".to_owned(),
        };
        let values = match p.honour {
            Honour::Yes | Honour::NoEffect(_) => values(p.kind),
            Honour::OnlyDefault(_) => "only the default".to_owned(),
        };
        let (name, default, doc) = (p.name, default_of(p), p.text());
        writeln!(out, "| `{name}` |{from} {values} | {default} | {doc} |").expect("a String");
    }
}

fn page() -> String {
    let mut out = String::new();
    for (title, properties) in [
        ("Topics", TOPIC),
        ("Cluster", CLUSTER),
        ("Groups", GROUP),
        ("Client metrics subscriptions", CLIENT_METRICS),
    ] {
        writeln!(out, "\n## {title}\n").expect("a String");
        rows(&mut out, properties);
    }
    let listed =
        |keys: &[&str]| keys.iter().map(|key| format!("`{key}`")).collect::<Vec<_>>().join(", ");
    out.push_str("\n## Cluster-wide keys\n\nAs in Apache Kafka, these cannot be set per broker: ");
    writeln!(out, "{}.", listed(WHOLE_CLUSTER)).expect("a String");
    out.push_str("\n## Alternative keys\n\n| Kafka key | Use instead |\n|---|---|\n");
    for (alternative, canonical) in OTHER_SPELLINGS {
        writeln!(out, "| `{alternative}` | `{canonical}` |").expect("a String");
    }
    out.push_str("\n## Node settings\n\nSet these in the node configuration file, headrace.yaml: ");
    writeln!(out, "{}.", listed(NODE_FILE_KEYS)).expect("a String");
    out
}

#[test]
fn reference_page_is_up_to_date() {
    let path = Path::new(PAGE);
    let contents = std::fs::read_to_string(path).expect("docs/protocol/configuration-keys.md");
    let (before, rest) = contents.split_once(START).expect("the start marker");
    if std::env::var_os("HEADRACE_WRITE_DOCS").is_some() {
        std::fs::write(path, format!("{before}{START}{}", page())).expect("a writable checkout");
        return;
    }
    assert_eq!(rest, page(), "run with HEADRACE_WRITE_DOCS=1 and commit the page");
}
