//! How an update of a hot key spreads if some peers are preferred, without packets.

use tidings_proto::base::rng::Rng;

/// The choice of peers in a push round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerBias<'a> {
    pub(crate) nodes: usize,
    pub(crate) fanout: usize,
    /// The nodes that need the update most.
    pub(crate) favoured: &'a [usize],
    /// The probability that a choice is a preferred peer.
    pub(crate) bias: f64,
    /// Rounds after which the choice is uniform, because the preferred nodes have the update.
    pub(crate) biased_rounds: u32,
}

/// Rounds until the last preferred node and until all nodes have the update, and the load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeySpread {
    pub(crate) favoured: f64,
    /// The mean round in which a preferred node received it.
    pub(crate) favoured_mean: f64,
    pub(crate) all: f64,
    /// The largest number of messages that a preferred node received in one round.
    pub(crate) busiest: f64,
}

const ROUNDS_MAX: u32 = 1000;

/// Node 0 starts with the update. Every informed node pushes to `fanout` peers per round.
pub(crate) fn spread(choice: &PeerBias<'_>, rng: &mut Rng) -> KeySpread {
    let mut knows = vec![false; choice.nodes];
    knows[0] = true;
    let mut informed = vec![0];
    let mut is_favoured = vec![false; choice.nodes];
    choice.favoured.iter().for_each(|&f| is_favoured[f] = true);
    let mut waiting = choice.favoured.iter().filter(|&&f| f != 0).count();
    let (mut last_favoured, mut sum, mut round, mut busiest) = (0, 0, 0, 0);
    while informed.len() < choice.nodes && round < ROUNDS_MAX {
        round += 1;
        let mut received = vec![0; choice.nodes];
        for at in 0..informed.len() {
            for _ in 0..choice.fanout {
                let biased = round <= choice.biased_rounds && rng.chance(choice.bias);
                let to = pick(choice, biased, informed[at], rng);
                received[to] += 1;
                if !std::mem::replace(&mut knows[to], true) {
                    informed.push(to);
                    if is_favoured[to] {
                        (waiting, sum, last_favoured) = (waiting - 1, sum + round, round);
                    }
                }
            }
        }
        let most = choice.favoured.iter().map(|&f| received[f]).max().unwrap_or(0);
        busiest = busiest.max(most);
    }
    assert_eq!(waiting, 0, "all are reached within {ROUNDS_MAX} rounds");
    KeySpread {
        favoured: f64::from(last_favoured),
        favoured_mean: f64::from(sum) / choice.favoured.len() as f64,
        all: f64::from(round),
        busiest: f64::from(busiest),
    }
}

fn pick(choice: &PeerBias<'_>, biased: bool, me: usize, rng: &mut Rng) -> usize {
    let others = choice.favoured.iter().filter(|&&f| f != me).count();
    if biased && others > 0 {
        loop {
            let to = choice.favoured[rng.index(choice.favoured.len())];
            if to != me {
                return to;
            }
        }
    }
    let to = rng.index(choice.nodes - 1);
    to + usize::from(to >= me)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_bias_reaches_the_favoured_first_and_no_bias_is_uniform() {
        let favoured: Vec<usize> = (0..20).collect();
        let rng = &mut Rng::from_u64(1);
        let uniform =
            PeerBias { nodes: 500, fanout: 3, favoured: &favoured, bias: 0.0, biased_rounds: 9 };
        let biased = PeerBias { bias: 1.0, biased_rounds: 4, ..uniform };
        let mean = |choice: &PeerBias<'_>, rng: &mut Rng| {
            (0..50).map(|_| spread(choice, rng).favoured).sum::<f64>() / 50.0
        };
        assert!(mean(&biased, rng) < mean(&uniform, rng) - 1.0);
    }
}
