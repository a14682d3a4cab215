//! Regular expressions over topic names. Matching takes linear time, and what an expression may
//! cost to compile is bounded, so that a subscription cannot hold up a coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_wire::ErrorCode;
use regex::{Regex, RegexBuilder};

use super::{Hosted, Refusal, State};
use crate::topics::Topics;

/// Longest expression, bytes.
const MAX_PATTERN_BYTES: usize = 4 << 10;
/// Memory that a compiled expression may take, bytes.
const MAX_COMPILED_BYTES: usize = 1 << 20;

/// The topics that an expression matched.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Resolved {
    pub(crate) topics: BTreeSet<String>,
    /// When, Unix ms.
    pub(crate) at_ms: i64,
}

/// Compiles an expression that has to match a whole name, as in Apache Kafka.
pub(crate) fn compile(pattern: &str) -> Result<Regex, Refusal> {
    let refuse = |why: String| {
        let why =
            format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {why}.");
        Refusal::new(ErrorCode::InvalidRegularExpression, why)
    };
    if pattern.len() > MAX_PATTERN_BYTES {
        let why = format!("SubscribedTopicRegex is longer than {MAX_PATTERN_BYTES} bytes.");
        return Err(Refusal::new(ErrorCode::InvalidRegularExpression, why));
    }
    let expression = &from_re2(pattern);
    let build = |text: &str| {
        let mut builder = RegexBuilder::new(text);
        builder.size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_COMPILED_BYTES).build()
    };
    // By itself first: a stray parenthesis must not be mended by what is put around it.
    let reason = |error: regex::Error| {
        refuse(match error {
            regex::Error::CompiledTooBig(_) => "it is too large".to_owned(),
            other => other.to_string().lines().last().unwrap_or_default().to_owned(),
        })
    };
    build(expression).map_err(reason)?;
    build(&format!("^(?:{expression})$")).map_err(reason)
}

/// What RE2/J, which Apache Kafka uses, reads in another way than our library: text between `\Q`
/// and `\E` stands for itself, and so does a brace that begins no count.
fn from_re2(pattern: &str) -> String {
    let (mut out, mut rest, mut in_class) = (String::new(), pattern, false);
    while let Some(next) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix("\\Q") {
            let (text, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out += &regex::escape(text);
            rest = after;
            continue;
        }
        let taken = match next {
            '\\' => escaped_len(rest),
            _ => next.len_utf8(),
        };
        if next == '{' && !in_class && !begins_count(&rest[1..]) {
            out.push('\\');
        }
        in_class = next == '[' || (in_class && next != ']');
        out += &rest[..taken];
        rest = &rest[taken..];
    }
    out
}

/// A backslash with what it escapes: a character, or a class or number in braces.
fn escaped_len(rest: &str) -> usize {
    let named = [r"\p{", r"\P{", r"\x{"].iter().any(|start| rest.starts_with(start));
    match rest.find('}').filter(|_| named) {
        Some(end) => end + 1,
        None => rest.chars().take(2).map(char::len_utf8).sum(),
    }
}

/// Whether what follows a brace is `2}`, `2,}` or `2,3}`.
fn begins_count(rest: &str) -> bool {
    let Some((count, _)) = rest.split_once('}') else { return false };
    let (least, most) = count.split_once(',').unwrap_or((count, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    !least.is_empty() && digits(least) && digits(most)
}

fn matching(regex: &Regex, topics: &dyn Topics) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    topics.each_name(&mut |name| {
        if regex.is_match(name) {
            found.insert(name.to_owned());
        }
    });
    found
}

impl State {
    pub(super) fn drop_unused_regexes(&mut self) {
        let members = &self.members;
        let used = |regex: &str| members.values().any(|m| m.subscription.regex == regex);
        self.regexes.retain(|regex, _| used(regex));
    }
}

impl Hosted {
    /// Finds the topics of every expression in use that has none yet; of all when the cluster's
    /// topics have changed. An expression that no longer compiles keeps what it had.
    pub(super) fn resolve_regexes(&mut self, topics: &dyn Topics, now_ms: i64) {
        let mut found = Vec::new();
        let mut subscribers: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
        for (id, member) in &self.state.members {
            let pattern = &member.subscription.regex;
            if !pattern.is_empty() && (self.stale || !self.state.regexes.contains_key(pattern)) {
                subscribers.entry(pattern).or_default().push(id);
            }
        }
        for (pattern, members) in subscribers {
            let known = self.state.regexes.get(pattern);
            let Ok(regex) = compile(pattern) else { continue };
            let mut names = matching(&regex, topics);
            names.retain(|name| {
                let stored = known.is_some_and(|known| known.topics.contains(name));
                members.iter().any(|id| self.filters.allows(id, name).unwrap_or(stored))
            });
            if known.is_none_or(|known| known.topics != names) {
                let resolved = Resolved { topics: names, at_ms: now_ms };
                found.push((pattern.clone(), Arc::new(resolved)));
            }
        }
        if !found.is_empty() {
            self.edit().regexes.extend(found);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_mean_what_they_mean_to_apache_kafka() {
        for (pattern, name, matches) in [
            (r"\Qa.b\E.*", "a.b-c", true),
            (r"\Qa.b\E.*", "axb-c", false),
            (r"\Qa.b", "a.b", true),
            ("a{", "a{", true),
            ("a{2}", "aa", true),
            ("a{2,}b", "aaab", true),
            ("a{,2}", "a{,2}", true),
            (r"a\{b", "a{b", true),
            ("[{]x", "{x", true),
            (r"\p{Lu}+", "ABC", true),
        ] {
            let Ok(regex) = compile(pattern) else { panic!("{pattern} is refused") };
            assert_eq!(regex.is_match(name), matches, "{pattern} and {name}");
        }
        assert!(compile("a)(b").is_err());
    }
}
