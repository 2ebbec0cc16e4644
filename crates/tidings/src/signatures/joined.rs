//! Finds the records of a file of authorities that have lost the line end before them, as `cat`
//! joins two parts. They stand where a note is expected.

use tidings_proto::trust::PublicKey;
use tidings_proto::trust::delegation::Delegation;
use tidings_proto::trust::revocation::Revocation;

use super::files::{AUTHORITY, ISSUER, REVOCATION, from_hex, lines};

#[derive(Debug, PartialEq)]
pub(super) enum Joined {
    Authority(PublicKey),
    Revocation(Revocation),
    Issuer(Delegation),
    Damaged,
}

/// Each record with the number of its line.
pub(super) fn records(text: &str) -> Vec<(usize, Joined)> {
    let mut found = Vec::new();
    for (number, line) in lines(text) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_comment = words.first().is_some_and(|word| word.starts_with('#'));
        if !is_comment && words.len() < 4 {
            continue;
        }

        let mut at = 0;
        while let Some(&[word, digits]) = words.get(at..at + 2) {
            let is_first = at == 0 && !is_comment;
            at += 1;
            let Some(record) = record(word, digits) else { continue };
            // The note of a revocation is a name, and whoever chose that is no authority.
            if let Joined::Revocation(revocation) = &record {
                let name: String = revocation.name.chars().filter(|c| !c.is_control()).collect();
                let name: Vec<&str> = name.split_whitespace().collect();
                let known = name.split_last().map_or(&[][..], |(_, before)| before);
                at += 1 + if words[at + 1..].starts_with(known) { known.len() } else { 0 };
            }
            // In a comment, a record may have been put out of use on purpose.
            let is_glued = !word.trim_start_matches('#').eq_ignore_ascii_case(REVOCATION);
            let counts = !is_comment || is_glued && matches!(record, Joined::Revocation(_));
            found.extend((counts && !is_first).then_some((number, record)));
        }
    }
    found
}

/// `word` may begin with the end of a note. A note may also mention an authority by its short id.
fn record(word: &str, digits: &str) -> Option<Joined> {
    let word = word.to_ascii_lowercase();
    let is_long = digits.bytes().take_while(u8::is_ascii_hexdigit).count() >= DIGITS_MIN;
    let kind =
        [AUTHORITY, ISSUER, REVOCATION].into_iter().find(|kind| is_long && word.ends_with(kind))?;
    let record = from_hex(digits).and_then(|bytes| match kind {
        AUTHORITY => PublicKey::try_from(&bytes[..]).ok().map(Joined::Authority),
        ISSUER => Delegation::decode(&bytes).ok().map(Joined::Issuer),
        _ => Revocation::decode(&bytes).ok().map(Joined::Revocation),
    });
    Some(record.unwrap_or(Joined::Damaged))
}

const DIGITS_MIN: usize = 32;
