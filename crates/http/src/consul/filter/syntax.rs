//! Reads the text of a filter.

use regex_lite::RegexBuilder;
use serde_json::Value;

use super::fields::{Absence, Element, Type};
use super::{Expression, Field, Test};

/// Nested parentheses and negations that are accepted.
const DEPTH_MAX: usize = 32;
/// Memory of one compiled pattern.
const PATTERN_BYTES_MAX: usize = 64 * 1024;
/// Memory of one of its states.
const STATE_BYTES: usize = 32;

#[derive(Clone, Debug, PartialEq)]
enum Word {
    /// A name, number or operator.
    Bare(String),
    Quoted(String),
}

/// The error says what was expected.
pub(super) fn parse(text: &str, element: Element) -> Result<Expression, String> {
    let words = split(text)?;
    let mut parser = Parser { words: &words, depth: 0, element };
    let expression = parser.any()?;
    match parser.words {
        [] => Ok(expression),
        [rest, ..] => Err(format!("`and`, `or` or the end instead of {}", shown(rest))),
    }
}

fn split(text: &str) -> Result<Vec<Word>, String> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let len = match first {
            '"' | '`' => {
                let end = rest[1..].find(first).ok_or(format!("a closing {first}"))?;
                let text = &rest[1..=end];
                words.push(Word::Quoted(if first == '"' { unescape(text) } else { text.into() }));
                end + 2
            }
            _ => {
                let operator =
                    ["==", "!=", "(", ")", "[", "]"].into_iter().find(|o| rest.starts_with(o));
                let stop = |c: char| c.is_whitespace() || "()[]\"`=!".contains(c);
                let len = operator.map_or_else(|| rest.find(stop).unwrap_or(rest.len()), str::len);
                if len == 0 {
                    return Err(format!("an operator such as == instead of {first}"));
                }
                words.push(Word::Bare(rest[..len].to_owned()));
                len
            }
        };
        rest = rest[len..].trim_start();
    }
    Ok(words)
}

/// Replaces the escapes of Go. Other backslashes stay, and so does `\b`, so that `"\d"` and `"\b"`
/// keep their meaning in a pattern.
fn unescape(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        bytes.extend(before.bytes());
        let (value, len) = escape(after).unwrap_or((vec![b'\\'], 0));
        bytes.extend(value);
        rest = &after[len..];
    }
    bytes.extend(rest.bytes());
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The bytes that the text after a backslash stands for, and the length of that text.
fn escape(text: &str) -> Option<(Vec<u8>, usize)> {
    let number = |from: usize, to: usize, radix: u32| {
        let digits = text.get(from..to).filter(|it| it.chars().all(|c| c.is_digit(radix)))?;
        u32::from_str_radix(digits, radix).ok()
    };
    let character = |len| Some((char::from_u32(number(1, len, 16)?)?.to_string().into(), len));
    match text.bytes().next()? {
        b'x' => Some((vec![number(1, 3, 16)?.try_into().ok()?], 3)),
        b'0'..=b'7' => Some((vec![number(0, 3, 8)?.try_into().ok()?], 3)),
        b'u' => character(5),
        b'U' => character(9),
        letter => {
            let at = b"afnrtv\\".iter().position(|known| *known == letter)?;
            Some((vec![b"\x07\x0c\n\r\t\x0b\\"[at]], 1))
        }
    }
}

fn shown(word: &Word) -> String {
    match word {
        Word::Bare(text) | Word::Quoted(text) => format!("{text:?}"),
    }
}

struct Parser<'a> {
    words: &'a [Word],
    depth: usize,
    element: Element,
}

impl Parser<'_> {
    fn take(&mut self, expected: &[&str]) -> bool {
        let found = expected.len() <= self.words.len()
            && self.words.iter().zip(expected).all(
                |(word, text)| matches!(word, Word::Bare(own) if own.eq_ignore_ascii_case(text)),
            );
        if found {
            self.words = &self.words[expected.len()..];
        }
        found
    }

    fn next(&mut self, expected: &str) -> Result<Word, String> {
        let (first, rest) = self.words.split_first().ok_or(format!("{expected} at the end"))?;
        self.words = rest;
        Ok(first.clone())
    }

    fn any(&mut self) -> Result<Expression, String> {
        let mut parts = vec![self.all()?];
        while self.take(&["or"]) {
            parts.push(self.all()?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::Or(parts) })
    }

    fn all(&mut self) -> Result<Expression, String> {
        let mut parts = vec![self.one()?];
        while self.take(&["and"]) {
            parts.push(self.one()?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::And(parts) })
    }

    fn one(&mut self) -> Result<Expression, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err("at most 32 nested expressions".to_owned());
        }
        let expression = if self.take(&["not"]) {
            Expression::Not(Box::new(self.one()?))
        } else if self.take(&["("]) {
            let inner = self.any()?;
            if !self.take(&[")"]) {
                return Err("a closing )".to_owned());
            }
            inner
        } else {
            self.comparison()?
        };
        self.depth -= 1;
        Ok(expression)
    }

    fn comparison(&mut self) -> Result<Expression, String> {
        let first = self.next("a field or a value")?;
        for (operator, result) in [(&["in"][..], true), (&["not", "in"], false)] {
            if self.take(operator) {
                let Word::Bare(field) = self.next("a field")? else {
                    return Err("a field after `in`".to_owned());
                };
                let (Word::Bare(wanted) | Word::Quoted(wanted)) = first;
                let path = self.path(&field)?;
                return self.field(path, Test::Contains(wanted), result);
            }
        }
        let Word::Bare(field) = first else {
            return Err(format!("`in` after {}", shown(&first)));
        };
        let path = self.path(&field)?;
        for (operator, result) in [(&["is", "empty"][..], true), (&["is", "not", "empty"], false)] {
            if self.take(operator) {
                return self.field(path, Test::Empty, result);
            }
        }
        let operators: [(&[&str], fn(String) -> Result<Test, String>, bool); 6] = [
            (&["=="], |wanted| Ok(Test::Equal(wanted)), true),
            (&["!="], |wanted| Ok(Test::Equal(wanted)), false),
            (&["contains"], |wanted| Ok(Test::Contains(wanted)), true),
            (&["not", "contains"], |wanted| Ok(Test::Contains(wanted)), false),
            (&["matches"], matches, true),
            (&["not", "matches"], matches, false),
        ];
        let Some((_, make, result)) = operators.into_iter().find(|(words, ..)| self.take(words))
        else {
            return Err(format!(
                "==, !=, in, contains, matches, is empty or one of these with `not` after {field:?}"
            ));
        };
        let (Word::Bare(wanted) | Word::Quoted(wanted)) = self.next("a value")?;
        self.field(path, make(wanted)?, result)
    }

    /// Refuses a field that the elements do not have, and a test that could never hold for its type.
    fn field(&self, path: Vec<String>, test: Test, result: bool) -> Result<Expression, String> {
        let (kind, absence) = self.element.field(&path)?;
        let refuse = |expected: &str| Err(format!("{expected} for {:?}", path.join(".")));
        let test = match (kind, test) {
            (Type::Number, Test::Equal(text)) => match text.parse::<i128>() {
                Ok(number) => Test::Equal(number.to_string()),
                Err(_) => return refuse("a whole number"),
            },
            (Type::Switch, Test::Equal(text)) => match text.to_lowercase().as_str() {
                "true" | "t" | "1" => Test::Equal(true.to_string()),
                "false" | "f" | "0" => Test::Equal(false.to_string()),
                _ => return refuse("true or false"),
            },
            (Type::Number | Type::Switch, _) => return refuse("== or !="),
            (Type::List | Type::Map, Test::Equal(_) | Test::Matches { .. }) => {
                return refuse("in, contains or is empty");
            }
            (_, test) => test,
        };
        let zero = match kind {
            _ if absence == Absence::Nothing => Value::Null,
            Type::Text => "".into(),
            Type::Number => 0.into(),
            Type::Switch => false.into(),
            Type::List | Type::Map | Type::Any => Value::Null,
        };
        let is_in_list = absence == Absence::ZeroInList;
        Ok(Expression::Field(Field { path, test, result, zero, is_in_list }))
    }

    /// The names of a field such as `Service.Meta.version` or `Meta["a b"]`.
    fn path(&mut self, field: &str) -> Result<Vec<String>, String> {
        let mut path: Vec<String> = field.split('.').map(str::to_owned).collect();
        while self.take(&["["]) {
            let (Word::Bare(name) | Word::Quoted(name)) = self.next("a name")?;
            path.push(name);
            if !self.take(&["]"]) {
                return Err("a closing ]".to_owned());
            }
        }
        Ok(path)
    }
}

/// The library does not say how large a pattern is, so this finds the least limit that it fits.
fn matches(text: String) -> Result<Test, String> {
    let mut states = 8;
    loop {
        match RegexBuilder::new(&text).size_limit(states * STATE_BYTES).build() {
            Ok(pattern) => return Ok(Test::Matches { pattern, states }),
            Err(_) if states * STATE_BYTES < PATTERN_BYTES_MAX => states *= 2,
            Err(error) => {
                return Err(format!("a regular expression instead of {text:?} ({error})"));
            }
        }
    }
}
