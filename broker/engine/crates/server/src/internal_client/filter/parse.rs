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

use super::{Comparison, Condition, Literal, Number, PathSegment, Selector};

/// A syntax error in a filter.
#[derive(Debug, PartialEq, Eq)]
pub struct ParseError {
    /// Zero-based character index.
    pub position: usize,
    pub message: String,
}

impl std::fmt::Display for ParseError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "at character {}: {}", self.position + 1, self.message)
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
    Symbol(&'static str),
}

const SYMBOLS: [&str; 12] = ["==", "!=", "<=", ">=", "&&", "||", "=", "<", ">", "~", "(", ")"];

/// Strips the surrounding quotes if the text is a single quoted string.
pub(super) fn unquoted(text: &str) -> &str {
    let inner = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.filter(|inner| !inner.is_empty() && !inner.contains('"')).unwrap_or(text)
}

/// Splits the text into tokens, each with its character position.
fn tokens(text: &str) -> Result<Vec<(usize, Token)>, ParseError> {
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
                length.ok_or(ParseError { position, message: "unterminated quote".to_owned() })?;
            tokens.push((start, Token::Quoted(rest[1..=length].iter().collect())));
            position += length + 2;
        } else if let Some(&sign) = SYMBOLS.iter().find(starts) {
            tokens.push((start, Token::Symbol(sign)));
            position += sign.len();
        } else if char == ',' {
            tokens.push((start, Token::Symbol(",")));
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
pub(super) fn condition(text: &str) -> Result<Option<Condition>, ParseError> {
    // An unbalanced quote is valid in a substring search.
    let Ok(tokens) = tokens(text) else {
        return match starts_with_selector(text) {
            true => tokens(text).map(|_| None),
            false => Ok(None),
        };
    };
    let opening = |token: &&(usize, Token)| match &token.1 {
        Token::Symbol(sign) => *sign == "(",
        Token::Word(word) => word.eq_ignore_ascii_case("not"),
        Token::Quoted(_) => false,
    };
    let mut first = tokens.iter().skip_while(opening).map(|(_, token)| token);
    let Some(Token::Word(word)) = first.next() else { return Ok(None) };
    let Some(selector) = parse_selector(word) else { return Ok(None) };
    let has_path = match selector {
        Selector::Key(steps) | Selector::Value(steps) => !steps.is_empty(),
        Selector::Header(_) => true,
        _ => false,
    };
    let has_operator = match first.next() {
        Some(Token::Symbol(_)) => true,
        Some(Token::Word(word)) => {
            ["is", "in", "contains"].iter().any(|keyword| word.eq_ignore_ascii_case(keyword))
        }
        _ => false,
    };
    if !has_path && !has_operator {
        return Ok(None);
    }
    let mut parser = Parser { end: text.chars().count(), tokens, cursor: 0, depth: 0 };
    let condition = parser.or_expr()?;
    match parser.tokens.get(parser.cursor) {
        Some((position, _)) => Err(ParseError {
            position: *position,
            message: "expected and, or, or end of input".to_owned(),
        }),
        None => Ok(Some(condition)),
    }
}

fn starts_with_selector(text: &str) -> bool {
    text.split(|c: char| c.is_whitespace() || "=!<>~".contains(c))
        .next()
        .and_then(parse_selector)
        .is_some()
}

/// Parses a selector such as `value.items[0].id`.
pub(in crate::internal_client) fn parse_selector(word: &str) -> Option<Selector> {
    let position = word.find(['.', '[']).unwrap_or(word.len());
    let (name, rest) = word.split_at(position);
    let rest = rest.strip_prefix('.').unwrap_or(rest);
    let name = name.to_ascii_lowercase();
    match (name.as_str(), rest) {
        ("key", _) => steps(rest).map(Selector::Key),
        ("value", _) => steps(rest).map(Selector::Value),
        ("header", "") => None,
        ("header", _) => Some(Selector::Header(rest.to_owned())),
        ("partition", "") => Some(Selector::Partition),
        ("offset", "") => Some(Selector::Offset),
        ("size", "") => Some(Selector::Size),
        ("schema", "") => Some(Selector::Schema),
        _ => None,
    }
}

fn steps(path: &str) -> Option<Vec<PathSegment>> {
    let mut segments = Vec::new();
    for component in path.split('.').filter(|_| !path.is_empty()) {
        let mut parts = component.split('[');
        let name = parts.next().unwrap_or_default();
        if !name.is_empty() {
            segments.push(PathSegment::Field(name.to_owned()));
        }
        for index in parts {
            segments.push(PathSegment::Index(index.strip_suffix(']')?.parse().ok()?));
        }
        if component.is_empty() {
            return None;
        }
    }
    Some(segments)
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    cursor: usize,
    end: usize,
    depth: usize,
}

impl Parser {
    fn error<T>(&self, message: impl Into<String>) -> Result<T, ParseError> {
        let position = self.tokens.get(self.cursor).map_or(self.end, |(position, _)| *position);
        Err(ParseError { position, message: message.into() })
    }

    /// Consumes the next token if it is this keyword or symbol.
    fn consume(&mut self, expected: &str) -> bool {
        let matched = match self.tokens.get(self.cursor) {
            Some((_, Token::Word(word))) => word.eq_ignore_ascii_case(expected),
            Some((_, Token::Symbol(sign))) => *sign == expected,
            _ => false,
        };
        self.cursor += usize::from(matched);
        matched
    }

    fn or_expr(&mut self) -> Result<Condition, ParseError> {
        let mut conditions = vec![self.and_expr()?];
        while self.consume("or") || self.consume("||") {
            conditions.push(self.and_expr()?);
        }
        Ok(Condition::Any(conditions))
    }

    fn and_expr(&mut self) -> Result<Condition, ParseError> {
        let mut conditions = vec![self.unary()?];
        while self.consume("and") || self.consume("&&") {
            conditions.push(self.unary()?);
        }
        Ok(Condition::All(conditions))
    }

    fn unary(&mut self) -> Result<Condition, ParseError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return self.error("too many nested parentheses");
        }
        let condition = if self.consume("not") {
            Condition::Not(Box::new(self.unary()?))
        } else if self.consume("(") {
            let condition = self.or_expr()?;
            if !self.consume(")") {
                return self.error("expected a closing parenthesis");
            }
            condition
        } else {
            self.predicate()?
        };
        self.depth -= 1;
        Ok(condition)
    }

    fn predicate(&mut self) -> Result<Condition, ParseError> {
        let selector = match self.tokens.get(self.cursor) {
            Some((_, Token::Word(word))) => parse_selector(word),
            _ => None,
        };
        let Some(selector) = selector else { return self.error(format!("expected {SELECTORS}")) };
        self.cursor += 1;
        for (symbol, sign) in [
            ("=", Comparison::Equal),
            ("==", Comparison::Equal),
            ("<", Comparison::Less),
            ("<=", Comparison::LessOrEqual),
            (">", Comparison::Greater),
            (">=", Comparison::GreaterOrEqual),
        ] {
            if self.consume(symbol) {
                let literal = self.literal(&selector)?;
                return Ok(Condition::Compare(selector, sign, literal));
            }
        }
        if self.consume("!=") {
            let literal = self.literal(&selector)?;
            let equal = Condition::Compare(selector, Comparison::Equal, literal);
            return Ok(Condition::Not(Box::new(equal)));
        }
        if self.consume("contains") {
            let literal = self.literal(&selector)?;
            return Ok(Condition::Contains(selector, literal));
        }
        if self.consume("~") {
            let (position, pattern) = (self.cursor, self.literal(&selector)?.text);
            let compiled = regex::bytes::RegexBuilder::new(&pattern).size_limit(1 << 20).build();
            return compiled.map(|compiled| Condition::Matches(selector, compiled)).or_else(|_| {
                self.cursor = position;
                self.error("invalid or too large regular expression")
            });
        }
        if self.consume("is") {
            let is_not = self.consume("not");
            if !self.consume("null") {
                return self.error("expected null");
            }
            let condition = Condition::IsNull(selector);
            return Ok(if is_not { Condition::Not(Box::new(condition)) } else { condition });
        }
        if self.consume("in") {
            let mut literals = vec![self.literal(&selector)?];
            while self.consume(",") {
                literals.push(self.literal(&selector)?);
            }
            return Ok(Condition::In(selector, literals));
        }
        let ends = ["and", "or", "&&", "||", ")"];
        let position = self.cursor;
        let at_end = position == self.tokens.len() || ends.iter().any(|end| self.consume(end));
        self.cursor = position;
        match at_end {
            true => Ok(Condition::Truthy(selector)),
            false => self.error(format!("expected {OPERATORS}")),
        }
    }

    fn literal(&mut self, selector: &Selector) -> Result<Literal, ParseError> {
        let literal = match self.tokens.get(self.cursor) {
            Some((_, Token::Quoted(text))) => Literal { text: text.clone(), number: None },
            Some((_, Token::Word(text))) => {
                let number =
                    if *selector == Selector::Size { size(text) } else { Number::parse(text) };
                Literal { text: text.clone(), number }
            }
            _ => return self.error("expected a value to compare with"),
        };
        let needs_number = matches!(
            selector,
            Selector::Partition | Selector::Offset | Selector::Size | Selector::Schema
        );
        if needs_number && literal.number.is_none() {
            return self.error("expected a number");
        }
        self.cursor += 1;
        Ok(literal)
    }
}

/// Parses a size such as `100kB`.
fn size(text: &str) -> Option<Number> {
    let text = text.to_ascii_lowercase();
    let unit = UNITS.iter().find_map(|(unit, bytes)| Some((text.strip_suffix(unit)?, *bytes)));
    let (digits, bytes) = unit.unwrap_or((&text, 1));
    Number::parse(digits).map(|number| match number {
        Number::Integer(number) => Number::Integer(number.saturating_mul(bytes)),
        Number::Float(number) => Number::Float(number * bytes as f64),
    })
}
