//! The probability that all members have all updates after a period without new ones.
//!
//! It uses the forecast of `flow::forecast`. For a proof, use a certificate.

use std::time::Duration;

use crate::flow::forecast::RoundForecast;

/// A forecast for push gossip can be too low by this many rounds (see `flow::forecast`).
const FORECAST_LOW: u32 = 1;

/// Rounds without a new update after which all members have everything that was first sent before
/// them, with probability `p`.
///
/// If a node has received nothing new for as long as updates need to reach all members, then it has
/// everything sent earlier, or it is the exception that the forecast allows for. This holds for
/// every member, even for the writer itself; other members receive the update later and wait
/// longer.
pub fn rounds_needed(rounds: RoundForecast, p: f64) -> u32 {
    rounds.quantile(p) + FORECAST_LOW
}

/// The probability after `quiet` rounds without a new update. It is below `p` if there were fewer
/// than `rounds_needed(p)`.
pub fn probability(rounds: RoundForecast, quiet: u32) -> f64 {
    let Some(counted) = quiet.checked_sub(FORECAST_LOW) else { return 0.0 };
    let unaware = rounds.unaware().nth(counted as usize).unwrap_or(0.0);
    libm::exp(-unaware)
}

/// The highest probability that gossip alone misses a member. Each of `nodes` members is sent
/// `sends` copies on average, of which a share is lost, and it receives none with probability
/// e^-copies (Demers et al. 1987).
pub fn missed(rounds: RoundForecast, sends: u32) -> f64 {
    let copies = f64::from(sends) * (1.0 - rounds.loss);
    (rounds.nodes as f64 * libm::exp(-copies)).min(1.0)
}

/// How often a node compares its state with a peer, in rounds. The first comparison that arrives
/// repairs a node that gossip missed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Comparing {
    pub every: u32,
}

impl Comparing {
    /// The probability that all comparisons in this many rounds were lost.
    fn all_lost(self, loss: f64, rounds: u32) -> f64 {
        libm::pow(loss, f64::from(rounds / self.every.max(1)))
    }
}

/// A period without new updates, and what it means.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quiet {
    /// Time since members or state last changed on this node.
    pub lasted: Duration,
    pub rounds: u32,
    /// Rounds after which `likely` is true. `None` if no period is long enough, because gossip
    /// alone misses members too often.
    pub rounds_needed: Option<u32>,
    /// The probability that all members have all earlier updates.
    pub probability: f64,
    /// Whether the probability has reached [`LIKELY`].
    pub likely: bool,
}

/// The probability that counts as likely.
pub const LIKELY: f64 = 0.99;
/// Assumed packet loss, which few networks reach.
pub const LOSS_ASSUMED: f64 = 0.1;

/// Longer periods are not considered.
const ROUNDS_CONSIDERED: u32 = 1_000;

/// Evaluates a period without new updates of length `lasted`, with rounds of length `tick`.
/// `comparing` is `None` if there is only gossip.
pub fn quiet(
    rounds: RoundForecast,
    sends: u32,
    comparing: Option<Comparing>,
    lasted: Duration,
    tick: Duration,
) -> Quiet {
    let passed = (lasted.as_nanos() / tick.as_nanos().max(1)).min(1_000_000) as u32;
    let missed = missed(rounds, sends);
    // Comparisons count only after gossip has had time to reach all members.
    let gossip_rounds = rounds_needed(rounds, LIKELY);
    let probability_after = |quiet: u32| {
        let compared = quiet.saturating_sub(gossip_rounds);
        let unrepaired =
            comparing.map_or(1.0, |comparing| comparing.all_lost(rounds.loss, compared));
        (probability(rounds, quiet) - missed * unrepaired).max(0.0)
    };
    let rounds_needed = (0..ROUNDS_CONSIDERED).find(|&quiet| probability_after(quiet) >= LIKELY);
    let likely = rounds_needed.is_some_and(|needed| passed >= needed);
    Quiet { lasted, rounds: passed, rounds_needed, probability: probability_after(passed), likely }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;

    /// Simulates synchronous rounds of push gossip from one node. A watching node claims
    /// convergence after its first `needed` rounds without an update. Returns whether some node
    /// lacked the update then. The claim is hardest for the writer, whose quiet period starts with
    /// the write.
    fn claims_wrongly(rounds: RoundForecast, needed: u32, watcher: usize, rng: &mut Rng) -> bool {
        let n = rounds.nodes as usize;
        let mut knows = vec![false; n];
        knows[0] = true;
        let mut quiet = 0;
        while quiet < needed {
            let before = knows.clone();
            for caller in (0..n).filter(|&i| before[i]) {
                let mut called = vec![caller];
                while called.len() <= rounds.fanout as usize {
                    let peer = rng.index(n);
                    if !called.contains(&peer) {
                        called.push(peer);
                        knows[peer] |= !rng.chance(rounds.loss);
                    }
                }
            }
            let heard = knows[watcher] && !before[watcher];
            quiet = if heard { 0 } else { quiet + 1 };
        }
        knows.contains(&false)
    }

    /// In 4,800 runs the share of wrong claims does not exceed the stated probability, apart from
    /// random variation. A much shorter wait would exceed it.
    #[test]
    fn claims_are_not_wrong_more_often_than_stated() {
        let mut rng = Rng::from_u64(4);
        for (nodes, fanout, loss, p) in
            [(50, 3, 0.1, 0.9), (100, 2, 0.3, 0.95), (30, 1, 0.0, 0.9), (60, 4, 0.0, 0.5)]
        {
            let rounds = RoundForecast { nodes, fanout, loss, pushes: true, pulls: false };
            let needed = rounds_needed(rounds, p);
            let runs = 600;
            let mut rate = |needed, watcher| {
                let wrong =
                    (0..runs).filter(|_| claims_wrongly(rounds, needed, watcher, &mut rng)).count();
                wrong as f64 / runs as f64
            };
            let (writer, other) = (rate(needed, 0), rate(needed, 7));
            let stated = 1.0 - p;
            let chance = 3.0 * (stated * p / runs as f64).sqrt();
            println!(
                "{nodes} nodes, k {fanout}, loss {loss}: {needed} rounds, wrong {writer:.3} of {stated:.2} stated, others {other:.3}"
            );
            assert!(writer <= stated + chance, "{rounds:?}: {writer} wrong, {stated} stated");
            assert!(other <= writer + chance, "{rounds:?}: {other} wrong for others");
            let hasty = rate(needed - 3, 0);
            assert!(hasty > stated, "{rounds:?}: {hasty} wrong three rounds sooner");
        }
    }

    #[test]
    fn a_longer_quiet_period_gives_a_higher_probability_within_its_bounds() {
        let rounds =
            RoundForecast { nodes: 1000, fanout: 3, loss: 0.1, pushes: true, pulls: false };
        let probability_after: Vec<f64> = (0..30).map(|quiet| probability(rounds, quiet)).collect();
        assert!(
            probability_after.windows(2).all(|w| w[0] <= w[1])
                && probability_after[0] == 0.0
                && probability_after[29] > 0.999_999
        );
        for p in [0.5, 0.9, 0.99, 0.999] {
            let needed = rounds_needed(rounds, p);
            assert!(
                probability_after[needed as usize] >= p
                    && probability_after[needed as usize - 1] < p,
                "{p}: {needed}"
            );
        }
        assert_eq!(rounds_needed(rounds, 0.99), 11);
        let tick = Duration::from_millis(200);
        let alone = |sends, spell| quiet(rounds, sends, None, tick * spell, tick);
        assert!(!alone(18, 10).likely);
        let long = alone(18, 1000);
        assert!(long.likely && long.probability < 1.0 - 9e-5, "{long:?}");
        let few = alone(5, 1000);
        assert!(!few.likely && few.rounds_needed.is_none(), "few sends miss a member: {few:?}");
    }

    /// In a small cluster few copies are sent, and comparisons repair the node that they missed.
    #[test]
    fn every_cluster_with_comparisons_reaches_likely() {
        let (tick, comparing) = (Duration::from_millis(200), Some(Comparing { every: 5 }));
        for nodes in 2..200 {
            let rounds =
                RoundForecast { nodes, fanout: 3, loss: LOSS_ASSUMED, pushes: true, pulls: false };
            let sends = crate::flow::transmit_limit(1.8, nodes as usize);
            let after = |spell| quiet(rounds, sends, comparing, tick * spell, tick);
            let needed = after(0).rounds_needed.expect("some spell is long enough");
            assert!(needed <= 25, "{nodes} nodes: {needed} rounds");
            assert!(after(needed).likely && !after(needed - 1).likely, "{nodes} nodes");
        }
    }
}
