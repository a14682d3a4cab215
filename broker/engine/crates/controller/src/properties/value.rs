//! Checks one value against its property.

use std::collections::{BTreeMap, BTreeSet};

use headrace_wire::CollectOrdered;

use super::{cluster_property, Property, Support, ValueKind, MATCHES};
use crate::names;

/// Returns the normalized value, or the reason it is invalid.
pub(super) fn check(property: &Property, value: &str) -> Result<String, String> {
    let value = value.trim();
    let normalized = parse(property.kind, value).map_err(|reason| {
        format!("invalid value '{}' for {}: {reason}", shorten(value), property.name)
    })?;
    match property.support {
        Support::OnlyDefault(reason) if normalized != property.default => {
            Err(format!("{}={} is not supported: {reason}", property.name, shorten(&normalized)))
        }
        _ => Ok(normalized),
    }
}

/// Checks a group property against the cluster's bounds, such as
/// `group.streams.min.session.timeout.ms` for `streams.session.timeout.ms`.
pub(super) fn within_limits(
    property: &Property,
    value: &str,
    cluster: &BTreeMap<String, String>,
) -> Result<(), String> {
    let (Some((kind, rest)), Ok(n)) = (property.name.split_once('.'), value.parse::<i64>()) else {
        return Ok(());
    };
    for end in ["min", "max"] {
        let key = format!("group.{kind}.{end}.{rest}");
        let Some(limit) = cluster_property(&key) else { continue };
        let limit = cluster.get(&key).map_or(limit.default, String::as_str);
        let (violated, bound) = match limit.parse::<i64>() {
            Ok(limit) if end == "min" => (n < limit, "least"),
            Ok(limit) => (n > limit, "most"),
            Err(_) => continue,
        };
        if violated {
            return Err(format!(
                "invalid value '{value}' for {}: must be at {bound} {limit} (set by {key})",
                property.name
            ));
        }
    }
    Ok(())
}

/// Returns the normalized value, or a description of the expected format.
fn parse(kind: ValueKind, value: &str) -> Result<String, String> {
    match kind {
        ValueKind::Bool => match value.to_ascii_lowercase().as_str() {
            v @ ("true" | "false") => Ok(v.to_string()),
            _ => Err("must be true or false".into()),
        },
        ValueKind::Int { min, max } | ValueKind::Long { min, max } => match value.parse::<i64>() {
            Ok(n) if n >= min && n <= max => Ok(n.to_string()),
            Ok(_) if max == i64::MAX => Err(format!("must be at least {min}")),
            Ok(_) => Err(format!("must be between {min} and {max}")),
            Err(_) => Err("must be an integer".into()),
        },
        ValueKind::Level { min, max, default } => match value.parse::<i64>() {
            Ok(n) if n == default || (min..=max).contains(&n) => Ok(n.to_string()),
            _ => Err(format!("must be between {min} and {max} or equal to {default}")),
        },
        ValueKind::Double { min, max } => match value.parse::<f64>() {
            Ok(n) if n >= min && n <= max => Ok(value.to_string()),
            _ => Err(format!("must be a number between {min} and {max}")),
        },
        ValueKind::Choice(allowed) => match allowed.iter().find(|a| **a == value) {
            Some(choice) => Ok((*choice).to_string()),
            None => Err(format!("must be one of {}", allowed.join(", "))),
        },
        ValueKind::List => Ok(join(items(value))),
        ValueKind::Principals => parse_principals(value),
        ValueKind::Replicas => {
            let parts = items(value);
            let number = |text: &str| text.parse::<i32>().is_ok_and(|n| n >= 0);
            let is_valid = |item: &&str| {
                item.split_once(':').is_some_and(|(part, node)| number(part) && number(node))
            };
            match parts == ["*"] || parts.iter().all(is_valid) {
                true => Ok(join(parts)),
                false => Err("must be * or a list of partition:node".into()),
            }
        }
        ValueKind::Racks => match value.strip_prefix("racks:").map(items) {
            _ if value == "none" => Ok(value.to_string()),
            Some(racks) if !racks.is_empty() => Ok(format!("racks:{}", join(racks))),
            _ => Err("must be none or racks:<rack>,…".into()),
        },
        ValueKind::TopicName => parse_topic_name(value),
        ValueKind::Reset => match value.strip_prefix("by_duration:") {
            _ if matches!(value, "latest" | "earliest") => Ok(value.to_string()),
            Some(duration) if is_duration(duration) => Ok(value.to_string()),
            _ => Err("must be latest, earliest or by_duration:<ISO 8601 duration>".into()),
        },
        ValueKind::Matches => {
            let parts = items(value);
            let is_valid = |item: &&str| {
                item.split_once('=').is_some_and(|(name, pattern)| {
                    MATCHES.contains(&name.trim()) && !pattern.contains('=')
                })
            };
            match parts.iter().find(|item| !is_valid(item)) {
                Some(item) => Err(format!("illegal client matching pattern {}", shorten(item))),
                None => Ok(join(parts)),
            }
        }
        ValueKind::ListOf(allowed) | ValueKind::AnyOf(allowed) => {
            let parts = items(value);
            let required = matches!(kind, ValueKind::ListOf(_));
            if (parts.is_empty() && required) || parts.iter().any(|item| !allowed.contains(item)) {
                return Err(format!("must be a list of {}", allowed.join(", ")));
            }
            Ok(join(parts))
        }
    }
}

fn parse_topic_name(value: &str) -> Result<String, String> {
    match names::check(value) {
        Err(error) if !value.is_empty() => Err(error.message),
        _ if value.starts_with("__") => Err("must not start with __".into()),
        _ => Ok(value.to_string()),
    }
}

fn parse_principals(value: &str) -> Result<String, String> {
    let parts: BTreeSet<&str> = principals(value).collect_set();
    let is_valid = |principal: &&str| {
        principal.split_once(':').is_some_and(|(kind, name)| !kind.is_empty() && !name.is_empty())
    };
    match parts.iter().find(|principal| !is_valid(principal)) {
        Some(invalid) => Err(format!(
            "'{}' must have the form <type>:<name>, such as User:alice; separate principals with \
             semicolons",
            shorten(invalid)
        )),
        None => Ok(parts.into_iter().collect::<Vec<_>>().join(";")),
    }
}

/// Returns whether `text` is a non-negative ISO 8601 duration, such as `P1DT2H3M4.5S`.
fn is_duration(text: &str) -> bool {
    let Some(text) = text.strip_prefix('P') else { return false };
    let (days, time) = match text.split_once('T') {
        Some((days, time)) if !time.is_empty() => (days, time),
        Some(_) => return false,
        None => (text, ""),
    };
    let parts = |mut rest: &str, units: &str| {
        let mut units = units.chars();
        while !rest.is_empty() {
            let Some(end) = rest.find(|c: char| c.is_ascii_alphabetic()) else { return false };
            let (number, unit) = (&rest[..end], rest[end..].chars().next());
            let is_decimal = |n: &str| n.bytes().all(|b| b.is_ascii_digit() || b == b'.');
            let is_valid = is_decimal(number) && number.parse::<f64>().is_ok();
            if !is_valid || !units.any(|allowed| Some(allowed) == unit) {
                return false;
            }
            rest = &rest[end + 1..];
        }
        true
    };
    !(days.is_empty() && time.is_empty()) && parts(days, "D") && parts(time, "HMS")
}

/// Splits a list into trimmed, non-empty, unique items.
pub(super) fn items(value: &str) -> Vec<&str> {
    let mut out: Vec<&str> = Vec::new();
    for item in value.split(',').map(str::trim).filter(|i| !i.is_empty()) {
        if !out.contains(&item) {
            out.push(item);
        }
    }
    out
}

/// Returns the items of a list of principals.
pub(super) fn principals(value: &str) -> impl Iterator<Item = &str> {
    value.split(';').map(str::trim).filter(|principal| !principal.is_empty())
}

pub(super) fn join(items: Vec<&str>) -> String {
    items.join(",")
}

/// Truncates client input for use in an error message.
pub(super) fn shorten(text: &str) -> String {
    const LIMIT_CHARS: usize = 80;
    if text.chars().count() <= LIMIT_CHARS {
        return text.to_string();
    }
    text.chars().take(LIMIT_CHARS).chain("…".chars()).collect()
}

/// Returns the candidate that `key` is most likely a misspelling of.
pub(super) fn nearest<'a>(key: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    const LONGEST_KEY_BYTES: usize = 64;
    if key.len() > LONGEST_KEY_BYTES {
        return None;
    }
    let limit = key.len() / 3;
    candidates.map(|k| (distance(key, k), k)).min().filter(|(d, _)| *d <= limit).map(|(_, k)| k)
}

/// Returns the Levenshtein distance.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, ca) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, cb) in b.iter().enumerate() {
            let substitution = diagonal + usize::from(ca != *cb);
            diagonal = row[j + 1];
            row[j + 1] = substitution.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}
