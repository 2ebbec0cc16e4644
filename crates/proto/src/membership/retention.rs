//! The tag with which a short-lived member asks to be forgotten before `member_retention`.

use std::time::Duration;

use super::facts::Facts;

pub const RETENTION_TAG: &str = "member-retention";

pub fn asked_retention(facts: &Facts) -> Option<Duration> {
    parse_retention(facts.tags.get(RETENTION_TAG)?)
}

/// Reads a whole number of seconds, minutes or hours, such as `90s`, `5m` or `2h`.
pub fn parse_retention(text: &str) -> Option<Duration> {
    let units = [('s', 1), ('m', 60), ('h', 3600)];
    let (number, unit) =
        units.into_iter().find_map(|(suffix, unit)| Some((text.strip_suffix(suffix)?, unit)))?;
    let number: u32 = number.parse().ok()?;
    Some(Duration::from_secs(u64::from(number) * unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_number_with_its_unit_is_a_retention() {
        for (text, seconds) in [("90s", 90), ("5m", 300), ("2h", 7200), ("0s", 0)] {
            assert_eq!(parse_retention(text), Some(Duration::from_secs(seconds)));
        }
        for text in ["", "s", "5", "5ms", "1.5h", "-1m", "99999999999h", "5 m", "é"] {
            assert_eq!(parse_retention(text), None, "{text}");
        }
    }
}
