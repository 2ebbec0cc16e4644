//! What a data directory remembers of its seeds, so that its data enters only its own cluster.

use std::collections::VecDeque;

use crate::limits::SEEDS_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes};

/// The seeds that have led to this node's cluster, as they were typed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeedHistory {
    life: Life,
    /// The oldest first.
    former: VecDeque<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Life {
    /// The node has synced with no other member, and has started no cluster beside other seeds.
    #[default]
    Alone,
    InCluster,
    /// The directory has members but no history, as those of release 0.9 do.
    Unrecorded,
}

/// Beyond this number, the oldest former seed is forgotten.
const FORMER_MAX: usize = 2 * SEEDS_MAX;

impl SeedHistory {
    pub(crate) fn unrecorded() -> SeedHistory {
        SeedHistory { life: Life::Unrecorded, ..SeedHistory::default() }
    }

    pub(crate) fn in_cluster() -> SeedHistory {
        SeedHistory { life: Life::InCluster, ..SeedHistory::default() }
    }

    pub(crate) fn has_only_run_alone(&self) -> bool {
        self.life == Life::Alone
    }

    pub(crate) fn is_unrecorded(&self) -> bool {
        self.life == Life::Unrecorded
    }

    /// A directory without a history takes its present seeds for former ones.
    pub(crate) fn is_former(&self, seed: &str) -> bool {
        self.is_unrecorded() || self.former.iter().any(|former| former == seed)
    }

    /// The node is in a cluster, to which these seeds lead. Returns whether that is news.
    pub(crate) fn record(&mut self, seeds: Vec<String>) -> bool {
        let mut is_news = std::mem::replace(&mut self.life, Life::InCluster) != Life::InCluster;
        for seed in seeds {
            if !self.is_former(&seed) {
                self.former.push_back(seed);
                is_news = true;
            }
        }

        self.former.drain(..self.former.len().saturating_sub(FORMER_MAX));
        is_news
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        assert!(!self.is_unrecorded(), "the present seeds are adopted first");
        out.push(u8::from(self.life == Life::InCluster));
        self.former.iter().for_each(|seed| put_bytes(out, seed.as_bytes()));
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Decoded<SeedHistory> {
        let life = match r.u8("life")? {
            0 => Life::Alone,
            1 => Life::InCluster,
            _ => return Err(DecodeError::Invalid("life")),
        };

        let mut former = VecDeque::new();
        while !r.is_empty() {
            former.push_back(r.text(usize::MAX, "former seed")?.to_owned());
        }
        Ok(SeedHistory { life, former })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;

    #[test]
    fn a_directory_without_a_history_adopts_its_seeds_only_once() {
        let mut history = SeedHistory::unrecorded();
        assert!(history.is_former("a:1") && history.record(vec!["a:1".to_owned()]));
        assert!(history.is_former("a:1") && !history.is_former("b:1"));
        assert!(!history.record(vec!["a:1".to_owned()]));
    }

    #[test]
    fn the_latest_seeds_are_stored_and_any_bytes_are_read_without_a_panic() {
        let (mut history, mut rng) = (SeedHistory::default(), Rng::from_u64(1));
        for number in 0..300 {
            history.record(vec![format!("seed-{number}:7946")]);
            let mut bytes = Vec::new();
            history.put(&mut bytes);
            assert_eq!(SeedHistory::read(&mut Reader::new(&bytes)).as_ref(), Ok(&history));

            let place = rng.index(bytes.len());
            bytes[place] ^= 1 << rng.index(8);
            assert_ne!(SeedHistory::read(&mut Reader::new(&bytes)).as_ref(), Ok(&history));
        }
        assert!(history.is_former("seed-172:7946") && !history.is_former("seed-171:7946"));
    }
}
