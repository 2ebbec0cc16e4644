//! What is the same for every occurrence of a problem. The code that finds one adds only the facts.

mod table;

use tidings::watch::Alarm;

pub use self::table::*;
use super::words::sentence;
use crate::api::verdict::{Level, Problem, ProblemSubject};

#[derive(Debug)]
pub struct Row {
    pub name: &'static str,
    pub level: Level,
    pub spread: Spread,
    pub cause: Cause,
    pub mentions: Mentions,
    /// The headline, if the words of an occurrence are too many.
    pub title: &'static str,
    /// Whole sentences that follow the title in the manual, if it leaves a question open.
    pub details: &'static str,
    pub cost: &'static str,
    pub remedy: &'static str,
}

/// Whether an agent tells the others that it has the problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    Announced,
    /// Every member finds it by itself. If all announced it, one fault would change every record.
    SeenByAll,
    /// It ends by itself within moments, or comes from an agent that nobody hears.
    Passing,
}

/// The verdict of the cluster shows the problems with one cause as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// No other problem shares it.
    Own,
    Outage,
    Expiry,
    Revocation,
    Reload,
    Disk,
    Memory,
    Founding,
    Pool,
    Site,
}

/// What its words can name, and so what their reader must be allowed to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mentions {
    /// Nodes and services, as the others can too.
    Nodes,
    Keys,
    Queries,
}

impl Row {
    pub fn of(alarm: &Alarm) -> &'static Row {
        OF_ALARMS[alarm.kind()]
    }

    /// `None` for a problem of a later release.
    pub const fn named(name: &str) -> Option<&'static Row> {
        let mut rest = ALL;
        while let [row, later @ ..] = rest {
            // Unlike `==`, this works while compiling.
            if row.name.eq_ignore_ascii_case(name) {
                return Some(row);
            }
            rest = later;
        }
        None
    }

    /// No text may begin with a name, because its first letter becomes a capital.
    pub(super) fn problem(&self, what: &str) -> Problem {
        let [what, cost, next] = [what, self.cost, self.remedy].map(sentence);
        Problem {
            name: self.name.to_owned(),
            level: self.level,
            what,
            cost,
            next,
            ..Problem::default()
        }
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Row) -> bool {
        self.name == other.name
    }
}

/// For an occurrence whose facts say more than its row.
impl Problem {
    pub(super) fn at(self, level: Level) -> Problem {
        Problem { level, ..self }
    }

    pub(super) fn costing(self, cost: &str) -> Problem {
        Problem { cost: sentence(cost), ..self }
    }

    pub(super) fn advising(self, next: &str) -> Problem {
        Problem { next: sentence(next), subject: None, ..self }
    }

    pub(super) fn about_member(self, name: Option<&String>) -> Problem {
        Problem { subject: name.cloned().map(ProblemSubject::Member), ..self }
    }

    pub fn is(&self, row: &Row) -> bool {
        self.name == row.name
    }
}

/// An alarm without a row does not compile.
static OF_ALARMS: [&Row; Alarm::KINDS] = {
    let mut rows = [ALL[0]; Alarm::KINDS];
    let mut kind = 0;
    while kind < Alarm::KINDS {
        rows[kind] = Row::named(Alarm::NAMES[kind]).expect("each alarm needs a row in table.rs");
        kind += 1;
    }
    rows
};
