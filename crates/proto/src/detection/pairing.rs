//! Decides who probes whom, so that every member is probed once in each period.
//!
//! All nodes order the members alike and number the periods by the time of day. In one period, each
//! node probes the member at the same distance after itself. Nodes whose lists or clocks differ draw
//! other distances, which is no worse than a random choice.

use std::time::Duration;

use crate::base::hash::{HashKey, domain};

#[derive(Debug, Default)]
pub struct Pairing {
    /// The number of the period of the last probe.
    last: Option<u64>,
}

impl Pairing {
    /// The number of the present period. It is `None` unless the last probe was in the period before,
    /// because a clock that stands or a node that skips periods could keep naming the same target.
    pub fn advance(&mut self, wall_ms: u64, period: Duration) -> Option<u64> {
        let number = (Duration::from_millis(wall_ms).as_nanos() / period.as_nanos()) as u64;
        (self.last.replace(number)?.checked_add(1) == Some(number)).then_some(number)
    }
}

/// The distance from 1 to `peers` for a period. `list` is a digest of the members.
///
/// A pass of `peers` periods has each distance once, so a node also probes each of its peers in turn.
pub fn distance(key: &HashKey, list: u64, peers: usize, period: u64) -> usize {
    assert!(peers > 0, "a node without peers probes nobody");
    let peers = peers as u64;
    let draw = |pass: &[u8]| key.wide(domain::PAIRING, &[&list.to_le_bytes(), pass]) as u64;
    let mut step = draw(&[]) % peers;
    while greatest_common_divisor(step, peers) != 1 {
        step += 1;
    }
    let first = draw(&[0]) % peers + draw(&(period / peers).to_le_bytes()) % TURNS_MOVED;
    let turn = first + period % peers;
    1 + (step * turn % peers) as usize
}

/// A pass begins up to this many turns later. Otherwise the same few nodes would always get the
/// acks that carry coordinates.
const TURNS_MOVED: u64 = 16;

fn greatest_common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_has_each_distance_once() {
        let key = HashKey::for_cluster("c");
        for peers in (1..40).chain([210, 999]) {
            for pass in [0, 1, 1_800_000, u64::MAX / 1000] {
                let periods = (0..peers as u64).map(|at| pass * peers as u64 + at);
                let mut all: Vec<_> = periods.map(|it| distance(&key, 7, peers, it)).collect();
                all.sort_unstable();
                assert!(all.into_iter().eq(1..=peers), "{peers} peers, pass {pass}");
            }
        }
    }

    #[test]
    fn different_lists_of_one_size_agree_only_by_chance() {
        let key = HashKey::for_cluster("c");
        let agrees = |&it: &u64| distance(&key, it, 49, it) == distance(&key, it + 1, 49, it);
        let agreements = (0..49_000).filter(agrees).count();
        assert!((500..2000).contains(&agreements), "{agreements}, and 1,000 by chance");
    }

    #[test]
    fn a_clock_that_stands_or_jumps_names_no_period() {
        let mut pairing = Pairing::default();
        let numbers = [4000, 5000, 5999, 6000, 2000, 3000, 5000]
            .map(|wall_ms| pairing.advance(wall_ms, Duration::from_secs(1)));
        assert_eq!(numbers, [None, Some(5), None, Some(6), None, Some(3), None]);
    }
}
