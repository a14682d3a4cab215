//! Record search filters: a substring or a condition.
//!
//! A condition compares record fields, as in `value.total > 100 and not value.test`. It executes no
//! user code and runs in time linear in the record size. See [`parse`] for the grammar.

mod parse;
mod record;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use memchr::memmem::Finder;
use regex::bytes::Regex;
use serde_json::Value;

pub(super) use parse::part_of;
pub use parse::Mistake;
use record::Data;
pub(super) use record::{json_in, Looked};

/// Maximum filter length in bytes.
const MAX_LENGTH: usize = 1_000;

/// A parsed search filter.
#[derive(Debug)]
pub struct Filter(Kind);

#[derive(Debug)]
enum Kind {
    All,
    Text(Box<Finder<'static>>),
    Condition(Test),
}

#[derive(Debug)]
enum Test {
    Any(Vec<Test>),
    All(Vec<Test>),
    Not(Box<Test>),
    /// The field is present and neither false nor null.
    Holds(Part),
    IsNull(Part),
    Compare(Part, Sign, Literal),
    Contains(Part, Literal),
    Matches(Part, Regex),
    In(Part, Vec<Literal>),
}

/// Selects a field of a record.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Part {
    Key(Vec<Step>),
    Value(Vec<Step>),
    Header(String),
    Partition,
    Offset,
    Size,
    Schema,
}

/// One step of a JSON path.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Field(String),
    At(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sign {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The right-hand side of a comparison.
#[derive(Clone, Debug, PartialEq)]
struct Literal {
    text: String,
    /// `None` if the literal is quoted or not numeric.
    number: Option<Number>,
}

/// Integers are compared exactly.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Number {
    Whole(i128),
    Float(f64),
}

/// The engine cannot decode the data, usually because that requires a schema.
#[derive(Debug, PartialEq)]
pub(super) struct Unreadable;

impl Filter {
    /// Parses the input as a condition if it starts like one, otherwise as a substring.
    ///
    /// # Errors
    /// Fails if the input is too long or is a malformed condition.
    pub fn parse(input: &str) -> Result<Filter, Mistake> {
        if input.len() > MAX_LENGTH {
            return Err(Mistake {
                at: MAX_LENGTH,
                why: format!("the filter is longer than {MAX_LENGTH} characters"),
            });
        }
        Ok(Filter(match input.trim() {
            "" => Kind::All,
            text => match parse::condition(text)? {
                Some(condition) => Kind::Condition(condition),
                None => Kind::Text(Box::new(Finder::new(parse::unquoted(text)).into_owned())),
            },
        }))
    }

    pub(super) fn takes_all(&self) -> bool {
        matches!(self.0, Kind::All)
    }

    /// Returns whether the record matches.
    ///
    /// # Errors
    /// Fails if the result depends on data that the engine cannot decode.
    pub(super) fn fits(&self, record: &Looked<'_>) -> Result<bool, Unreadable> {
        match &self.0 {
            Kind::All => Ok(true),
            Kind::Text(finder) => Ok(record.has(|data| finder.find(data).is_some())),
            Kind::Condition(condition) => condition.evaluate(record),
        }
    }
}

impl Test {
    fn evaluate(&self, record: &Looked<'_>) -> Result<bool, Unreadable> {
        Ok(match self {
            Test::Any(conditions) => {
                for condition in conditions {
                    if condition.evaluate(record)? {
                        return Ok(true);
                    }
                }
                false
            }
            Test::All(conditions) => {
                for condition in conditions {
                    if !condition.evaluate(record)? {
                        return Ok(false);
                    }
                }
                true
            }
            Test::Not(condition) => !condition.evaluate(record)?,
            Test::Holds(selector) => !matches!(
                record.part(selector)?,
                Data::Absent | Data::Json(Value::Null | Value::Bool(false))
            ),
            Test::IsNull(selector) => {
                matches!(record.part(selector)?, Data::Absent | Data::Json(Value::Null))
            }
            Test::Compare(selector, comparison, literal) => {
                comparison.evaluate(order(&record.part(selector)?, literal))
            }
            Test::Contains(selector, literal) => match record.part(selector)? {
                Data::Json(Value::Array(elements)) => {
                    let is_equal =
                        |element| order(&Data::Json(element), literal) == Some(Ordering::Equal);
                    elements.iter().any(is_equal)
                }
                field => field.text(|text| {
                    literal.text.is_empty()
                        || memchr::memmem::find(text, literal.text.as_bytes()).is_some()
                }),
            },
            Test::Matches(selector, pattern) => {
                record.part(selector)?.text(|text| pattern.is_match(text))
            }
            Test::In(selector, literals) => {
                let field = record.part(selector)?;
                literals.iter().any(|element| order(&field, element) == Some(Ordering::Equal))
            }
        })
    }
}

impl Sign {
    /// Incomparable values satisfy only `!=`.
    fn evaluate(self, order: Option<Ordering>) -> bool {
        match self {
            Sign::Equal => order == Some(Ordering::Equal),
            Sign::NotEqual => order != Some(Ordering::Equal),
            Sign::Less => order == Some(Ordering::Less),
            Sign::LessOrEqual => matches!(order, Some(Ordering::Less | Ordering::Equal)),
            Sign::Greater => order == Some(Ordering::Greater),
            Sign::GreaterOrEqual => matches!(order, Some(Ordering::Greater | Ordering::Equal)),
        }
    }
}

impl Number {
    fn read(text: &str) -> Option<Number> {
        // Treat `nan` and `inf` as text.
        text.bytes().find(u8::is_ascii_digit)?;
        let integer = text.parse().map(Number::Whole);
        integer.or_else(|_| text.parse().map(Number::Float)).ok()
    }

    fn order(self, right: Number) -> Option<Ordering> {
        match (self, right) {
            (Number::Whole(left), Number::Whole(right)) => Some(left.cmp(&right)),
            (left, right) => left.float().partial_cmp(&right.float()),
        }
    }

    fn float(self) -> f64 {
        match self {
            Number::Whole(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }
}

/// Compares numerically if both sides are numbers, otherwise as strings.
fn order(field: &Data<'_>, literal: &Literal) -> Option<Ordering> {
    let as_text = |text: &[u8]| {
        let number = std::str::from_utf8(text).ok().and_then(Number::read);
        match (number, literal.number) {
            (Some(left), Some(right)) => left.order(right),
            _ => Some(text.cmp(literal.text.as_bytes())),
        }
    };
    match field {
        Data::Absent => None,
        Data::Number(number) => number.order(literal.number?),
        Data::Bytes(text) => as_text(text),
        Data::Json(Value::String(text)) => as_text(text.as_bytes()),
        Data::Json(value @ Value::Number(_)) => as_text(value.to_string().as_bytes()),
        Data::Json(Value::Bool(value)) => {
            (literal.text.eq_ignore_ascii_case(&value.to_string())).then_some(Ordering::Equal)
        }
        Data::Json(Value::Null) => {
            (literal.text.eq_ignore_ascii_case("null")).then_some(Ordering::Equal)
        }
        Data::Json(_) => None,
    }
}
