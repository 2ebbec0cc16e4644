//! The median-counter rule of Karp, Schindelhauer, Shenker and Vöcking 2000: each site contacts one
//! partner per round, and updates travel in both directions. A site becomes quiet after it has met
//! enough sites that have spread the update for as long as itself.
//!
//! States: A (does not know it), B-1 to B-max (spreads it), C (spreads it for some more rounds), D
//! (quiet). A site uses the state of its contacts at the start of the round. An A that receives the
//! update from a C becomes C; if it comes only from Bs, it becomes B-1. A B that meets a C or a D
//! becomes C. Otherwise, if most of the sites it meets are Bs with at least its own number, it
//! moves on by one, and from B-max to C. Where the paper leaves a choice, the rules are ours.

use tidings_proto::base::rng::Rng;

use super::ROUNDS_MAX;
use super::draw::below;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MedianCounter {
    /// 2 to 2^32 - 1.
    pub nodes: u32,
    /// The number of the last B; the paper's ctr_max, O(ln ln n).
    pub counter_max: u8,
    /// Rounds in C; O(ln ln n). Together with `counter_max` at most 250.
    pub quiet_after: u8,
}

/// The result of one run, when no site spreads the update any more.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CounterOutcome {
    /// Sites that never received it.
    pub missed: u32,
    /// Transmissions divided by the number of nodes.
    pub messages_per_node: f64,
    /// The round in which the last site received it.
    pub t_last: f64,
}

#[derive(Clone, Copy, Default)]
struct CounterSite {
    /// 0 is A, then the Bs, then one value per round of C, then D.
    stage: u8,
    /// In this round: received it from a B, received it from a C, met a D.
    heard_b: bool,
    heard_c: bool,
    met_d: bool,
    /// Number of Bs met with at least the own number, minus all other sites met.
    ahead: i32,
}

impl MedianCounter {
    pub fn run(&self, rng: &mut Rng) -> CounterOutcome {
        let mut sites = vec![CounterSite::default(); self.nodes as usize];
        sites[below(rng, self.nodes) as usize].stage = 1;
        let (mut missed, mut spreading, mut sent) = (self.nodes - 1, 1, 0);
        let (mut round, mut last) = (0, 0);
        while spreading > 0 && round < ROUNDS_MAX {
            round += 1;
            sent += self.calls(rng, &mut sites);
            spreading = 0;
            for site in &mut sites {
                let knew = site.stage > 0;
                self.judge(site);
                spreading += u32::from(self.spreads(site.stage));
                if !knew && site.stage > 0 {
                    missed -= 1;
                    last = round;
                }
            }
        }
        let messages_per_node = sent as f64 / f64::from(self.nodes);
        CounterOutcome { missed, messages_per_node, t_last: last as f64 }
    }

    /// Each site contacts one other. Returns the number of transmissions.
    fn calls(&self, rng: &mut Rng, sites: &mut [CounterSite]) -> u64 {
        let mut sent = 0;
        for caller in 0..self.nodes {
            let drawn = below(rng, self.nodes - 1);
            let partner = drawn + u32::from(drawn >= caller);
            let (a, b) = (sites[caller as usize].stage, sites[partner as usize].stage);
            self.meet(&mut sites[partner as usize], a);
            self.meet(&mut sites[caller as usize], b);
            sent += u64::from(self.spreads(a)) + u64::from(self.spreads(b));
        }
        sent
    }

    fn spreads(&self, stage: u8) -> bool {
        stage > 0 && stage <= self.counter_max + self.quiet_after
    }

    fn meet(&self, site: &mut CounterSite, other: u8) {
        let is_b = (1..=self.counter_max).contains(&other);
        site.ahead += if is_b && other >= site.stage { 1 } else { -1 };
        site.heard_b |= is_b;
        site.heard_c |= !is_b && self.spreads(other);
        site.met_d |= other > self.counter_max + self.quiet_after;
    }

    fn judge(&self, site: &mut CounterSite) {
        let first_c = self.counter_max + 1;
        let stage = match site.stage {
            0 if site.heard_c => first_c,
            0 => u8::from(site.heard_b),
            b if b < first_c && (site.heard_c || site.met_d) => first_c,
            b if b < first_c => b + u8::from(site.ahead > 0),
            c_or_d => c_or_d + u8::from(self.spreads(c_or_d)),
        };
        *site = CounterSite { stage, ..CounterSite::default() };
    }
}
