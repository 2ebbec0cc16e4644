//! Chooses the peers to which a node sends updates.
//!
//! Each method has a file. [`Choice`] holds their common state. Every method falls back to random
//! live peers, so a round always has a peer if any can be reached.

pub mod hot;
mod preferred;
mod recent;
mod refused;
mod shuffled;
pub mod unheard;
mod uniform;
mod zoned;

use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::config::{Config, PeerChoice};
use crate::membership::table::{ME, Slot, Table};

pub use recent::recent;
pub use uniform::uniform;

use preferred::Preferred;
use refused::RefusedPeers;
use shuffled::ShuffledOrder;
use unheard::UnheardPeers;
use zoned::Sides;

/// Rounds of gossip per minute for all members at one IP address that were never heard.
const UNHEARD_ROUNDS_MAX: u8 = 8;

/// The state that choosing needs in addition to the member table.
#[derive(Debug)]
pub struct Choice {
    pub rng: Rng,
    /// The peers chosen last. The buffer is reused, so choosing does not allocate.
    pub picked: Vec<Slot>,
    pub refused: RefusedPeers,
    unheard: UnheardPeers,
    /// The peers of the last round, and the update with which it started.
    pub last: Vec<Slot>,
    pub last_update: Option<(u8, u64)>,
    pass: ShuffledOrder,
    sides: Sides,
    pub preferred: Preferred,
    /// Members that this node has just admitted. The tree may not know them yet.
    pub newcomers: Preferred,
}

/// The parameters of a round of gossip.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    pub way: PeerChoice,
    pub peers: usize,
    /// [`PeerChoice::Zoned`]: the share of sends to other zones that remains, compared with random
    /// choice.
    pub crossing: f64,
    /// Many members are suspected, so the peers that were heard last are chosen in any case.
    pub in_outage: bool,
    pub now: Time,
}

impl Round {
    pub fn by(config: &Config, peers: usize, now: Time) -> Round {
        Round {
            way: config.peer_choice,
            peers,
            crossing: config.zone_crossing,
            in_outage: false,
            now,
        }
    }
}

impl Choice {
    pub fn new(seed: &[u8; 32]) -> Choice {
        Choice {
            rng: Rng::fork(seed, "peers"),
            picked: Vec::new(),
            refused: RefusedPeers::default(),
            unheard: UnheardPeers::new(UNHEARD_ROUNDS_MAX),
            last: Vec::new(),
            last_update: None,
            pass: ShuffledOrder::default(),
            sides: Sides::default(),
            preferred: Preferred::default(),
            newcomers: Preferred::default(),
        }
    }

    /// Remembers the peers to which an update was sent, in case one of them refuses it.
    pub fn sent_to(&mut self, table: &Table, update: Option<(u8, u64)>, peers: &[Slot], now: Time) {
        self.unheard.count(table, peers, now);
        self.last.clear();
        self.last.extend_from_slice(peers);
        self.last_update = update;
    }

    /// Adds the preferred peers that receive every new update in addition to the peers of a round.
    pub fn add_preferred(&self, table: &Table, now: Time, out: &mut Vec<Slot>) {
        self.preferred.add(table, now, out);
    }

    /// Whether to use an opportunity to reach a member: a packet that is sent to it anyway, or a
    /// difference that it shows. For members of other zones this is true only now and then.
    pub fn crosses(&mut self, table: &Table, to: Slot, round: Round) -> bool {
        round.way != PeerChoice::Zoned || self.sides.crosses(table, to, round, &mut self.rng)
    }

    /// Chooses the peers of a round of gossip. Peers that refuse packets are left out as long as
    /// there are others. So are peers that were never heard, if their address has received enough.
    pub fn round(&mut self, table: &Table, round: Round, out: &mut Vec<Slot>) {
        let is_me = |slot: Slot| table.addr(slot) == table.addr(ME);
        let (refused, unheard) = (&self.refused, &self.unheard);
        let never = |slot| is_me(slot) || unheard.reached_limit(table, slot, round.now);
        let skip = |slot| refused.contains(slot, round.now) || never(slot);
        match round.way {
            _ if round.in_outage => recent(table, round.peers, &mut self.rng, skip, out),
            PeerChoice::Uniform => uniform(table, round.peers, &mut self.rng, skip, out),
            PeerChoice::Shuffled => self.pass.pick(table, round.peers, &mut self.rng, skip, out),
            PeerChoice::Zoned => self.sides.pick(table, round, &mut self.rng, skip, out),
        }
        if out.is_empty() && !table.live().is_empty() {
            // Nearly all peers are left out. One that refused packets may accept them by now.
            let live = table.live();
            let first = self.rng.index(live.len());
            let all = (0..live.len()).map(|i| live[(first + i) % live.len()]);
            out.extend(all.clone().find(|&slot| !skip(slot)).or(all.clone().find(|&s| !never(s))));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::base::clocks::Hlc;
    use crate::base::hash::HashKey;
    use crate::base::id::NodeId;
    use crate::membership::facts::Facts;
    use crate::membership::record::{Precedence, Standing};

    fn facts(i: usize) -> Arc<Facts> {
        let id = NodeId::from_u128((i as u128 + 1) << 64 | (i as u128 + 1));
        let addr = format!("10.0.{}.{}:7946", i / 250, i % 250).parse().unwrap();
        let facts = Facts::new(id, &format!("n{i}"), addr, 1, Hlc(0), None, &BTreeMap::new());
        Arc::new(facts.unwrap())
    }

    /// A table with the node itself and n - 1 live peers.
    pub(super) fn table_of(n: usize) -> Table {
        let alive = Precedence::new(1, Standing::Alive, 0);
        let mut table = Table::new(HashKey::for_cluster("t"), facts(0), alive);
        let mut rng = Rng::from_u64(9);
        for i in 1..n {
            table.insert(facts(i), alive, Time::ZERO, &mut rng);
        }
        table
    }

    pub(super) fn kill(table: &mut Table, slot: Slot) {
        let failed = Precedence::new(1, Standing::Failed, 0);
        table.update(slot, None, failed, Time::ZERO, &mut Rng::from_u64(1));
    }

    fn round(peers: usize) -> Round {
        Round { way: PeerChoice::Uniform, peers, crossing: 0.08, in_outage: false, now: Time::ZERO }
    }

    /// Chi-square test over a million picks, p > 0.01.
    #[test]
    fn uniform_picks_are_uniform() {
        const N: usize = 101;
        let table = table_of(N);
        let mut choice = Choice::new(&[7; 32]);
        let mut counts = [0u64; N];
        let mut out = Vec::new();
        for _ in 0..1_000_000 / 4 {
            choice.round(&table, round(4), &mut out);
            out.iter().for_each(|&slot| counts[slot as usize] += 1);
        }
        assert_eq!(counts[ME as usize], 0);
        let expected = 1e6 / (N - 1) as f64;
        let chi: f64 = counts[1..].iter().map(|&c| (c as f64 - expected).powi(2) / expected).sum();
        // 99 degrees of freedom. The picks of a round are distinct, which reduces the value by 4 %.
        println!("chi-square {chi:.1} of 99 degrees of freedom, bar 134.6");
        assert!(chi < 134.6, "chi-square {chi}");
    }

    #[test]
    fn a_round_is_never_empty_while_any_peer_is_live() {
        for way in [PeerChoice::Uniform, PeerChoice::Shuffled, PeerChoice::Zoned] {
            let table = table_of(30);
            let mut choice = Choice::new(&[8; 32]);
            let mut out = Vec::new();
            let live: Vec<Slot> = table.live().to_vec();
            live[1..].iter().for_each(|&slot| choice.refused.add(slot, Time::ZERO));
            let chosen = (0..50).filter(|_| {
                choice.round(&table, Round { way, ..round(1) }, &mut out);
                assert_eq!(out.len(), 1);
                out[0] == live[0]
            });
            assert_eq!(chosen.count(), 50, "{way}: the peer that listens is chosen");
            choice.refused.add(live[0], Time::ZERO);
            choice.round(&table, Round { way, ..round(1) }, &mut out);
            assert_eq!(out.len(), 1, "{way}: one of them may listen by now");
        }
    }
}
