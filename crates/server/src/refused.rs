//! Counts the commands that the Redis port refuses because it lacks them. Many frameworks hide
//! that error from their users.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub static REDIS: Refused = Refused(Mutex::new(BTreeMap::new()));

#[derive(Default)]
pub struct Refused(Mutex<BTreeMap<Command, Tally>>);

/// Its words are the agent's own, so clients can neither add labels without limit nor leak data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Command {
    pub name: &'static str,
    /// The subcommand or option.
    pub detail: Option<&'static str>,
    /// Clients send it to learn about a server, and work without it.
    pub is_probe: bool,
}

struct Tally {
    count: u64,
    last: Instant,
}

impl Refused {
    /// Returns whether this command had no recent refusal.
    pub fn note(&self, command: Command, now: Instant) -> bool {
        let mut all = self.0.lock();
        let count = all.get(&command).map_or(0, |tally| tally.count) + 1;
        all.insert(command, Tally { count, last: now }).is_none_or(|it| now >= it.last + RECENT)
    }

    /// The labels and the value of each sample.
    pub fn counters(&self) -> Vec<(Vec<(&'static str, String)>, u64)> {
        let sample = |(command, tally): (&Command, &Tally)| {
            let probe = command.is_probe.to_string();
            (vec![("command", command.to_string()), ("probe", probe)], tally.count)
        };
        self.0.lock().iter().map(sample).collect()
    }

    /// The recent refusals that programs suffer from, such as "EVAL, SET NX".
    pub fn recent(&self, now: Instant) -> Option<String> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(it, tally)| it.is_missed() && now < tally.last + RECENT);
        let names: Vec<_> = recent.clone().take(NAMED_MAX).map(|(it, _)| it.to_string()).collect();
        let more = match recent.count() - names.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        (!names.is_empty()).then(|| names.join(", ") + &more)
    }
}

impl Command {
    /// A command that Redis lacks too is a typing error, and no reason for an alarm.
    fn is_missed(&self) -> bool {
        !self.is_probe && self.name != "unknown"
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name.to_ascii_uppercase())?;
        self.detail.map_or(Ok(()), |detail| write!(f, " {}", detail.to_ascii_uppercase()))
    }
}

/// A refusal is recent for as long as an alarm stays open.
const RECENT: Duration = Duration::from_secs(40);
/// Of further commands, the alarm gives only the number.
const NAMED_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_named_until_it_stays_away_and_counted_for_good() {
        let (refused, start) = (Refused::default(), Instant::now());
        refused.note(Command { name: "slowlog", detail: None, is_probe: true }, start);
        assert_eq!(refused.recent(start), None);

        let eval = Command { name: "eval", detail: None, is_probe: false };
        assert!(refused.note(eval, start));
        refused.note(Command { name: "set", detail: Some("nx"), ..eval }, start);
        assert!(!refused.note(eval, start + RECENT / 2));
        assert_eq!(refused.recent(start + RECENT / 2), Some("EVAL, SET NX".into()));
        assert_eq!(refused.recent(start + RECENT), Some("EVAL".into()));
        assert_eq!(refused.recent(start + 2 * RECENT), None);
        assert_eq!(Vec::from_iter(refused.counters().iter().map(|it| it.1)), [2, 1, 1]);

        "abcdefghi".split_inclusive(|_| true).for_each(|name| {
            refused.note(Command { name, ..eval }, start + 2 * RECENT);
        });
        let names = refused.recent(start + 2 * RECENT).unwrap();
        assert_eq!(names, "A, B, C, D, E, F, G, H and 1 more");
    }
}
