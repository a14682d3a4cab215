//! The owner of ACLs, roles and quotas, which are identified by the keys of `Link::copied`.
//!
//! They change hands by *subject*: the topic for ACLs on topics and schemas, and otherwise the
//! principal, role or quota entity. So the source can neither revoke nor deny what it has handed
//! over, but can still set up a new application.

use std::collections::BTreeSet;

use headrace_wire::CollectOrdered;
use serde_json::Value;

use crate::access::{REGISTRY, SUBJECT};
use crate::image::Image;
use crate::links::{Link, LinkMode};
use crate::names::SCHEMAS;

const TOPIC: i64 = 2;
const PREFIXED: i64 = 4;
const TOPIC_PREFIX: &str = "topic:";
/// Its ACLs affect every other principal.
const EVERYONE: &str = "principal:User:*";

/// Returns an entry's subject, and whether that is a prefix of subjects.
fn subject(key: &str) -> (String, bool) {
    let (kind, fields) = key.split_once(':').unwrap_or_default();
    let fields: Value = serde_json::from_str(fields).unwrap_or_default();
    let text = |index: usize| fields[index].as_str().unwrap_or_default();
    match kind {
        "acl" if fields[0] == TOPIC && text(1) == "*" => (TOPIC_PREFIX.to_owned(), true),
        "acl" if fields[0] == TOPIC => (topic_subject(text(1)), fields[2] == PREFIXED),
        "acl" if fields[0] == SUBJECT || fields[0] == REGISTRY => (topic_subject(SCHEMAS), false),
        "acl" => (format!("principal:{}", text(3)), false),
        _ => (format!("{kind}:{}", fields[0]), false),
    }
}

fn topic_subject(topic: &str) -> String {
    format!("{TOPIC_PREFIX}{topic}")
}

/// Returns the subjects that an entry concerns.
fn matching<'a>(subjects: &'a BTreeSet<String>, key: &str) -> impl Iterator<Item = &'a String> {
    let (name, is_prefix) = subject(key);
    let candidates = subjects.range(name.clone()..);
    candidates.take_while(move |other| **other == name || (is_prefix && other.starts_with(&name)))
}

/// Returns the subjects of the topics that have left the source, and whether all topics have.
fn local_topics(image: &Image, name: &str, link: &Link) -> (BTreeSet<String>, bool) {
    let (remote, local): (Vec<_>, Vec<_>) =
        image.mirrors(name).partition(|(_, mirror)| mirror.state.is_owned_by_source());
    let local = local.iter().map(|(topic, _)| &*topic.name);
    let local = local.chain(link.retired.iter().map(String::as_str));
    (local.map(topic_subject).collect(), remote.is_empty())
}

/// Returns the subjects that this cluster owns, including those that are due to be handed over.
///
/// A migration hands over principals at its first switch, after which operators revoke access at
/// the source. A standby must follow every revocation until its last topic is promoted.
pub fn local_subjects(image: &Image, name: &str, link: &Link) -> BTreeSet<String> {
    let (mut subjects, is_complete) = local_topics(image, name, link);
    let has_switched = !subjects.is_subset(&link.local_access);
    if has_switched && (is_complete || link.settings.mode == LinkMode::Migration) {
        let copied = link.copied.iter().map(|key| subject(key).0);
        subjects.extend(copied.filter(|subject| !subject.starts_with(TOPIC_PREFIX)));
        subjects.insert(EVERYONE.to_owned());
    }
    if has_switched && is_complete {
        subjects.insert(topic_subject(SCHEMAS));
    }
    subjects.extend(link.local_access.iter().cloned());
    subjects
}

pub fn is_local(local_subjects: &BTreeSet<String>, key: &str) -> bool {
    matching(local_subjects, key).next().is_some()
}

/// Returns the subjects that return to the source after a switch back.
///
/// A link never changes access at its source. So it keeps a subject until no entry of it is among
/// those `differing`, instead of losing the final state.
pub fn returnable(image: &Image, name: &str, link: &Link, differing: &[String]) -> Vec<String> {
    let (topics, _) = local_topics(image, name, link);
    let kept = differing.iter().flat_map(|k| matching(&link.local_access, k)).collect_set();
    let is_mirrored = |topic| image.topic(topic).is_some_and(|topic| topic.mirror.is_some());
    (link.local_access.difference(&topics))
        .filter(|s| topics.is_empty() || s.strip_prefix(TOPIC_PREFIX).is_some_and(is_mirrored))
        .filter(|subject| !kept.contains(subject))
        .cloned()
        .collect()
}
