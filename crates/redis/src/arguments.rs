//! Reads the arguments of commands as Redis does.

use tidings_store::Bytes;
use tidings_store::slot::slot_of;

use super::errors::{Code, NOT_INTEGER, Outcome, SYNTAX, over_limit, plain, shown};

const COUNT_DEFAULT: usize = 100;
/// A larger `COUNT` is lowered to this.
const COUNT_MAX: usize = 2000;
/// A longer pattern is refused.
const PATTERN_BYTES_MAX: usize = 1024;

pub(super) struct ScanOptions<'a> {
    pub(super) count: usize,
    pub(super) pattern: Option<&'a [u8]>,
    pub(super) kind: Option<&'static str>,
    pub(super) has_values: bool,
}

pub(super) fn integer(argument: &[u8]) -> Outcome<i64> {
    tidings_store::record::integer(argument).ok_or(NOT_INTEGER)
}

/// Which of these words an argument is, whatever its case.
pub(super) fn keyword(argument: &[u8], words: &[&'static str]) -> Option<&'static str> {
    words.iter().copied().find(|word| argument.eq_ignore_ascii_case(word.as_bytes()))
}

pub(super) fn cursor(argument: &[u8]) -> Outcome<u64> {
    let cursor = str::from_utf8(argument).ok().and_then(|text| text.parse().ok());
    cursor.ok_or(plain("invalid cursor"))
}

pub(super) fn pattern(argument: &[u8]) -> Outcome<&[u8]> {
    match argument.len() {
        ..=PATTERN_BYTES_MAX => Ok(argument),
        bytes => Err(over_limit(format!(
            "a pattern of {bytes} bytes: expected at most {PATTERN_BYTES_MAX}"
        ))),
    }
}

/// The keys that follow their number, and the arguments after them.
pub(super) fn counted_keys(arguments: &[Bytes]) -> Outcome<(&[Bytes], &[Bytes])> {
    let count = integer(&arguments[0]).ok().and_then(|count| usize::try_from(count).ok());
    let count =
        count.filter(|&count| count > 0).ok_or(plain("numkeys should be greater than 0"))?;
    let parts = arguments[1..].split_at_checked(count);
    parts.ok_or(plain("Number of keys can't be greater than number of args"))
}

/// The keys of a script, and its other arguments.
pub(super) fn script_keys(arguments: &[Bytes]) -> Outcome<(&[Bytes], &[Bytes])> {
    match integer(&arguments[1])? {
        ..0 => Err(plain("Number of keys can't be negative")),
        0 => Ok((&[], &arguments[2..])),
        _ => counted_keys(&arguments[1..]),
    }
}

/// `None` unless there are keys, and all have the same slot.
pub(super) fn only_slot<'a>(mut keys: impl Iterator<Item = &'a Bytes>) -> Option<u16> {
    let slot = slot_of(keys.next()?);
    keys.all(|key| slot_of(key) == slot).then_some(slot)
}

impl<'a> ScanOptions<'a> {
    /// `own` is the option that only this command has: `type`, `novalues` or `noscores`.
    pub(super) fn read(arguments: &'a [Bytes], own: Option<&str>) -> Outcome<ScanOptions<'a>> {
        let mut options =
            ScanOptions { count: COUNT_DEFAULT, pattern: None, kind: None, has_values: true };
        let mut arguments = arguments.iter();
        while let Some(name) = arguments.next() {
            let name = keyword(name, &["count", "match", "type", "novalues", "noscores"]);
            let mut value = || arguments.next().ok_or(SYNTAX);
            match name {
                Some("count") => match integer(value()?)? {
                    count @ 1.. => options.count = count.min(COUNT_MAX as i64) as usize,
                    _ => return Err(SYNTAX),
                },
                Some("match") => options.pattern = Some(pattern(value()?)?),
                Some("type") if name == own => {
                    let value = value()?;
                    let kind = keyword(value, &["string", "set", "hash", "list", "zset", "stream"]);
                    let unknown =
                        || Code::Err.because(format!("unknown type name '{}'", shown(value)));
                    options.kind = Some(kind.ok_or_else(unknown)?);
                }
                Some("novalues" | "noscores") if name == own => options.has_values = false,
                Some("novalues") => {
                    return Err(plain("NOVALUES option can only be used in HSCAN"));
                }
                _ => return Err(SYNTAX),
            }
        }
        Ok(options)
    }
}
