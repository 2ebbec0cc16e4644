//! The sums by which two members see whether they hold the same signed state.
//!
//! In a busy cluster, some change is always on its way, so the present sums hardly ever agree. Members
//! therefore compare them as of a *cut* a moment ago, with all later versions undone.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::time::{Now, Time};
use crate::wire::codec::{Decoded, Reader, put_u64, put_varint};

/// For this many probe periods after its arrival, a version can be undone. A version whose author's
/// clock is ahead counts after that, whatever the cut.
pub const UNDO_PERIODS: u32 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignedSums {
    pub all: u64,
    /// Without the services of members that are not live, which nodes forget at different times.
    pub live: u64,
}

#[derive(Debug, Default)]
pub struct SignedFingerprint {
    pub present: SignedSums,
    /// In the order of their arrival.
    recent: VecDeque<RecentVersion>,
}

/// What a peer has sent with its ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerSums {
    pub present: u64,
    pub cut_ms: u64,
    pub at_cut: SignedSums,
}

#[derive(Debug)]
struct RecentVersion {
    version: u64,
    added: u64,
    until: Time,
}

impl SignedFingerprint {
    /// The sums without the versions after a time of the wall clock.
    pub fn as_of(&self, cut_ms: u64) -> SignedSums {
        let later = self.recent.iter().filter(|step| step.version > cut_ms);
        let added = later.map(|step| step.added).fold(0, u64::wrapping_add);
        SignedSums {
            all: self.present.all.wrapping_sub(added),
            live: self.present.live.wrapping_sub(added),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.present.all == 0
    }

    /// The lowest cut that undoes nothing.
    pub fn newest(&self) -> u64 {
        self.recent.iter().map(|step| step.version).max().unwrap_or(0)
    }

    /// Notes what a new version has added to the sums.
    pub fn on_version(&mut self, version: u64, added: u64, now: Now, probe_period: Duration) {
        let memory = probe_period * UNDO_PERIODS;
        if version > cut_before(now, memory) {
            self.recent.push_back(RecentVersion { version, added, until: now.mono + memory });
        }
        if self.recent.len() > STEPS_MAX {
            self.recent.pop_front();
        }
    }

    pub fn expire(&mut self, now: Time) {
        while self.recent.pop_front_if(|step| step.until <= now).is_some() {}
    }

    /// A calm node whose members are all live sends a single sum.
    pub fn put(&self, out: &mut Vec<u8>, now: Now, probe_period: Duration) {
        put_u64(out, self.present.all);
        if self.recent.is_empty() && self.present.all == self.present.live {
            return;
        }

        let cut_ms = cut_before(now, probe_period);
        let at_cut = self.as_of(cut_ms);
        put_varint(out, cut_ms);
        put_u64(out, at_cut.all);
        put_u64(out, at_cut.live);
    }
}

impl PeerSums {
    pub fn decode(body: &[u8], now: Now, probe_period: Duration) -> Decoded<PeerSums> {
        let mut r = Reader::new(body);
        let present = r.u64("sum")?;
        if r.is_empty() {
            let at_cut = SignedSums { all: present, live: present };
            return Ok(PeerSums { present, cut_ms: cut_before(now, probe_period), at_cut });
        }

        let cut_ms = r.varint("cut")?;
        Ok(PeerSums {
            present,
            cut_ms,
            at_cut: SignedSums { all: r.u64("sum")?, live: r.u64("sum")? },
        })
    }
}

fn cut_before(now: Now, span: Duration) -> u64 {
    now.wall_ms.saturating_sub(span.as_millis() as u64)
}

/// Beyond this, the oldest version counts at once, which can cost a needless comparison.
const STEPS_MAX: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(1);

    fn at(millis: u64) -> Now {
        Now { mono: Time::from_millis(millis), wall_ms: millis }
    }

    /// A node that has got these versions at second 10. Each adds its own number.
    fn holding(versions: &[u64]) -> SignedFingerprint {
        let sum = versions.iter().sum();
        let mut own =
            SignedFingerprint { present: SignedSums { all: sum, live: sum }, recent: [].into() };
        versions.iter().for_each(|&version| own.on_version(version, version, at(10_000), PERIOD));
        own
    }

    fn agree(sender: &[u64], receiver: &[u64], now: Now) -> bool {
        let mut nodes = [sender, receiver].map(holding);
        nodes.iter_mut().for_each(|node| node.expire(now.mono));

        let mut body = Vec::new();
        nodes[0].put(&mut body, now, PERIOD);
        let theirs = PeerSums::decode(&body, now, PERIOD).unwrap();
        theirs.at_cut == nodes[1].as_of(theirs.cut_ms)
    }

    #[test]
    fn versions_on_their_way_make_no_difference_and_hide_none() {
        assert!(agree(&[8_000, 9_900], &[8_000, 9_950], at(10_000)));
        assert!(agree(&[1_000], &[1_000, 9_950], at(10_000)));
        assert!(!agree(&[8_000, 9_900], &[9_950], at(10_000)));
    }

    #[test]
    fn a_version_from_the_future_counts_after_a_few_periods() {
        assert!(agree(&[86_400_000], &[], at(13_000)));
        assert!(!agree(&[86_400_000], &[], at(14_000)));
    }
}
