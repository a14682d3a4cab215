//! The parser for filter conditions.
//!
//! ```text
//! or_expr  = and_expr { "or" and_expr }
//! and_expr = unary { "and" unary }
//! unary    = "not" unary | "(" or_expr ")" | selector [ test ]
//! test     = ( "=" | "!=" | "<" | "<=" | ">" | ">=" | "contains" | "~" ) literal
//!          | "is" [ "not" ] "null" | "in" literal { "," literal }
//! selector = "key" | "value" | "header" "." name | "partition" | "offset" | "size" | "schema"
//! ```
//!
//! `key` and `value` may be followed by a path of `.field` and `[0]` segments.

use super::{Literal, Number, Part, Sign, Step, Test};

/// A syntax error in a filter.
#[derive(Debug, PartialEq, Eq)]
pub struct Mistake {
    /// Zero-based character index.
    pub at: usize,
    pub why: String,
}

impl std::fmt::Display for Mistake {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "at character {}: {}", self.at + 1, self.why)
    }
}

/// Bounds the parser's recursion.
const MAX_DEPTH: usize = 50;
const SELECTORS: &str = "key, value, header.NAME, partition, offset, size or schema";
const OPERATORS: &str = "=, !=, <, <=, >, >=, contains, ~, in, or is null";
/// Size suffixes and their multipliers.
const UNITS: [(&str, i128); 7] = [
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("b", 1),
];

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Word(String),
    Quoted(String),
    Sign(&'static str),
}

const SYMBOLS: [&str; 12] = ["==", "!=", "<=", ">=", "&&", "||", "=", "<", ">", "~", "(", ")"];

/// Strips the surrounding quotes if the text is a single quoted string.
pub(super) fn unquoted(text: &str) -> &str {
    let inner = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.filter(|inner| !inner.is_empty() && !inner.contains('"')).unwrap_or(text)
}

/// Splits the text into tokens, each with its character position.
fn tokens(text: &str) -> Result<Vec<(usize, Token)>, Mistake> {
    let chars: Vec<char> = text.chars().collect();
    let (mut position, mut tokens) = (0, Vec::new());
    while let Some(&char) = chars.get(position) {
        let start = position;
        let rest = &chars[position..];
        let starts = |sign: &&&str| sign.chars().eq(rest.iter().copied().take(sign.len()));
        if char.is_whitespace() {
            position += 1;
        } else if matches!(char, '"' | '\'') {
            let length = rest.iter().skip(1).position(|&c| c == char);
            let length =
                length.ok_or(Mistake { at: position, why: "unterminated quote".to_owned() })?;
            tokens.push((start, Token::Quoted(rest[1..=length].iter().collect())));
            position += length + 2;
        } else if let Some(&sign) = SYMBOLS.iter().find(starts) {
            tokens.push((start, Token::Sign(sign)));
            position += sign.len();
        } else if char == ',' {
            tokens.push((start, Token::Sign(",")));
            position += 1;
        } else {
            let ends = |c: &char| c.is_whitespace() || "\"'=!<>~(),&|".contains(*c);
            let length = rest.iter().skip(1).position(ends).map_or(rest.len(), |length| length + 1);
            tokens.push((start, Token::Word(rest[..length].iter().collect())));
            position += length;
        }
    }
    Ok(tokens)
}

/// Parses a condition. Returns `None` if `text` does not start like one.
pub(super) fn condition(text: &str) -> Result<Option<Test>, Mistake> {
    // An unbalanced quote is valid in a substring search.
    let Ok(tokens) = tokens(text) else {
        return match starts_with_selector(text) {
            true => tokens(text).map(|_| None),
            false => Ok(None),
        };
    };
    let opening = |token: &&(usize, Token)| match &token.1 {
        Token::Sign(sign) => *sign == "(",
        Token::Word(word) => word.eq_ignore_ascii_case("not"),
        Token::Quoted(_) => false,
    };
    let mut first = tokens.iter().skip_while(opening).map(|(_, token)| token);
    let Some(Token::Word(word)) = first.next() else { return Ok(None) };
    let Some(selector) = part_of(word) else { return Ok(None) };
    let has_path = match selector {
        Part::Key(steps) | Part::Value(steps) => !steps.is_empty(),
        Part::Header(_) => true,
        _ => false,
    };
    let has_operator = match first.next() {
        Some(Token::Sign(_)) => true,
        Some(Token::Word(word)) => {
            ["is", "in", "contains"].iter().any(|keyword| word.eq_ignore_ascii_case(keyword))
        }
        _ => false,
    };
    if !has_path && !has_operator {
        return Ok(None);
    }
    let mut parser = Parser { end: text.chars().count(), tokens, at: 0, depth: 0 };
    let condition = parser.any()?;
    match parser.tokens.get(parser.at) {
        Some((position, _)) => {
            Err(Mistake { at: *position, why: "expected and, or, or end of input".to_owned() })
        }
        None => Ok(Some(condition)),
    }
}

fn starts_with_selector(text: &str) -> bool {
    text.split(|c: char| c.is_whitespace() || "=!<>~".contains(c))
        .next()
        .and_then(part_of)
        .is_some()
}

/// Parses a selector such as `value.items[0].id`.
pub(in crate::behalf) fn part_of(word: &str) -> Option<Part> {
    let position = word.find(['.', '[']).unwrap_or(word.len());
    let (name, rest) = word.split_at(position);
    let rest = rest.strip_prefix('.').unwrap_or(rest);
    let name = name.to_ascii_lowercase();
    match (name.as_str(), rest) {
        ("key", _) => steps(rest).map(Part::Key),
        ("value", _) => steps(rest).map(Part::Value),
        ("header", "") => None,
        ("header", _) => Some(Part::Header(rest.to_owned())),
        ("partition", "") => Some(Part::Partition),
        ("offset", "") => Some(Part::Offset),
        ("size", "") => Some(Part::Size),
        ("schema", "") => Some(Part::Schema),
        _ => None,
    }
}

fn steps(path: &str) -> Option<Vec<Step>> {
    let mut segments = Vec::new();
    for component in path.split('.').filter(|_| !path.is_empty()) {
        let mut parts = component.split('[');
        let name = parts.next().unwrap_or_default();
        if !name.is_empty() {
            segments.push(Step::Field(name.to_owned()));
        }
        for index in parts {
            segments.push(Step::At(index.strip_suffix(']')?.parse().ok()?));
        }
        if component.is_empty() {
            return None;
        }
    }
    Some(segments)
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    at: usize,
    end: usize,
    depth: usize,
}

impl Parser {
    fn error<T>(&self, message: impl Into<String>) -> Result<T, Mistake> {
        let position = self.tokens.get(self.at).map_or(self.end, |(position, _)| *position);
        Err(Mistake { at: position, why: message.into() })
    }

    /// Consumes the next token if it is this keyword or symbol.
    fn consume(&mut self, expected: &str) -> bool {
        let matched = match self.tokens.get(self.at) {
            Some((_, Token::Word(word))) => word.eq_ignore_ascii_case(expected),
            Some((_, Token::Sign(sign))) => *sign == expected,
            _ => false,
        };
        self.at += usize::from(matched);
        matched
    }

    fn any(&mut self) -> Result<Test, Mistake> {
        let mut conditions = vec![self.all()?];
        while self.consume("or") || self.consume("||") {
            conditions.push(self.all()?);
        }
        Ok(Test::Any(conditions))
    }

    fn all(&mut self) -> Result<Test, Mistake> {
        let mut conditions = vec![self.one()?];
        while self.consume("and") || self.consume("&&") {
            conditions.push(self.one()?);
        }
        Ok(Test::All(conditions))
    }

    fn one(&mut self) -> Result<Test, Mistake> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return self.error("too many nested parentheses");
        }
        let condition = if self.consume("not") {
            Test::Not(Box::new(self.one()?))
        } else if self.consume("(") {
            let condition = self.any()?;
            if !self.consume(")") {
                return self.error("expected a closing parenthesis");
            }
            condition
        } else {
            self.test()?
        };
        self.depth -= 1;
        Ok(condition)
    }

    fn test(&mut self) -> Result<Test, Mistake> {
        let selector = match self.tokens.get(self.at) {
            Some((_, Token::Word(word))) => part_of(word),
            _ => None,
        };
        let Some(selector) = selector else { return self.error(format!("expected {SELECTORS}")) };
        self.at += 1;
        for (symbol, sign) in [
            ("=", Sign::Equal),
            ("==", Sign::Equal),
            ("!=", Sign::NotEqual),
            ("<", Sign::Less),
            ("<=", Sign::LessOrEqual),
            (">", Sign::Greater),
            (">=", Sign::GreaterOrEqual),
        ] {
            if self.consume(symbol) {
                let literal = self.literal(&selector)?;
                return Ok(Test::Compare(selector, sign, literal));
            }
        }
        if self.consume("contains") {
            let literal = self.literal(&selector)?;
            return Ok(Test::Contains(selector, literal));
        }
        if self.consume("~") {
            let (position, pattern) = (self.at, self.literal(&selector)?.text);
            let compiled = regex::bytes::RegexBuilder::new(&pattern).size_limit(1 << 20).build();
            return compiled.map(|compiled| Test::Matches(selector, compiled)).or_else(|_| {
                self.at = position;
                self.error("invalid or too large regular expression")
            });
        }
        if self.consume("is") {
            let is_not = self.consume("not");
            if !self.consume("null") {
                return self.error("expected null");
            }
            let condition = Test::IsNull(selector);
            return Ok(if is_not { Test::Not(Box::new(condition)) } else { condition });
        }
        if self.consume("in") {
            let mut literals = vec![self.literal(&selector)?];
            while self.consume(",") {
                literals.push(self.literal(&selector)?);
            }
            return Ok(Test::In(selector, literals));
        }
        let ends = ["and", "or", "&&", "||", ")"];
        let position = self.at;
        let at_end = position == self.tokens.len() || ends.iter().any(|end| self.consume(end));
        self.at = position;
        match at_end {
            true => Ok(Test::Holds(selector)),
            false => self.error(format!("expected {OPERATORS}")),
        }
    }

    fn literal(&mut self, selector: &Part) -> Result<Literal, Mistake> {
        let literal = match self.tokens.get(self.at) {
            Some((_, Token::Quoted(text))) => Literal { text: text.clone(), number: None },
            Some((_, Token::Word(text))) => {
                let number = if *selector == Part::Size { size(text) } else { Number::read(text) };
                Literal { text: text.clone(), number }
            }
            _ => return self.error("expected a value to compare with"),
        };
        let needs_number =
            matches!(selector, Part::Partition | Part::Offset | Part::Size | Part::Schema);
        if needs_number && literal.number.is_none() {
            return self.error("expected a number");
        }
        self.at += 1;
        Ok(literal)
    }
}

/// Parses a size such as `100kB`.
fn size(text: &str) -> Option<Number> {
    let text = text.to_ascii_lowercase();
    let unit = UNITS.iter().find_map(|(unit, bytes)| Some((text.strip_suffix(unit)?, *bytes)));
    let (digits, bytes) = unit.unwrap_or((&text, 1));
    Number::read(digits).map(|number| match number {
        Number::Whole(number) => Number::Whole(number.saturating_mul(bytes)),
        Number::Float(number) => Number::Float(number * bytes as f64),
    })
}
