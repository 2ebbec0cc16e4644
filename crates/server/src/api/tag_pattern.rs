//! Selects members by a tag. Routes and commands share it, so that both choose the same.

use std::str::FromStr;

use regex_lite::{Regex, RegexBuilder};

use crate::text;

/// `KEY=EXPRESSION`, where the regular expression has to match the whole value.
#[derive(Clone, Debug)]
pub struct TagPattern {
    pub key: String,
    /// As it was typed.
    pub expression: String,
    whole: Regex,
}

impl TagPattern {
    /// The expression that matches only this value.
    pub fn literal(value: &str) -> String {
        regex_lite::escape(value)
    }

    /// `None` is a member without the tag.
    pub fn matches(&self, value: Option<&str>) -> bool {
        value.is_some_and(|value| self.whole.is_match(value))
    }
}

impl FromStr for TagPattern {
    type Err = String;

    fn from_str(typed: &str) -> Result<TagPattern, String> {
        let (key, expression) = text::pair(typed).ok_or(EXPECTED)?;
        let compile = |text: &str| RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build();
        // By itself first, because `a)|(b` would break out of the group.
        let whole = compile(expression).and_then(|_| compile(&format!("^(?:{expression})$")));
        let whole = whole.map_err(|error| format!("{EXPECTED} ({error})"))?;
        Ok(TagPattern { key: key.to_owned(), expression: expression.to_owned(), whole })
    }
}

const EXPECTED: &str = "expected KEY=VALUE or KEY=EXPRESSION";
/// Limits the time that one expression takes for each member. A larger one is refused.
const COMPILED_BYTES_MAX: usize = 64 * 1024;
