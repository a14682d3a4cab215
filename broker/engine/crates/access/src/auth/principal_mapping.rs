//! Maps certificate subjects to user names (Kafka's `ssl.principal.mapping.rules`).

use regex::Regex;

/// An ordered list of mapping rules. The first match wins.
#[derive(Debug, Default)]
pub struct PrincipalMapper(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// Uses the subject unchanged.
    Default,
    Replace {
        pattern: Regex,
        name: String,
        case: Option<Case>,
    },
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Lower,
    Upper,
}

impl PrincipalMapper {
    /// Parses rules such as `RULE:^CN=(.*?),.*$/$1/L` and `DEFAULT`.
    ///
    /// # Errors
    /// Returns the first invalid rule and the reason.
    pub fn parse(rules: &[String]) -> Result<PrincipalMapper, String> {
        let read =
            |rule: &String| Rule::parse(rule.trim()).map_err(|reason| format!("{rule}: {reason}"));
        rules.iter().map(read).collect::<Result<_, _>>().map(PrincipalMapper)
    }

    /// Returns the user name for a subject, or `None` if no rule matches.
    pub fn user_name(&self, subject: &str) -> Option<String> {
        if self.0.is_empty() {
            return Some(subject.to_owned());
        }
        self.0.iter().find_map(|rule| rule.apply(subject))
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, String> {
        if text.eq_ignore_ascii_case("DEFAULT") {
            return Ok(Rule::Default);
        }
        let rule =
            text.strip_prefix("RULE:").ok_or("a rule must be DEFAULT or start with RULE:")?;
        let [pattern, name, case] = split_at_slashes(rule)[..] else {
            return Err("expected a rule of the form RULE:PATTERN/NAME/L".to_owned());
        };
        let case = match case.trim() {
            "" => None,
            "L" => Some(Case::Lower),
            "U" => Some(Case::Upper),
            _ => return Err("only L or U may follow the last slash".to_owned()),
        };
        // The pattern must match the entire subject.
        let pattern = Regex::new(&format!("^(?:{pattern})$")).map_err(|error| error.to_string())?;
        // Java reads `$1x` as group 1 followed by `x`; the regex crate would read it as a group
        // named `1x`.
        let group = Regex::new(r"\$(\d)").map_err(|error| error.to_string())?;
        let name = group.replace_all(name, "$${$1}").into_owned();
        Ok(Rule::Replace { pattern, name, case })
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Rule::Replace { pattern, name, case } = self else { return Some(subject.to_owned()) };
        let captures = pattern.captures(subject)?;
        let mut user = String::new();
        captures.expand(name, &mut user);
        Some(match case {
            Some(Case::Lower) => user.to_lowercase(),
            Some(Case::Upper) => user.to_uppercase(),
            None => user,
        })
    }
}

/// Splits at unescaped slashes.
fn split_at_slashes(text: &str) -> Vec<&str> {
    let (mut fields, mut start, mut escaped) = (Vec::new(), 0, false);
    for (index, ch) in text.char_indices() {
        if ch == '/' && !escaped {
            fields.push(&text[start..index]);
            start = index + 1;
        }
        escaped = ch == '\\' && !escaped;
    }
    fields.push(&text[start..]);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapper(rules: &[&str]) -> Result<PrincipalMapper, String> {
        PrincipalMapper::parse(&rules.iter().map(|&rule| rule.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn first_rule_matching_entire_subject_wins() {
        let rules = [
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:CN=(.*?), ?OU=(.*?),O=.*/$1@$2/L",
            r"RULE:CN=a\/b/slash/U",
        ];
        let mapper = mapper(&rules).expect("valid rules");
        for (subject, user) in [
            ("CN=Kafka,OU=ServiceUsers,O=Acme", Some("Kafka")),
            ("CN=Ann,OU=Sales,O=Acme", Some("ann@sales")),
            ("CN=a/b", Some("SLASH")),
            ("XCN=Ann,OU=Sales,O=Acme", None),
        ] {
            assert_eq!(mapper.user_name(subject).as_deref(), user, "{subject}");
        }
    }

    #[test]
    fn default_user_name_is_the_subject() {
        for mapper in [mapper(&[]), mapper(&["RULE:CN=x/y/", "default"])] {
            assert_eq!(mapper.expect("valid").user_name("CN=ann").as_deref(), Some("CN=ann"));
        }
    }

    #[test]
    fn invalid_rule_is_rejected_with_reason() {
        for (rule, reason) in [
            ("CN=(.*)/$1/", "RULE:"),
            ("RULE:CN=(.*)/$1", "of the form"),
            ("RULE:CN=(.*)/$1/X", "L or U"),
            ("RULE:CN=(/$1/", "regex"),
        ] {
            assert!(mapper(&[rule]).expect_err(rule).contains(reason), "{rule}");
        }
    }
}
