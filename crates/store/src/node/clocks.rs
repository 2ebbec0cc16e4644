//! The clocks of the other nodes, as their answers show them.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::{Now, Time};

use super::Node;
use crate::io::Trouble;
use crate::limits::COPIES_MAX;
use crate::ring::Member;
use crate::slot::Partition;

#[derive(Default)]
pub(super) struct Clocks {
    samples: BTreeMap<Arc<str>, Sample>,
    /// The time that most clocks showed at the last comparison, if they agreed.
    usual: Option<Now>,
    /// A write has asked for the time, and no other needs to before this moment.
    next_question: Time,
}

/// A time of day that a node has named between these two moments.
struct Sample {
    wall_ms: u64,
    between: Range<Time>,
    /// This node's time of day at the second of them.
    own_ms: u64,
}

/// The time that a majority of the owners has reached. It is a range if some clocks are unknown.
#[derive(Clone, Copy)]
pub(crate) struct OwnersTime {
    least_ms: u64,
    most_ms: u64,
}

/// A clock that differs by more raises an alarm.
const TOLERANCE_MS: i64 = 5000;
/// A smaller difference may come from rounding.
const PRECISION_MS: u64 = 2;
/// If this node's clock has moved by more since a sample, the others may have been set too.
const JUMP_MS: u64 = 100;
/// Owners hear from each other twice in this time.
const SAMPLE_LIFE: Duration = Duration::from_secs(80);

impl Node {
    /// Whether a write has to hear more clocks before it is stamped, as after a start.
    pub(crate) fn needs_clocks(&mut self) -> bool {
        let is_due =
            |it: &Node| it.clocks.usual.is_none() && it.now.mono >= it.clocks.next_question;
        if is_due(self) {
            self.compare_clocks();
        }
        is_due(self)
    }

    /// Writes go on with this node's clock, because too few others answer or agree.
    pub(crate) fn do_without_clocks(&mut self) {
        self.clocks.next_question = self.now.mono + SAMPLE_LIFE;
    }

    /// The time that a majority of the owners has reached. It ends lifetimes, so they count from it.
    pub(crate) fn owners_wall_ms(&self, partition: Partition) -> u64 {
        self.owners_time(partition).nearest(self.usual_wall_ms())
    }

    pub(crate) fn owners_time(&self, partition: Partition) -> OwnersTime {
        let Some(ring) = &self.ring else { return OwnersTime { least_ms: 0, most_ms: u64::MAX } };
        let layout = ring.read_layout();

        let mut least = [0; COPIES_MAX];
        let mut most = [0; COPIES_MAX];
        for (place, owner) in layout.owners(partition).enumerate() {
            let clock = self.clock_of(owner).unwrap_or(0..=u64::MAX);
            least[place] = *clock.start();
            most[place] = *clock.end();
        }

        least.sort_unstable();
        most.sort_unstable();
        let middle = COPIES_MAX - layout.majority();
        OwnersTime { least_ms: least[middle], most_ms: most[middle] }
    }

    /// The time of day at a member, if it has answered lately. Unless it fits this node's clock, it
    /// is only as exact as that answer was quick.
    pub(crate) fn clock_of(&self, member: &Member) -> Option<RangeInclusive<u64>> {
        let own = self.now.wall_ms..=self.now.wall_ms;
        if member.name == *self.peers.name() {
            return Some(own);
        }

        let sample = self.clocks.recent(&member.name, self.now)?;
        let fits = sample.ahead_ms(self.now).unsigned_abs() <= PRECISION_MS;
        Some(if fits { own } else { sample.clock_at(self.now.mono) })
    }

    /// A time that the clock of a member will have reached at that moment, however wrong it is.
    pub(super) fn clock_by(&self, member: &Member, moment: Time) -> Option<u64> {
        let known = match self.clocks.samples.get(&member.name) {
            _ if member.name == *self.peers.name() => self.now,
            Some(sample) => Now { mono: sample.between.end, wall_ms: sample.wall_ms },
            None => return None,
        };
        Some(known.wall_ms.saturating_add(moment.since(known.mono).as_millis() as u64))
    }

    pub(super) fn compare_clocks(&mut self) -> Option<Trouble> {
        let members = self.ring.as_ref().map_or(0, |ring| ring.members().count());
        let others = members - usize::from(self.is_member());
        self.clocks.compare(self.peers.name(), self.now, others)
    }
}

impl OwnersTime {
    /// A further clock stands in for the unknown ones, and so settles a disagreement.
    pub(crate) fn nearest(self, wall_ms: u64) -> u64 {
        wall_ms.clamp(self.least_ms, self.most_ms)
    }

    /// Whether a lifetime would begin well before its writer's time. Then the owners must be asked
    /// again: if one has had its clock corrected since its last answer, the key would end early.
    pub(crate) fn lags_behind(self, wall_ms: u64) -> bool {
        self.most_ms.saturating_add(JUMP_MS) < wall_ms
    }
}

impl Clocks {
    pub(super) fn note(&mut self, peer: Arc<str>, wall_ms: u64, sent: Time, now: Now) {
        self.samples.insert(peer, Sample { wall_ms, between: sent..now.mono, own_ms: now.wall_ms });
    }

    fn recent(&self, peer: &str, now: Now) -> Option<&Sample> {
        self.samples.get(peer).filter(|sample| {
            let age = now.mono.since(sample.between.end);
            let expected_ms = sample.own_ms.saturating_add(age.as_millis() as u64);
            age < SAMPLE_LIFE && expected_ms.abs_diff(now.wall_ms) <= JUMP_MS
        })
    }

    /// The time for timestamps: this node's, unless most other clocks contradict it. A write that is
    /// stamped far ahead would replace later ones that a rollback has kept from seeing it.
    pub(super) fn wall_ms(&self, now: Now) -> u64 {
        let passed =
            |then: Now| then.wall_ms.saturating_add(now.mono.since(then.mono).as_millis() as u64);
        let usual = self.usual.map(passed);
        usual.filter(|it| it.abs_diff(now.wall_ms) > TOLERANCE_MS as u64).unwrap_or(now.wall_ms)
    }

    /// Returns the clock that is furthest off. If most differ from this node's, it is that one.
    fn compare(&mut self, own: &str, now: Now, other_members: usize) -> Option<Trouble> {
        self.usual = None;
        let recent = self.samples.iter().filter(|(_, it)| now.mono < it.between.end + SAMPLE_LIFE);
        let mut leads: Vec<_> = recent.map(|(name, it)| (it.ahead_ms(now), &**name)).collect();
        // One other clock cannot show which of the two is wrong.
        if leads.len() < other_members.min(2) {
            return None;
        }
        leads.push((0, own));
        leads.sort_unstable();
        let middle = &leads[(leads.len() - 1) / 2..=leads.len() / 2];
        let usual = middle.iter().map(|(lead, _)| *lead).min_by_key(|lead| lead.unsigned_abs())?;
        let errors = leads.iter().map(|&(lead, name)| (lead.saturating_sub(usual), name));
        let agreeing = errors.clone().filter(|(error, _)| error.saturating_abs() <= TOLERANCE_MS);
        if leads.len() > 2 && 2 * agreeing.count() > leads.len() {
            self.usual = Some(Now { wall_ms: now.wall_ms.saturating_add_signed(usual), ..now });
        }
        let (ahead_ms, name) = errors.max_by_key(|(error, _)| error.unsigned_abs())?;
        (ahead_ms.saturating_abs() > TOLERANCE_MS)
            .then(|| Trouble::Clock { name: name.to_owned(), ahead_ms })
    }
}

impl Sample {
    /// What the clock may show at a later moment.
    fn clock_at(&self, moment: Time) -> RangeInclusive<u64> {
        let shown =
            |named_at| self.wall_ms.saturating_add(moment.since(named_at).as_millis() as u64);
        shown(self.between.end)..=shown(self.between.start)
    }

    /// The least difference from this node's clock that fits, so that a slow answer raises no alarm.
    fn ahead_ms(&self, now: Now) -> i64 {
        let clock = self.clock_at(now.mono);
        let nearest = now.wall_ms.clamp(*clock.start(), *clock.end());
        i64::try_from(nearest).unwrap_or(i64::MAX).saturating_sub_unsigned(now.wall_ms)
    }
}
