//! Reads the arguments of commands as Redis does.

use super::errors::{NOT_INTEGER, Outcome};

pub(super) fn integer(argument: &[u8]) -> Outcome<i64> {
    tidings_store::record::integer(argument).ok_or_else(|| NOT_INTEGER.to_owned())
}

/// Which of these words an argument is, whatever its case.
pub(super) fn keyword(argument: &[u8], words: &[&'static str]) -> Option<&'static str> {
    words.iter().copied().find(|word| argument.eq_ignore_ascii_case(word.as_bytes()))
}
