//! What a search finds. Routes and commands share it, so that both show the same.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::text::folded;

/// A part of a text, in any case. The empty search finds everything.
#[derive(Clone, Debug, Default)]
pub struct Search(String);

impl Search {
    pub fn new(text: &str) -> Search {
        Search(folded(text))
    }

    /// In lower case.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn finds(&self, text: &str) -> bool {
        let search = self.0.as_bytes();
        if search.is_empty() {
            true
        } else if text.is_ascii() {
            text.as_bytes().windows(search.len()).any(|part| part.eq_ignore_ascii_case(search))
        } else {
            folded(text).contains(&self.0)
        }
    }

    pub fn finds_member(
        &self,
        name: &str,
        addr: &impl Display,
        tags: &BTreeMap<String, String>,
    ) -> bool {
        let in_tag = |(key, value): (&String, &String)| match self.0.contains('=') {
            true => self.finds(&format!("{key}={value}")),
            false => self.finds(key) || self.finds(value),
        };
        self.finds(name) || tags.iter().any(in_tag) || self.finds(&addr.to_string())
    }

    /// Whether it finds one of the fields or of the tags of a service.
    pub fn finds_service<'a>(
        &self,
        fields: &[&str],
        tags: impl IntoIterator<Item = &'a String>,
    ) -> bool {
        fields.iter().any(|field| self.finds(field)) || tags.into_iter().any(|tag| self.finds(tag))
    }
}
