//! The replies that need more than a look-up: ranges, scans and samples of one value.

use tidings_store::Bytes;
use tidings_store::glob::Pattern;
use tidings_store::record::Selection;

use super::arguments::{ScanOptions, integer, keyword};
use super::errors::{Outcome, SYNTAX, over_limit};
use super::replies::Replies;

/// A larger sample with repetitions is refused.
const REPEATED_MAX: u64 = 65_536;
/// A larger sample is drawn from the whole value.
const SMALL_SAMPLE: u64 = 256;

/// An element of a set, or a field of a hash with its value.
pub(super) type Part<'a> = (&'a Bytes, Option<&'a Bytes>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Collection {
    Set,
    Hash,
}

/// The arguments of `SRANDMEMBER` and `HRANDFIELD`.
pub(super) struct Sample {
    /// If it is negative, parts may repeat.
    count: Option<i64>,
    has_values: bool,
}

/// Both ends are included, and negative ones count from the end.
pub(super) fn range(bytes: &[u8], first: i64, last: i64) -> &[u8] {
    if last < first && first < 0 {
        return &[];
    }
    let length = bytes.len() as i64;
    let place = |at: i64| (if at < 0 { at + length } else { at }).clamp(0, length) as usize;
    bytes.get(place(first)..bytes.len().min(place(last) + 1)).unwrap_or_default()
}

/// Unless the value is split, one page has all of it.
pub(super) fn scan(
    mut parts: Vec<Part<'_>>,
    options: &ScanOptions<'_>,
    next: usize,
    replies: &mut Replies,
) {
    if let Some(mut pattern) = options.pattern.map(Pattern::new) {
        parts.retain(|(name, _)| pattern.matches(name));
    }
    let words =
        parts.into_iter().flat_map(|(name, it)| [Some(name), it.filter(|_| options.has_values)]);
    replies.array(2);
    replies.bulk(next.to_string());
    replies.list(Vec::from_iter(words.flatten()).into_iter());
}

impl Collection {
    pub(super) fn options(self, given: &[Bytes]) -> Outcome<ScanOptions<'_>> {
        ScanOptions::read(given, (self == Collection::Hash).then_some("novalues"))
    }
}

impl Sample {
    pub(super) fn selection(&self) -> Selection {
        match self.count.map_or(1, i64::unsigned_abs) {
            count @ ..=SMALL_SAMPLE => {
                Selection::Sample { count: count as usize, seed: fastrand::u64(..) }
            }
            _ => Selection::Whole,
        }
    }

    /// `option` is the word that asks for values or scores.
    pub(super) fn read(option: Option<&'static str>, arguments: &[Bytes]) -> Outcome<Sample> {
        if option.is_none() && arguments.len() > 1 {
            return Err(SYNTAX);
        }
        let count = arguments.first().map(|count| integer(count)).transpose()?;
        if count.is_some_and(|count| count < 0 && count.unsigned_abs() > REPEATED_MAX) {
            return Err(over_limit(format!(
                "value is out of range: expected at least -{REPEATED_MAX}"
            )));
        }
        match arguments {
            [] | [_] => Ok(Sample { count, has_values: false }),
            [_, word] if keyword(word, option.as_slice()).is_some() => {
                Ok(Sample { count, has_values: true })
            }
            _ => Err(SYNTAX),
        }
    }

    pub(super) fn draw<'a>(&self, mut parts: Vec<Part<'a>>) -> Vec<Part<'a>> {
        parts.iter_mut().for_each(|(_, value)| *value = value.filter(|_| self.has_values));
        match self.count.unwrap_or(-1) {
            count @ ..0 => (count..0).filter_map(|_| fastrand::choice(&parts).copied()).collect(),
            count => {
                fastrand::shuffle(&mut parts);
                parts.truncate(count.try_into().unwrap_or(usize::MAX));
                parts
            }
        }
    }

    pub(super) fn write(&self, drawn: &[Part<'_>], replies: &mut Replies) {
        if self.count.is_none() {
            return replies.optional(drawn.first().map(|(name, _)| name));
        }
        replies.array(drawn.len() * if self.has_values && !replies.is_resp3 { 2 } else { 1 });
        for (name, value) in drawn {
            if self.has_values && replies.is_resp3 {
                replies.array(2);
            }
            replies.bulk(name);
            value.iter().for_each(|value| replies.bulk(value));
        }
    }
}
