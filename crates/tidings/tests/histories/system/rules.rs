//! Checks each read of the store against the writes of its key.
//!
//! The clients' history alone says whether a read has missed a write. A write without an answer is
//! concurrent with everything from its start on. Each missed write then needs its own excuse, from
//! what the injected faults have taken from the disks.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_store::record::Stamp;

use super::clients::{Act, Outcome, Request};
use super::copies::Blow;
use super::world::Record;
use crate::history::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A read shows only what was written, and not refused.
    Written,
    /// An acknowledged value is neither lost nor hidden.
    Kept,
    /// A deleted value does not return.
    Deleted,
    /// No lifetime is shorter than its writer has asked for.
    Lifetime,
    /// Ordered commands are linearizable.
    Linear,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Excuse {
    VoterRolledBack,
    VotersDestroyed,
    /// After a fault, no owner had the write any more.
    CopiesDestroyed,
    /// A rollback has taken one copy of the quorum, and repair had not replaced it yet.
    NotYetRepaired,
    /// The store keeps the write that has lost to a hidden one, and reports that.
    Conflict,
    /// As `NotYetRepaired`, although the members assume restores: they have forgotten who the owners are.
    RingRolledBack,
    /// The clock of the writer was slow, or those of two nodes were wrong.
    ClockPastLease,
    /// A second disk has lost votes on ordered commands before the first had caught up.
    VotesDestroyed,
    /// An owner may have voted without knowing of its rollback.
    BlindVote,
}

/// One read, with all that its key has gone through.
struct Case<'a> {
    record: &'a Record,
    read: &'a Request,
    /// The other requests for the key that may have had an effect before the read ended.
    others: Vec<&'a Request>,
}

/// Whether a deadline is worked out with the errors that the clocks had.
#[derive(Clone, Copy, PartialEq)]
enum Clocks {
    Right,
    AsInjected,
}

pub(super) fn check(record: &Record, excuses: &mut BTreeSet<Excuse>) -> Result<(), Failure> {
    for read in &record.requests {
        let counts = |it: &&Request| {
            let has_effect = it.outcome != Outcome::Refused && it.act != Act::Get;
            it.key == read.key && it.began < read.ended && it.began != read.began && has_effect
        };
        let case = Case { record, read, others: record.requests.iter().filter(counts).collect() };
        let verdict = match read.outcome {
            Outcome::Value { value, lifetime } => case.judge_value(value, lifetime),
            Outcome::Absent => case.judge_absence(),
            Outcome::Done | Outcome::Refused | Outcome::Unknown => continue,
        };
        excuses.extend(verdict.map_err(|rule| Failure::Store(rule, case.describe()))?);
    }
    Ok(())
}

impl Case<'_> {
    fn judge_value(&self, value: u64, lifetime: Option<Duration>) -> Result<Vec<Excuse>, Rule> {
        let source = self.others.iter().find(|it| value_of(it) == Some(value));
        let (source, stamp) = (*source.ok_or(Rule::Written)?, self.stamp_of(value));
        let mut excuses = Vec::new();
        for write in self.acknowledged().filter(|write| source.precedes(write)) {
            let rule = match write.act {
                Act::Set { .. } => Rule::Kept,
                Act::Delete => Rule::Deleted,
                Act::Get | Act::Expire(_) => continue,
            };
            let excuse = self.excuse_miss(write, above(stamp));
            excuses.push(excuse.or_else(|| self.excuse_blindness(write, stamp)).ok_or(rule)?);
        }
        let Some(left) = lifetime else { return Ok(excuses) };
        let leases = self.others.iter().filter(|it| matches!(it.act, Act::Expire(_)));
        let is_explained = |clocks| {
            leases.clone().chain([&source]).any(|lease| self.may_end_within(lease, left, clocks))
        };
        if !is_explained(Clocks::Right) {
            let excuse = is_explained(Clocks::AsInjected).then_some(Excuse::ClockPastLease);
            excuses.push(excuse.ok_or(Rule::Lifetime)?);
        }
        Ok(excuses)
    }

    fn judge_absence(&self) -> Result<Vec<Excuse>, Rule> {
        let mut excuses = Vec::new();
        for write in self.acknowledged() {
            let Some(value) = value_of(write) else { continue };
            let later = || self.others.iter().filter(|other| !other.precedes(write));
            let has_expired = |clocks| later().any(|it| self.may_end_within(it, NO_TIME, clocks));
            if later().any(|other| other.act == Act::Delete) || has_expired(Clocks::Right) {
                continue;
            }
            let stamp = self.stamp_of_write(write, value);
            let excuse = (has_expired(Clocks::AsInjected).then_some(Excuse::ClockPastLease))
                .or_else(|| self.excuse_miss(write, stamp))
                .or_else(|| self.excuse_blindness(write, above(stamp)));
            excuses.push(excuse.ok_or(Rule::Kept)?);
        }
        Ok(excuses)
    }

    /// Why the read may miss a write. Any record with the timestamp `least` would have served.
    fn excuse_miss(&self, write: &Request, least: Stamp) -> Option<Excuse> {
        let key = self.read.key;
        let since = || self.blows().filter(|blow| blow.at > write.began);
        if since().any(|blow| blow.takes_last(key, least)) {
            return Some(Excuse::CopiesDestroyed);
        }
        // An owner that was rolled back cannot know it while those with the write are silent.
        let hides_loss = |rollback: &Blow| {
            let mut losses = since().filter(|loss| loss.at <= rollback.at);
            losses
                .any(|loss| rollback.rolled_back.iter().any(|&it| loss.takes_from(it, key, least)))
        };
        let is_unknowing = since().any(hides_loss) || self.blows().any(|blow| blow.takes_ring);
        let is_rare =
            self.read.copies.iter().any(|it| it.any_has(least) && !it.majority_has(least));
        self.excuse_ignorance().filter(|_| is_unknowing && is_rare)
    }

    /// Why a write may not have replaced an earlier record with the timestamp `least`: a rollback hid
    /// that record from it. Then a delete finds nothing, and only the clocks order two writes.
    fn excuse_blindness(&self, write: &Request, least: Stamp) -> Option<Excuse> {
        let had_wrong_clock = self.record.clocks.iter().any(|clock| clock.from < write.ended);
        let mut before = self.blows().filter(|blow| blow.at < write.ended);
        let was_hidden = before.any(|blow| blow.takes_ring || blow.takes_one(write.key, least))
            && self.blows().any(Blow::is_rollback)
            && write.copies.iter().any(|copies| !copies.majority_has(least))
            && self.read.copies.iter().any(|copies| copies.any_has(least));
        let needs_to_see = write.outcome == Outcome::Absent || had_wrong_clock;
        // If no disk had the record, only a later snapshot can have brought it back.
        let was_destroyed = write.copies.iter().all(|copies| !copies.any_has(least));
        let mut since = self.blows().filter(|blow| blow.at > write.began);
        let was_destroyed = was_destroyed || since.any(|blow| blow.takes_shadows(write.key));
        let is_reported = self.read.has_conflict == Some(true);
        let excuse = (is_reported.then_some(Excuse::Conflict))
            .or(self.excuse_ignorance())
            .or(was_destroyed.then_some(Excuse::CopiesDestroyed));
        excuse.filter(|_| was_hidden && needs_to_see)
    }

    /// Members that assume a restore wait for the other owners, if they still know who those are.
    /// Once the owners agree, repair has had its time.
    fn excuse_ignorance(&self) -> Option<Excuse> {
        if !self.record.assumes_restores && self.read.has_conflict.is_none() {
            return Some(Excuse::NotYetRepaired);
        }
        self.blows().any(|blow| blow.takes_ring).then_some(Excuse::RingRolledBack)
    }

    /// Whether the deadline of this request may be so near at the end of the read.
    fn may_end_within(&self, lease: &Request, left: Duration, clocks: Clocks) -> bool {
        let (Act::Expire(lifetime) | Act::Set { lifetime: Some(lifetime), .. }) = lease.act else {
            return false;
        };
        let passed_ms = (self.read.ended - lease.began) / 1000 + ROUNDING_MS;
        let error_ms = if clocks == Clocks::Right { 0 } else { self.clock_error_ms(lease) };
        passed_ms + error_ms + left.as_millis() as i64 >= lifetime.as_millis() as i64
    }

    /// How much the wrong clocks can shorten a lifetime. It begins and ends by the clocks of two
    /// owners, so the second slowest and the second fastest count. The writer's stands in for that
    /// of a silent owner.
    fn clock_error_ms(&self, lease: &Request) -> i64 {
        let errors = |machine, until| {
            let clocks = self.record.clocks.iter().filter(move |it| it.machine == machine);
            let clocks = clocks.filter(move |it| it.from < until && lease.began < it.until);
            clocks.map(|clock| clock.ahead_ms)
        };
        let machines = 0..crate::cluster::NAMES.len();
        let mut leads: Vec<_> =
            machines.clone().map(|it| errors(it, self.read.ended).fold(0, i64::max)).collect();
        leads.sort_unstable();

        let lag_of = |machine| errors(machine, lease.ended).fold(0, i64::min);
        let mut lags = Vec::from_iter(machines.map(lag_of));
        lags.sort_unstable();
        leads[leads.len() - 2] - lags[1].min(lag_of(lease.machine))
    }

    /// The writes that the read has to see.
    fn acknowledged(&self) -> impl Iterator<Item = &Request> {
        self.others.iter().copied().filter(|write| write.precedes(self.read))
    }

    fn blows(&self) -> impl Iterator<Item = &Blow> {
        self.record.blows.iter().filter(|blow| blow.at < self.read.ended)
    }

    /// No fault can have taken a value that no disk has ever had.
    fn stamp_of(&self, value: u64) -> Stamp {
        self.record.stamps.get(&value).copied().unwrap_or(Stamp { time: u64::MAX, tie: 0 })
    }

    /// A value reaches no disk if a concurrent one has won on each, which then stands for it.
    fn stamp_of_write(&self, write: &Request, value: u64) -> Stamp {
        let stamp = |value| self.record.stamps.get(&value).copied();
        let concurrent = self.others.iter().filter(|it| !it.precedes(write) && !write.precedes(it));
        let winner = || concurrent.filter_map(|it| stamp(value_of(it)?)).min();
        stamp(value).or_else(winner).unwrap_or_else(|| self.stamp_of(value))
    }

    fn describe(&self) -> String {
        let key = self.read.key;
        let requests = self.record.requests.iter().filter(|it| it.key == key);
        let requests = requests.filter(|it| it.began < self.read.ended);
        let mut lines: Vec<_> = requests.map(|it| (it.began, it.to_string())).collect();
        lines.extend(self.blows().filter_map(|blow| Some((blow.at, blow.describe(key)?))));
        lines.extend(self.record.clocks.iter().map(|it| (it.from, format!("{it:?}"))));
        lines.sort();
        let lines: Vec<_> = lines.into_iter().map(|(_, line)| line).collect();
        format!("  {}, by {}\n    {}", self.record.keys[key], self.read, lines.join("\n    "))
    }
}

impl Excuse {
    pub(super) fn label(self) -> &'static str {
        match self {
            Excuse::VoterRolledBack => "seeds excused: a voter was rolled back",
            Excuse::VotersDestroyed => "seeds excused: a quorum of the log was destroyed",
            Excuse::CopiesDestroyed => "seeds excused: all copies of a write were destroyed",
            Excuse::NotYetRepaired => "seeds excused: a rollback was not repaired yet",
            Excuse::Conflict => "seeds excused: a write is kept as a conflict",
            Excuse::RingRolledBack => "seeds excused: the ring was rolled back",
            Excuse::ClockPastLease => "seeds excused: a clock moved past a lease",
            Excuse::VotesDestroyed => "seeds excused: the order has lost several disks",
            Excuse::BlindVote => "seeds excused: the order had an unnoticed rollback",
        }
    }
}

fn value_of(request: &Request) -> Option<u64> {
    match request.act {
        Act::Set { value, .. } => Some(value),
        _ => None,
    }
}

fn above(stamp: Stamp) -> Stamp {
    Stamp { tie: stamp.tie.saturating_add(1), ..stamp }
}

const NO_TIME: Duration = Duration::ZERO;
/// Clocks count whole milliseconds.
const ROUNDING_MS: i64 = 2;
