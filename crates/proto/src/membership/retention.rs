//! The tag with which a short-lived member asks to be forgotten before `member_retention`.

use std::time::Duration;

use super::facts::Facts;

pub const RETENTION_TAG: &str = "member-retention";

pub fn asked_retention(facts: &Facts) -> Option<Duration> {
    parse_retention(facts.tags.get(RETENTION_TAG)?)
}

/// Reads whole numbers of hours, minutes and seconds, such as `90s`, `5m` or `1h30m`.
pub fn parse_retention(text: &str) -> Option<Duration> {
    let units = [('s', 1), ('m', 60), ('h', 3600)];
    let seconds_of = |part: &str| {
        let with_unit = |(suffix, unit)| Some((part.strip_suffix(suffix)?, unit));
        let (number, unit) = units.into_iter().find_map(with_unit)?;
        Some(u64::from(number.parse::<u32>().ok()?) * unit)
    };

    let parts = text.split_inclusive(['s', 'm', 'h']).map(seconds_of);
    let seconds = parts.reduce(|sum, part| sum?.checked_add(part?))??;
    Some(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_with_their_units_are_a_retention() {
        for (text, seconds) in [("90s", 90), ("5m", 300), ("1h30m", 5400), ("0s", 0)] {
            assert_eq!(parse_retention(text), Some(Duration::from_secs(seconds)));
        }
        for text in ["", "s", "5", "5ms", "1h5", "1.5h", "-1m", "99999999999h", "5 m", "é"] {
            assert_eq!(parse_retention(text), None, "{text}");
        }
    }
}
