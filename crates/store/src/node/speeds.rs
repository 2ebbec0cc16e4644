//! Judges whether the disk of this member is far slower than the others, and knows their verdicts.
//!
//! Each member judges only itself, and says so in its answers, so all nodes avoid the same one. It
//! holds a low estimate of its own commits against high ones of the others, so equal disks never
//! count as slow. A verdict only guides requests: a slow member still votes, and leads if it is asked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;

use super::stopwatch::Stopwatch;
use crate::io::SlowDisk;
use crate::message::Speed;
use crate::ring::{Member, Ring};

pub(crate) struct Speeds {
    pub(crate) own: Stopwatch,
    name: Arc<str>,
    /// How long the commits of each other member take, and when it has said so.
    others: BTreeMap<Arc<str>, (Duration, Time)>,
    /// Empty while all is well.
    verdicts: BTreeMap<Arc<str>, Verdict>,
    /// The reviews that have found this disk slow, and the figures of the last one.
    strikes: u32,
    figures: SlowDisk,
    last_strike: Time,
    /// The reviews in a row that have found it fast since then.
    acquittals: u32,
    last_review: Time,
}

#[derive(Clone, Copy, PartialEq)]
enum Verdict {
    Slow,
    Recovered { at: Time },
}

/// A disk is slow if its commits take so many times as long as usual, and the margin on top.
const FACTOR: u32 = 4;
const MARGIN: Duration = Duration::from_millis(20);
const STRIKES_TO_AVOID: u32 = 2;
const STRIKES_TO_REPORT: u32 = 6;
const ACQUITTALS_TO_RETURN: u32 = 5;
/// Older commits and answers say nothing about the present.
const RECENT: Duration = Duration::from_secs(3);
/// A verdict ends after so long without a strike, also if too few commits run to acquit the disk.
const VERDICT_LIFE: Duration = Duration::from_secs(60);
/// For so long after its recovery, a member gets its partitions back although they are busy.
const RETURN: Duration = Duration::from_secs(2);

impl Speeds {
    pub(super) fn new(name: &str) -> Speeds {
        Speeds {
            own: Stopwatch::default(),
            name: name.into(),
            others: BTreeMap::new(),
            verdicts: BTreeMap::new(),
            strikes: 0,
            figures: SlowDisk::default(),
            last_strike: Time::ZERO,
            acquittals: 0,
            last_review: Time::ZERO,
        }
    }

    pub(crate) fn is_slow(&self, name: &str) -> bool {
        self.verdicts.get(name) == Some(&Verdict::Slow)
    }

    pub(crate) fn has_just_recovered(&self, name: &str) -> bool {
        matches!(self.verdicts.get(name), Some(Verdict::Recovered { .. }))
    }

    /// Present once this disk has been slow for too long to be a hiccup.
    pub(super) fn trouble(&self) -> Option<SlowDisk> {
        (self.strikes >= STRIKES_TO_REPORT).then_some(self.figures)
    }

    /// What this node says in its answers. An idle one says nothing.
    pub(super) fn to_tell(&self, now: Time) -> Option<Speed> {
        let is_slow = self.strikes >= STRIKES_TO_AVOID;
        let commit_ms = self.own.at_most(now).as_millis() as u64;
        (is_slow || self.own.idle_for(now) < RECENT).then_some(Speed { commit_ms, is_slow })
    }

    pub(super) fn note(&mut self, name: &Arc<str>, speed: Option<Speed>, now: Time) {
        if speed.is_some_and(|speed| speed.is_slow) {
            self.verdicts.insert(Arc::clone(name), Verdict::Slow);
        } else if self.is_slow(name) {
            self.verdicts.insert(Arc::clone(name), Verdict::Recovered { at: now });
        }

        if let Some(speed) = speed.filter(|_| *name != self.name) {
            let time = Duration::from_millis(speed.commit_ms).min(VERDICT_LIFE);
            self.others.insert(Arc::clone(name), (time, now));
        }
    }

    /// Call it once a second. It returns the members whose answers the next review needs.
    pub(crate) fn review<'r>(&mut self, ring: &'r Ring, now: Time) -> Vec<&'r Member> {
        self.others.retain(|_, (_, told)| now.since(*told) < RECENT);
        self.verdicts.retain(|name, verdict| match *verdict {
            Verdict::Slow => ring.members().any(|member| member.name == *name),
            Verdict::Recovered { at } => now.since(at) < RETURN,
        });

        // Without a new commit, the same hiccup would be counted again.
        let idle = self.own.idle_for(now);
        if idle < now.since(std::mem::replace(&mut self.last_review, now)) {
            self.judge(now);
        }
        if now.since(self.last_strike) >= VERDICT_LIFE {
            self.strikes = 0;
        }
        self.note(&Arc::clone(&self.name), self.to_tell(now), now);

        let is_in_doubt = idle < RECENT && self.own.at_least() > MARGIN / 2;
        ring.members().filter(|member| is_in_doubt || self.is_slow(&member.name)).collect()
    }

    fn judge(&mut self, now: Time) {
        let own = self.own.at_least();
        let mut others = Vec::from_iter(self.others.values().map(|(time, _)| *time));
        others.sort_unstable();
        let usual = others.get(others.len() / 2).copied();
        let limit = FACTOR * usual.unwrap_or_default() + MARGIN;

        // Separate hiccups do not add up to a report.
        if own <= limit && self.strikes < STRIKES_TO_REPORT {
            self.strikes = self.strikes.min(STRIKES_TO_AVOID);
        }

        match usual {
            Some(usual) if own > limit => {
                self.strikes = self.strikes.saturating_add(1);
                self.last_strike = now;
                self.acquittals = 0;
                self.figures =
                    SlowDisk { own_ms: own.as_millis() as u64, usual_ms: usual.as_millis() as u64 };
            }
            None if own > limit => {}
            _ if self.strikes < STRIKES_TO_AVOID => self.strikes = 0,
            // Otherwise the lead would come and go with a disk that is close to the limit.
            _ if own > limit / 2 => self.acquittals = 0,
            _ if self.acquittals + 1 < ACQUITTALS_TO_RETURN => self.acquittals += 1,
            _ => self.strikes = 0,
        }
    }
}
