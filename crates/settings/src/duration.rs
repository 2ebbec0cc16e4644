//! Reads and writes durations such as `500ms`, `5s`, `1h30m` and `1.5s`, as Go and Consul do.

use std::time::Duration;

const SECOND: u128 = 1_000_000_000;
/// Each unit in nanoseconds. Go writes microseconds with the micro sign, and also reads the letter mu.
const UNITS: [(&str, u128); 9] = [
    ("ns", 1),
    ("us", 1000),
    ("\u{b5}s", 1000),
    ("\u{3bc}s", 1000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3600 * SECOND),
    ("d", 86_400 * SECOND),
];

/// Parses a duration, exactly to the nanosecond. Returns `None` if the text is invalid.
pub fn parse(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let mut rest = text;
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let number = &rest[..digits];
        rest = &rest[digits..];
        let letters = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
        let &(_, unit_nanos) = UNITS.iter().find(|(unit, _)| *unit == &rest[..letters])?;
        total = total.checked_add(scaled(number, unit_nanos)?)?;
        rest = &rest[letters..];
    }
    (!text.is_empty()).then_some(total)
}

/// A decimal number of units, rounded to the nearest nanosecond.
fn scaled(number: &str, unit_nanos: u128) -> Option<Duration> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole: u128 =
        if whole.is_empty() && !fraction.is_empty() { 0 } else { whole.parse().ok()? };

    // From the last digit to the first, so that no length of the fraction can overflow.
    let mut half_nanos = 0;
    for digit in fraction.chars().rev() {
        half_nanos = (half_nanos + 2 * unit_nanos * u128::from(digit.to_digit(10)?)) / 10;
    }

    let nanos = whole.checked_mul(unit_nanos)?.checked_add(half_nanos.div_ceil(2))?;
    Some(Duration::new(u64::try_from(nanos / SECOND).ok()?, (nanos % SECOND) as u32))
}

/// Writes a duration in the largest unit that needs no fraction.
pub fn show(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    let units = [
        ("h", 3_600_000_000_000),
        ("m", 60_000_000_000),
        ("s", 1_000_000_000),
        ("ms", 1_000_000),
        ("us", 1000),
    ];
    for (unit, size) in units {
        if nanos > 0 && nanos.is_multiple_of(size) {
            return format!("{}{unit}", nanos / size);
        }
    }
    if nanos == 0 { "0s".to_owned() } else { format!("{nanos}ns") }
}

/// Writes a duration exactly as Go does, such as `1m0s` or `1.5s`. Some clients compare the text.
pub fn show_as_go(duration: Duration) -> String {
    let minutes = duration.as_secs() / 60;
    if minutes == 0 && !duration.is_zero() {
        return format!("{duration:?}");
    }

    let seconds = format!("{}.{:09}", duration.as_secs() % 60, duration.subsec_nanos());
    let seconds = seconds.trim_end_matches('0').trim_end_matches('.');
    match minutes {
        0 => format!("{seconds}s"),
        1..60 => format!("{minutes}m{seconds}s"),
        _ => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for ms in [0, 1, 250, 1000, 1500, 60_000, 90_000, 3_600_000, 72 * 3_600_000] {
            let duration = Duration::from_millis(ms);
            assert_eq!(parse(&show(duration)), Some(duration));
        }
    }

    #[test]
    fn each_duration_is_read_exactly_in_each_form() {
        let mut rng = tidings_proto::base::rng::Rng::from_u64(1);
        for _ in 0..10_000 {
            let duration = Duration::from_nanos(rng.u64() >> rng.below(64));
            let seconds = format!("{}.{:09}s", duration.as_secs(), duration.subsec_nanos());

            for text in [show(duration), show_as_go(duration), seconds] {
                assert_eq!(parse(&text), Some(duration), "{text}");
            }
        }
    }

    #[test]
    fn fractions_of_long_units_are_exact_and_those_of_a_nanosecond_are_rounded() {
        let long = format!("0.{}s", "9".repeat(100));
        for (text, nanos) in [
            ("193.8d", 16_744_320_000_000_000),
            ("31535999999ms", 31_535_999_999_000_000),
            (".5s", 500_000_000),
            ("5.s", 5_000_000_000),
            ("1.4ns", 1),
            ("1.5ns", 2),
            (&long, 1_000_000_000),
        ] {
            assert_eq!(parse(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
        for bad in [".s", "1.2.3s", "1..s"] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn go_names_all_units_down_to_seconds() {
        for text in ["0s", "250ms", "1.5s", "10s", "1m0s", "1m0.5s", "1m30s", "1h0m0s", "72h1m5s"] {
            assert_eq!(show_as_go(parse(text).unwrap()), text);
        }
    }

    #[test]
    fn go_forms_are_read_and_others_are_not() {
        assert_eq!(parse("1m30s"), Some(Duration::from_secs(90)));
        assert_eq!(parse("1.5s"), Some(Duration::from_millis(1500)));
        assert_eq!(parse("120000ms"), Some(Duration::from_secs(120)));
        for bad in ["", "5", "s", "5 s", "-5s", "5parsecs", "1e3s", "99999999999999999999d"] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }
}
