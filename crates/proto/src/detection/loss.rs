//! Measures how many round trips of this node are lost.
//!
//! Loss in either direction spoils a round trip for both ends, so a member that many probers miss
//! also misses them. It can therefore measure that itself, at the same cost in a cluster of any
//! size, and nobody else's word is needed.

use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;

/// A member has this tag while its loss is heavy.
pub(crate) const LOSSY_TAG: &str = ".lossy";
/// A measurement has eight volleys of this many pings, to as many members if there are enough.
pub(crate) const VOLLEY: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LossLevel {
    #[default]
    Slight,
    /// A quarter of the round trips are lost.
    Marked,
    /// Three fifths are lost, so clients can hardly use this host.
    Heavy,
}

#[derive(Debug, Default)]
pub(crate) struct LossMeter {
    /// One bit for each of the last successful probes, set if its first ping was not enough.
    misses: u8,
    /// The same, set if it was. A node that has just started has neither misses nor hits.
    hits: u8,
    level: LossLevel,
    last_reading: LossLevel,
    rests_until: Time,
    sampling: Option<Sampling>,
}

#[derive(Debug)]
struct Sampling {
    /// The number in all its pings.
    seq: u16,
    peers: Vec<PingTally>,
    volleys: usize,
    next: Time,
}

#[derive(Debug)]
struct PingTally {
    member: NodeId,
    sent: u32,
    answered: u32,
    by_volley: [u8; VOLLEYS],
}

const VOLLEYS: usize = 8;
/// This many misses among eight probes start a measurement.
const MISSES_SUSPICIOUS: u32 = 6;
/// The probe periods between two measurements, with and without loss.
const REST_WITH_LOSS: u32 = 20;
const REST_WITHOUT_LOSS: u32 = 60;

impl LossMeter {
    pub(crate) fn level(&self) -> LossLevel {
        self.level
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        self.sampling.as_ref().map_or(Time::NEVER, |sampling| sampling.next)
    }

    pub(crate) fn on_probe_succeeded(&mut self, has_missed_first: bool) {
        self.misses = self.misses << 1 | u8::from(has_missed_first);
        self.hits = self.hits << 1 | u8::from(!has_missed_first);
    }

    /// How many of the last eight successful probes needed only their first ping.
    pub(crate) fn recent_hits(&self) -> u32 {
        self.hits.count_ones()
    }

    pub(crate) fn wants_sample(&self, local_health: u32, now: Time) -> bool {
        // A node in bad local health probes so slowly that it would need minutes for all misses.
        let enough = MISSES_SUSPICIOUS.saturating_sub(local_health).max(1);
        let is_suspicious = self.misses.count_ones() >= enough
            || self.level.max(self.last_reading) > LossLevel::Slight;
        is_suspicious && self.sampling.is_none() && self.rests_until <= now
    }

    pub(crate) fn begin(&mut self, members: impl Iterator<Item = NodeId>, seq: u16, now: Time) {
        let peers = members
            .map(|member| PingTally { member, sent: 0, answered: 0, by_volley: [0; VOLLEYS] })
            .collect();
        self.sampling = Some(Sampling { seq, peers, volleys: 0, next: now });
    }

    /// After a pause of this process, the answers may still wait in its socket.
    pub(crate) fn cancel(&mut self) {
        self.sampling = None;
    }

    pub(crate) fn on_ack(&mut self, seq: u16, sender: NodeId) {
        if let Some(sampling) = self.sampling.as_mut().filter(|sampling| sampling.seq == seq)
            && let Some(peer) = sampling.peers.iter_mut().find(|peer| peer.member == sender)
            && peer.answered < peer.sent
        {
            peer.answered += 1;
            peer.by_volley[sampling.volleys - 1] += 1;
        }
    }

    /// Returns the pings that are due, each with its number.
    pub(crate) fn advance(&mut self, period: Duration, now: Time) -> Vec<(NodeId, u16)> {
        let Some(sampling) = self.sampling.as_mut().filter(|sampling| sampling.next <= now) else {
            return Vec::new();
        };
        if sampling.volleys == VOLLEYS {
            let reading = sampling.reading();
            self.conclude(reading, period, now);
            return Vec::new();
        }

        sampling.volleys += 1;
        sampling.next = now + if sampling.volleys == VOLLEYS { period } else { period / 2 };
        let turns = (0..sampling.peers.len()).cycle().take(VOLLEY);
        let ping = |turn: usize| {
            sampling.peers[turn].sent += 1;
            (sampling.peers[turn].member, sampling.seq)
        };
        turns.map(ping).collect()
    }

    fn conclude(&mut self, reading: LossLevel, period: Duration, now: Time) {
        // It takes two readings, because a short outage during one looks like loss.
        let last = std::mem::replace(&mut self.last_reading, reading);
        self.level = self.level.clamp(reading.min(last), reading.max(last));
        self.sampling = None;

        if reading == self.level {
            let has_loss = reading > LossLevel::Slight;
            self.rests_until =
                now + period * if has_loss { REST_WITH_LOSS } else { REST_WITHOUT_LOSS };
        }
    }
}

impl Sampling {
    fn reading(&self) -> LossLevel {
        // A member that never answers is dead or behind a cut, which is no loss.
        let heard = || self.peers.iter().filter(|peer| peer.answered > 0);
        let sent: u32 = heard().map(|peer| peer.sent).sum();
        let answered: u32 = heard().map(|peer| peer.answered).sum();

        // Answers that only stop, or only start, show a cut that has begun or ended meanwhile.
        let is_step = |peer: &PingTally| {
            peer.by_volley.is_sorted() || peer.by_volley.iter().rev().is_sorted()
        };
        if heard().all(is_step) {
            return LossLevel::Slight;
        }

        // If only a few members are affected, the fault is theirs.
        let affected = heard().filter(|peer| peer.answered * 8 <= peer.sent * 7).count();
        if affected * 2 <= heard().count() || answered * 4 > sent * 3 {
            LossLevel::Slight
        } else if affected == 1 || answered * 5 > sent * 2 {
            LossLevel::Marked
        } else {
            LossLevel::Heavy
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LossLevel::{Heavy, Marked, Slight};
    use super::*;

    /// Each member answers in this many volleys.
    fn measure(meter: &mut LossMeter, answers: &[usize]) -> LossLevel {
        measure_in_order(meter, answers, [4, 7, 2, 5, 0, 3, 6, 1])
    }

    fn measure_in_order(
        meter: &mut LossMeter,
        answers: &[usize],
        order: [usize; VOLLEYS],
    ) -> LossLevel {
        meter.begin((0..answers.len() as u128).map(NodeId::from_u128), 7, Time::ZERO);
        for volley in 0..=VOLLEYS {
            for (member, seq) in meter.advance(Duration::from_secs(1), meter.next_deadline()) {
                if order[..answers[member.as_u128() as usize]].contains(&volley) {
                    meter.on_ack(seq, member);
                }
            }
        }
        meter.level()
    }

    #[test]
    fn only_loss_with_most_of_the_members_that_answer_is_that_of_this_node() {
        let cases: [(&[usize], _); 7] = [
            (&[2, 1, 0, 3, 2, 1, 2, 4], Heavy),
            (&[5, 6, 4, 5, 7, 5, 3, 6], Marked),
            (&[0, 0, 0, 0, 0, 0, 8, 8], Slight),
            (&[1, 1, 8, 8], Slight),
            (&[0, 0], Slight),
            (&[2], Marked),
            (&[], Slight),
        ];
        for (answers, expected) in cases {
            let mut meter = LossMeter::default();
            measure(&mut meter, answers);
            assert_eq!(measure(&mut meter, answers), expected, "{answers:?}");
        }
    }

    #[test]
    fn a_cut_that_begins_in_one_reading_and_ends_in_the_next_is_no_loss() {
        let mut meter = LossMeter::default();
        measure_in_order(&mut meter, &[2; 8], [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(measure_in_order(&mut meter, &[2; 8], [7, 6, 5, 4, 3, 2, 1, 0]), Slight);
    }

    #[test]
    fn one_reading_changes_nothing() {
        let mut meter = LossMeter::default();
        let levels = [2, 8, 2, 2, 8, 2, 8, 8].map(|answers| measure(&mut meter, &[answers; 8]));
        assert_eq!(levels, [Slight, Slight, Slight, Heavy, Heavy, Heavy, Heavy, Slight]);
    }
}
