//! What the store promises, checked against the history of its clients.
//!
//! `cells` turns the history into reads and writes of single cells, and `order` says which writes a
//! read may show. Each other file has one rule.

mod answered;
mod cells;
mod counted;
mod deleted;
mod expiry;
mod explained;
mod fresh;
mod kept;
mod linear;
mod once;
mod order;
mod refused;
pub(crate) mod settled;

use crate::history::History;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    Answered,
    Counted,
    Deleted,
    Expiry,
    Explained,
    Fresh,
    Kept,
    Linear,
    Once,
    Refused,
    Settled,
}

pub(crate) type Findings = Vec<(Rule, String)>;

/// Lets the world settle, reads every key once more, and checks all rules.
pub(crate) fn conclude(world: &mut World, history: &mut History) -> Findings {
    let unsettled = settled::wait(world, history);
    let mut findings = Findings::from_iter(unsettled.map(|text| (Rule::Settled, text)));
    findings.extend(answered::check(world, history).map(|text| (Rule::Answered, text)));
    findings.extend(counted::check(world).map(|text| (Rule::Counted, text)));
    findings.extend(explained::check(history).map(|text| (Rule::Explained, text)));
    findings.extend(linear::check(history).map(|text| (Rule::Linear, text)));
    for sight in cells::sights(history) {
        let verdicts = [
            (Rule::Deleted, deleted::is_broken(&sight)),
            (Rule::Expiry, expiry::is_broken(&sight)),
            (Rule::Fresh, fresh::is_broken(&sight)),
            (Rule::Kept, kept::is_broken(&sight)),
            (Rule::Once, once::is_broken(&sight)),
            (Rule::Refused, refused::is_broken(&sight)),
        ];
        let broken = verdicts.into_iter().filter(|(_, is_broken)| *is_broken);
        findings.extend(broken.map(|(rule, _)| (rule, sight.to_string())));
    }
    findings
}
