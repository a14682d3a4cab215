//! Pattern subscriptions. Matching takes linear time and compilation cost is bounded, so a
//! subscription cannot stall the coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_wire::ErrorCode;
use regex::{Regex, RegexBuilder};

use super::{ConsumerGroup, ConsumerState};
use crate::rejection::Rejection;
use crate::topics::Topics;

const MAX_PATTERN_BYTES: usize = 4 << 10;
const MAX_COMPILED_BYTES: usize = 1 << 20;

/// The topics that an expression matched.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ResolvedRegex {
    pub(crate) topics: BTreeSet<String>,
    /// When the expression was resolved (Unix time).
    pub(crate) resolved_at_ms: i64,
}

/// Compiles an expression that must match the whole topic name, as in Apache Kafka.
pub(crate) fn compile(pattern: &str) -> Result<Regex, Rejection> {
    let reject = |message: String| {
        let message = format!(
            "SubscribedTopicRegex `{pattern}` is not a valid regular expression: {message}."
        );
        Rejection(ErrorCode::InvalidRegularExpression, message)
    };
    if pattern.len() > MAX_PATTERN_BYTES {
        let message = format!("SubscribedTopicRegex is longer than {MAX_PATTERN_BYTES} bytes.");
        return Err(Rejection(ErrorCode::InvalidRegularExpression, message));
    }
    let expression = &from_re2(pattern);
    let build = |text: &str| {
        let mut builder = RegexBuilder::new(text);
        builder.size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_COMPILED_BYTES).build()
    };
    // Compile unwrapped first, so that the anchoring group cannot mask unbalanced parentheses.
    let to_rejection = |error: regex::Error| {
        reject(match error {
            regex::Error::CompiledTooBig(_) => "it is too large".to_owned(),
            other => other.to_string().lines().last().unwrap_or_default().to_owned(),
        })
    };
    build(expression).map_err(to_rejection)?;
    build(&format!("^(?:{expression})$")).map_err(to_rejection)
}

/// Translates RE2/J syntax (used by Apache Kafka) for the `regex` crate. In RE2/J, text between
/// `\Q` and `\E` is literal, as is a brace that does not start a repetition.
fn from_re2(pattern: &str) -> String {
    let (mut out, mut rest, mut in_class) = (String::new(), pattern, false);
    while let Some(next) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix("\\Q") {
            let (text, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out += &regex::escape(text);
            rest = after;
            continue;
        }
        let token_len = match next {
            '\\' => escaped_len(rest),
            _ => next.len_utf8(),
        };
        if next == '{' && !in_class && !starts_repetition(&rest[1..]) {
            out.push('\\');
        }
        in_class = next == '[' || (in_class && next != ']');
        out += &rest[..token_len];
        rest = &rest[token_len..];
    }
    out
}

/// Returns the length of an escape sequence, including any argument in braces.
fn escaped_len(rest: &str) -> usize {
    let has_braces = [r"\p{", r"\P{", r"\x{"].iter().any(|start| rest.starts_with(start));
    match rest.find('}').filter(|_| has_braces) {
        Some(end) => end + 1,
        None => rest.chars().take(2).map(char::len_utf8).sum(),
    }
}

/// Returns whether the text after a brace has the form `2}`, `2,}` or `2,3}`.
fn starts_repetition(rest: &str) -> bool {
    let Some((count, _)) = rest.split_once('}') else { return false };
    let (min, max) = count.split_once(',').unwrap_or((count, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    !min.is_empty() && digits(min) && digits(max)
}

fn matching(regex: &Regex, topics: &dyn Topics) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    topics.for_each_name(&mut |name| {
        if regex.is_match(name) {
            names.insert(name.to_owned());
        }
    });
    names
}

impl ConsumerState {
    pub(super) fn drop_unused_regexes(&mut self) {
        let members = &self.members;
        let used = |regex: &str| members.values().any(|m| m.profile.regex == regex);
        self.protocol.regexes.retain(|regex, _| used(regex));
    }
}

impl ConsumerGroup {
    /// Resolves new expressions, or all of them if topics have changed. An expression that no
    /// longer compiles keeps its previous topics.
    pub(super) fn resolve_regexes(&mut self, topics: &dyn Topics, now_ms: i64) {
        let mut updates = Vec::new();
        let mut subscribers: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
        for (id, member) in &self.state.members {
            let pattern = &member.profile.regex;
            if !pattern.is_empty()
                && (self.local.stale || !self.state.protocol.regexes.contains_key(pattern))
            {
                subscribers.entry(pattern).or_default().push(id);
            }
        }
        for (pattern, members) in subscribers {
            let previous = self.state.protocol.regexes.get(pattern);
            let Ok(regex) = compile(pattern) else { continue };
            let mut names = matching(&regex, topics);
            names.retain(|name| {
                let stored = previous.is_some_and(|previous| previous.topics.contains(name));
                members.iter().any(|id| self.local.filters.allows(id, name).unwrap_or(stored))
            });
            if previous.is_none_or(|previous| previous.topics != names) {
                let resolved = ResolvedRegex { topics: names, resolved_at_ms: now_ms };
                updates.push((pattern.clone(), Arc::new(resolved)));
            }
        }
        if !updates.is_empty() {
            self.edit().protocol.regexes.extend(updates);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_follow_re2j_syntax() {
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
            let Ok(regex) = compile(pattern) else { panic!("{pattern} failed to compile") };
            assert_eq!(regex.is_match(name), matches, "{pattern} and {name}");
        }
        assert!(compile("a)(b").is_err());
    }
}
