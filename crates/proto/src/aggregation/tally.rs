//! One aggregate on one node: the node's contribution, the present epoch, and the result of the
//! last one.

use std::collections::BTreeMap;
use std::time::Duration;

use super::averaging::Averaging;
use super::bucket::{BLOCK, bucket_of, place, value_of};
use super::message::{AverageExchange, Component, Extreme};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::Contribution;
use crate::limits::AGGREGATE_PEERS_MAX;

/// A cluster that never stops growing still gets a result after this many epochs.
const SKIPPED_MAX: u32 = 10;

/// The result of an aggregate, as one node knows it.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The number of the computation. The cluster repeats it continuously.
    pub epoch: u64,
    /// False while the first epoch is in progress; the values may still be far off.
    pub settled: bool,
    /// Time since the epoch began. The contributions are those of that moment.
    pub age: Duration,
    /// Number of live members at that time.
    pub population: usize,
    /// Number of contributors.
    pub count: f64,
    /// The sum of all contributions.
    pub sum: f64,
    /// Their mean.
    pub mean: f64,
    /// Their variance.
    pub variance: f64,
    /// The smallest contribution.
    pub min: Option<Extreme>,
    /// The largest contribution.
    pub max: Option<Extreme>,
    /// The largest relative difference between the sum of this node and those of its last three
    /// peers. The remaining error is about half of it.
    pub error: f64,
    /// Buckets with their shares of the population, ascending.
    distribution: Vec<(i32, f64)>,
}

impl Outcome {
    /// The smallest value that at least a share `q` (0 to 1) of the contributions does not exceed,
    /// within [`ACCURACY`](super::bucket::ACCURACY) of a contribution. `None` if nobody contributes
    /// to the distribution.
    pub fn quantile(&self, q: f64) -> Option<f64> {
        let counts =
            self.distribution.iter().map(|&(b, share)| (b, share * self.population as f64));
        let all = libm::round(counts.clone().map(|(_, count)| count).sum());
        // The nearest rank, minus a half because averaging leaves small errors.
        let rank = libm::ceil(q.clamp(0.0, 1.0) * all - 1e-9).max(1.0) - 0.5;
        let mut below = 0.0;
        counts
            .map(|(bucket, count)| {
                below += count;
                (bucket, below)
            })
            .find(|(_, below)| *below >= rank)
            .map(|(bucket, _)| value_of(bucket))
    }
}

#[derive(Clone, Debug)]
pub struct Tally {
    own: Option<Contribution>,
    /// When the contribution was set, and how long it counts.
    lifetime: Option<(Time, Duration)>,
    epoch: u64,
    began: Time,
    /// The number of members in the first round of the epoch.
    population: usize,
    /// The epochs in a row whose result was not used.
    skipped: u32,
    rounds: u32,
    /// Whether the result of the epoch is final. The node still answers peers.
    closed: bool,
    /// Whether the epoch before had a contribution. If this one has none, the others must learn that.
    follows_result: bool,
    parts: BTreeMap<Component, Averaging>,
    low: Option<Extreme>,
    high: Option<Extreme>,
    gaps: [f64; 3],
    last: Option<(Outcome, Time)>,
}

/// Rounds of an epoch. The variance falls to 30 % in each round, so after `3 ln n` rounds all nodes
/// are within a thousandth. The other rounds allow for the start of the epoch and for loss.
pub fn rounds_of_epoch(n: usize) -> u32 {
    8 + libm::ceil(3.0 * libm::log(n.max(2) as f64)) as u32
}

impl Tally {
    pub fn new(own: Option<Contribution>, epoch: u64, me: NodeId, now: Time) -> Tally {
        let mut tally = Tally {
            own,
            lifetime: None,
            epoch,
            began: now,
            population: 0,
            skipped: 0,
            rounds: 0,
            closed: false,
            follows_result: false,
            parts: BTreeMap::new(),
            low: None,
            high: None,
            gaps: [f64::INFINITY; 3],
            last: None,
        };
        tally.begin(epoch, me, now);
        tally
    }

    pub fn own(&self) -> Option<Contribution> {
        self.own
    }

    /// Changes the contribution from the next epoch on.
    pub fn contribute(&mut self, own: Option<Contribution>) {
        (self.own, self.lifetime) = (own, None);
    }

    /// Withdraws the present contribution after this time.
    pub fn limit(&mut self, lifetime: Duration, now: Time) {
        self.lifetime = Some((now, lifetime));
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub fn began(&self) -> Time {
        self.began
    }

    /// Ends the present epoch and starts another. Its result is kept if the epoch was far enough
    /// advanced.
    pub fn next(&mut self, epoch: u64, me: NodeId, population: usize, now: Time) {
        if 3 * self.rounds >= 2 * rounds_of_epoch(population) {
            self.close(population, now);
        }
        self.begin(epoch, me, now);
    }

    /// Makes the present estimate the result of the epoch.
    pub fn close(&mut self, population: usize, now: Time) {
        if std::mem::replace(&mut self.closed, true) {
            return;
        }
        if self.low.is_none() {
            self.last = None;
            return;
        }
        // The sum is the mean times the population, and the mean lacks members that came late.
        let has_grown = 100 * population > 101 * self.population;
        if has_grown && self.last.is_some() && self.skipped < SKIPPED_MAX {
            self.skipped += 1;
            return;
        }
        self.skipped = 0;
        let outcome = Outcome { settled: true, ..self.estimate(population, now) };
        self.last = Some((outcome, self.began));
    }

    fn begin(&mut self, epoch: u64, me: NodeId, now: Time) {
        if self.lifetime.is_some_and(|(set, lifetime)| now.since(set) >= lifetime) {
            self.own = None;
        }
        self.epoch = epoch;
        self.began = now;
        self.rounds = 0;
        self.closed = false;
        self.follows_result = self.low.is_some();
        self.gaps = [f64::INFINITY; 3];
        self.parts.clear();
        let own = self.own.map(|own| Extreme { value: own.value, who: me });
        (self.low, self.high) = (own, own);
        let scalars =
            self.own.map_or(vec![0.0; 3], |own| vec![1.0, own.value, own.value * own.value]);
        self.parts.insert(Component::Scalars, Averaging::new(scalars));
        if let Some(own) = self.own.filter(|own| own.quantiles) {
            let (block, at) = place(bucket_of(own.value));
            let mut counts = vec![0.0; BLOCK as usize];
            counts[at] = 1.0;
            self.parts.insert(Component::Block(block), Averaging::new(counts));
        }
    }

    /// Starts another round. Returns false if the epoch is over.
    pub fn round(&mut self, population: usize) -> bool {
        if self.rounds >= rounds_of_epoch(population) {
            return false;
        }
        if self.rounds == 0 {
            self.population = population;
        }
        self.rounds += 1;
        true
    }

    /// Whether this node has to start the next epoch. Of the last numbers, the smallest does that.
    pub fn goes_on(&self, me: NodeId) -> bool {
        self.own.is_some() || self.low.is_some_and(|low| low.who == me)
    }

    pub fn is_empty(&self) -> bool {
        self.low.is_none() && self.last.is_none()
    }

    /// Whether the node has to exchange values.
    pub fn is_in_progress(&self) -> bool {
        (self.low.is_some() || self.follows_result) && !self.closed
    }

    pub fn parts(&self) -> impl Iterator<Item = Component> + '_ {
        self.parts.keys().copied()
    }

    /// Peers that have not answered about a component.
    pub fn waiting(&self, part: Component) -> impl Iterator<Item = NodeId> + '_ {
        self.parts.get(&part).into_iter().flat_map(Averaging::waiting)
    }

    /// The request to a peer for a component.
    pub fn ask(&mut self, name: &str, part: Component, peer: NodeId) -> Option<AverageExchange> {
        let averaging = self.parts.get_mut(&part)?;
        let number = averaging.begin(peer);
        let values = averaging.estimate().iter().map(|v| part.rounded(*v)).collect();
        Some(self.exchange(name, part, number, values))
    }

    /// The answer to a peer's request of this epoch.
    pub fn answer(&mut self, asked: &AverageExchange, peer: NodeId) -> Option<AverageExchange> {
        self.merge_extremes(asked.low, asked.high);
        let part = asked.part;
        let averaging =
            self.parts.entry(part).or_insert_with(|| Averaging::new(vec![0.0; part.width()]));
        if averaging.peers() >= AGGREGATE_PEERS_MAX {
            return None;
        }
        let round = |v| part.rounded(v);
        let flow = averaging.answer(peer, asked.number, &asked.values, round)?.to_vec();
        Some(self.exchange(&asked.name, part, asked.number, flow))
    }

    /// Processes an answer of this epoch.
    pub fn settle(&mut self, answer: &AverageExchange, peer: NodeId) {
        self.merge_extremes(answer.low, answer.high);
        let Some(averaging) = self.parts.get_mut(&answer.part) else { return };
        let Some(differed) = averaging.settle(peer, answer.number, &answer.values) else { return };
        if answer.part == Component::Scalars {
            let mine = averaging.estimate()[1];
            let (off, larger) =
                (libm::fabs(differed[1]), libm::fabs(mine) + libm::fabs(differed[1]));
            self.gaps.rotate_right(1);
            self.gaps[0] = if off == 0.0 { 0.0 } else { off / larger };
        }
    }

    pub fn remove_peer(&mut self, peer: NodeId) {
        self.parts.values_mut().for_each(|averaging| averaging.remove_peer(peer));
    }

    /// The result of the last epoch or, during the first one, the present estimate.
    pub fn outcome(&self, population: usize, now: Time) -> Outcome {
        match &self.last {
            Some((outcome, began)) => Outcome { age: now.since(*began), ..outcome.clone() },
            None => self.estimate(population, now),
        }
    }

    fn estimate(&self, population: usize, now: Time) -> Outcome {
        let scalars =
            self.parts.get(&Component::Scalars).map_or(&[0.0; 3][..], Averaging::estimate);
        let n = population as f64;
        let (count, sum) = (scalars[0] * n, scalars[1] * n);
        let mean = if scalars[0] > 0.0 { scalars[1] / scalars[0] } else { 0.0 };
        let squares = if scalars[0] > 0.0 { scalars[2] / scalars[0] } else { 0.0 };
        Outcome {
            epoch: self.epoch,
            settled: false,
            age: now.since(self.began),
            population,
            count,
            sum,
            mean,
            variance: (squares - mean * mean).max(0.0),
            min: self.low,
            max: self.high,
            // A node that is alone has no peer from which it could differ.
            error: if population <= 1 { 0.0 } else { self.gaps.iter().fold(0.0, |a, b| a.max(*b)) },
            distribution: self.distribution(),
        }
    }

    fn distribution(&self) -> Vec<(i32, f64)> {
        let mut shares = Vec::new();
        for (part, averaging) in &self.parts {
            let Component::Block(block) = part else { continue };
            for (at, share) in averaging.estimate().iter().enumerate() {
                if *share > 0.0 {
                    shares.push((block * BLOCK + at as i32, *share));
                }
            }
        }
        shares.sort_unstable_by_key(|(bucket, _)| *bucket);
        shares
    }

    /// Merges extremes. Of equal values the one with the lower identity counts.
    fn merge_extremes(&mut self, low: Option<Extreme>, high: Option<Extreme>) {
        for other in [low, high].into_iter().flatten() {
            let least = self.low.get_or_insert(other);
            if (other.value, other.who) < (least.value, least.who) {
                *least = other;
            }
            let greatest = self.high.get_or_insert(other);
            let above = other.value > greatest.value;
            if above || other.value == greatest.value && other.who < greatest.who {
                *greatest = other;
            }
        }
    }

    fn exchange(
        &self,
        name: &str,
        part: Component,
        number: u64,
        values: Vec<f64>,
    ) -> AverageExchange {
        let (low, high) = match part {
            Component::Scalars => (self.low, self.high),
            Component::Block(_) => (None, None),
        };
        AverageExchange { name: name.into(), epoch: self.epoch, number, part, values, low, high }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_node_returns_its_own_value() {
        let me = NodeId::from_u128(1);
        let own = Some(Contribution { value: -4.0, quantiles: true });
        let tally = Tally::new(own, 1, me, Time::ZERO);
        let outcome = tally.outcome(1, Time::ZERO + Duration::from_secs(3));
        assert_eq!((outcome.count, outcome.sum, outcome.mean), (1.0, -4.0, -4.0));
        assert_eq!((outcome.variance, outcome.error), (0.0, 0.0));
        assert_eq!(outcome.age, Duration::from_secs(3));
        assert_eq!(outcome.min, Some(Extreme { value: -4.0, who: me }));
        let median = outcome.quantile(0.5).unwrap();
        assert!((median / -4.0 - 1.0).abs() <= 0.011, "{median}");
    }
}
