//! Rumor mongering: the variants of Demers et al. 1987, section 1.4, with the rules that come
//! closest to their tables.
//!
//! A site is susceptible, infective (it has the update and spreads it) or removed (it has lost
//! interest). Cycles are synchronous: a contact finds the state at the start of the cycle.

use tidings_proto::base::rng::Rng;
use tidings_sim::statistics::Summary;
use tidings_sim::work::Work;

use super::draw::below;
use super::{Mode, each_run};

pub const NODES_MAX: u64 = 1_000_000;
pub const K_MAX: u32 = 1_000;
/// The limit of a run. With [`K_MAX`], no run comes near it.
const CYCLES_MAX: u32 = 10_000_000;

/// Which contacts make a site lose interest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// Only contacts with sites that knew the update already.
    Feedback,
    /// All contacts count.
    Blind,
}

/// How many such contacts it takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// k such cycles in a row.
    Counter,
    /// Each time with probability 1/k.
    Coin,
}

impl std::str::FromStr for Interest {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Interest, &'static str> {
        match text {
            "feedback" => Ok(Interest::Feedback),
            "blind" => Ok(Interest::Blind),
            _ => Err("expected feedback or blind"),
        }
    }
}

impl std::str::FromStr for Stop {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Stop, &'static str> {
        match text {
            "counter" => Ok(Stop::Counter),
            "coin" => Ok(Stop::Coin),
            _ => Err("expected counter or coin"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rumor {
    pub mode: Mode,
    pub interest: Interest,
    pub stop: Stop,
    pub k: u32,
    pub nodes: u64,
    /// If two infective sites meet, they compare their counters: one update is sent, and only the
    /// site with the smaller counter counts the contact, or both if the counters are equal.
    pub minimize: bool,
    /// Sites first exchange the names of their updates. An update is sent only to sites that
    /// request it, and a site requests it only once.
    pub announce: bool,
    /// Contacts that a site accepts per cycle; further ones are refused without effect.
    pub connection_limit: Option<u32>,
    /// Other partners that a refused site tries in the same cycle.
    pub hunt: u32,
}

impl Rumor {
    /// Returns an error that names the invalid value and what was expected.
    pub fn check(&self) -> Result<(), String> {
        let Rumor { nodes, k, connection_limit, .. } = *self;
        if !(2..=NODES_MAX).contains(&nodes) {
            return Err(format!("nodes {nodes}: expected 2 to {NODES_MAX}"));
        }
        if !(1..=K_MAX).contains(&k) {
            return Err(format!("k {k}: expected 1 to {K_MAX}"));
        }
        if connection_limit == Some(0) {
            return Err("connection limit 0: expected at least 1".to_owned());
        }
        let counts = (self.interest, self.stop) == (Interest::Feedback, Stop::Counter);
        if self.minimize && !(counts && self.mode == Mode::PushPull) {
            return Err(
                "minimize: expected mode push-pull, interest feedback, stop counter".to_owned()
            );
        }
        Ok(())
    }
}

/// The result of one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RumorOutcome {
    /// The share of sites that never receive the update.
    pub residue: f64,
    /// Updates that were sent or announced, divided by the number of sites.
    pub traffic: f64,
    /// Complete updates that were sent, divided by the number of sites: (n - 1)/n if all sites are
    /// reached and each requests it once.
    pub copies: f64,
    /// The mean cycle in which sites received the update for the first time; 0 for the origin.
    pub t_ave: f64,
    /// The last cycle in which a site received it for the first time.
    pub t_last: f64,
}

/// The results of several runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outcomes {
    pub residue: Summary,
    pub traffic: Summary,
    pub copies: Summary,
    pub t_ave: Summary,
    pub t_last: Summary,
    /// The share of runs that reached every site.
    pub complete: f64,
}

/// Independent runs of a checked variant, or `None` if the work was stopped before the first one
/// was complete.
pub fn sample(rumor: &Rumor, runs: usize, work: &Work<'_>) -> Option<Outcomes> {
    let what = format!("{} rumours, k {}", rumor.mode.as_str(), rumor.k);
    let all = each_run(&what, runs, work, |rng| run(rumor, rng));
    if all.is_empty() {
        return None;
    }
    let sum =
        |of: fn(&RumorOutcome) -> f64| Summary::of(&mut all.iter().map(of).collect::<Vec<_>>());
    let complete = all.iter().filter(|o| o.residue == 0.0).count();
    Some(Outcomes {
        residue: sum(|o| o.residue),
        traffic: sum(|o| o.traffic),
        copies: sum(|o| o.copies),
        t_ave: sum(|o| o.t_ave),
        t_last: sum(|o| o.t_last),
        complete: complete as f64 / all.len() as f64,
    })
}

/// One run of a checked variant, until no site is infective.
pub fn run(rumor: &Rumor, rng: &mut Rng) -> RumorOutcome {
    let mut sites = Sites::new(rumor);
    sites.learn(below(rng, rumor.nodes as u32), 0);
    sites.heat();
    let mut cycle = 0;
    while !sites.hot.is_empty() && cycle < CYCLES_MAX {
        cycle += 1;
        sites.contacts(rng, cycle);
        sites.cool(rng);
        sites.heat();
    }
    sites.outcome()
}

/// Stands for the cycle of a site that has not received the update.
const NEVER: u32 = u32::MAX;

#[derive(Clone, Copy)]
struct Site {
    /// The cycle in which the site received the update first.
    since: u32,
    infective: bool,
    counter: u32,
    /// In this cycle: the site sent it to a site that did not know it; to one that did.
    useful: bool,
    useless: bool,
    /// Contacts accepted in this cycle.
    taken: u32,
}

struct Sites<'a> {
    rumor: &'a Rumor,
    sites: Vec<Site>,
    /// The infective sites.
    hot: Vec<u32>,
    /// Sites that received the update in this cycle.
    fresh: Vec<u32>,
    sent: u64,
    /// Requests for announced updates.
    asked: u64,
    reached: u64,
    since_sum: u64,
    since_last: u32,
}

impl Sites<'_> {
    fn new(rumor: &Rumor) -> Sites<'_> {
        let site = Site {
            since: NEVER,
            infective: false,
            counter: 0,
            useful: false,
            useless: false,
            taken: 0,
        };
        Sites {
            rumor,
            sites: vec![site; rumor.nodes as usize],
            hot: Vec::new(),
            fresh: Vec::new(),
            sent: 0,
            asked: 0,
            reached: 0,
            since_sum: 0,
            since_last: 0,
        }
    }

    fn at(&mut self, site: u32) -> &mut Site {
        &mut self.sites[site as usize]
    }

    /// Every site that has something to request or to send contacts one other.
    fn contacts(&mut self, rng: &mut Rng, cycle: u32) {
        if self.rumor.connection_limit.is_some() {
            self.contacts_limited(rng, cycle);
        } else if self.rumor.mode.pulls() {
            for caller in 0..self.rumor.nodes as u32 {
                let partner = self.partner(rng, caller);
                self.contact(caller, partner, cycle);
            }
        } else {
            for at in 0..self.hot.len() {
                let caller = self.hot[at];
                let partner = self.partner(rng, caller);
                self.contact(caller, partner, cycle);
            }
        }
    }

    /// Callers come in random order; a site accepts the first ones.
    fn contacts_limited(&mut self, rng: &mut Rng, cycle: u32) {
        let Rumor { nodes, mode, connection_limit, hunt, .. } = *self.rumor;
        let limit = connection_limit.unwrap_or(u32::MAX);
        self.sites.iter_mut().for_each(|site| site.taken = 0);
        let mut callers = if mode.pulls() { (0..nodes as u32).collect() } else { self.hot.clone() };
        rng.shuffle(&mut callers);
        for caller in callers {
            for _ in 0..=hunt {
                let partner = self.partner(rng, caller);
                if self.at(partner).taken < limit {
                    self.at(partner).taken += 1;
                    self.contact(caller, partner, cycle);
                    break;
                }
            }
        }
    }

    fn partner(&self, rng: &mut Rng, caller: u32) -> u32 {
        let drawn = below(rng, self.rumor.nodes as u32 - 1);
        drawn + u32::from(drawn >= caller)
    }

    fn contact(&mut self, caller: u32, partner: u32, cycle: u32) {
        let mode = self.rumor.mode;
        if mode.pushes() && self.at(caller).infective {
            self.transmit(caller, partner, cycle);
        }
        if mode.pulls() && self.at(partner).infective {
            self.transmit(partner, caller, cycle);
        }
        if self.rumor.minimize && self.at(caller).infective && self.at(partner).infective {
            self.sent -= 1; // the second answers with its counter
        }
    }

    fn transmit(&mut self, from: u32, to: u32, cycle: u32) {
        self.sent += 1;
        let (sender, receiver) = (self.sites[from as usize], self.sites[to as usize]);
        if receiver.since >= cycle {
            self.at(from).useful = true;
            if receiver.since == NEVER {
                self.asked += 1;
                self.learn(to, cycle);
            }
        } else if !(self.rumor.minimize && receiver.infective && sender.counter > receiver.counter)
        {
            self.at(from).useless = true;
        }
    }

    fn learn(&mut self, site: u32, cycle: u32) {
        self.at(site).since = cycle;
        self.fresh.push(site);
        self.reached += 1;
        self.since_sum += u64::from(cycle);
        self.since_last = cycle;
    }

    /// Infective sites evaluate the cycle, and some lose interest.
    fn cool(&mut self, rng: &mut Rng) {
        let Rumor { interest, stop, k, .. } = *self.rumor;
        let sites = &mut self.sites;
        self.hot.retain(|&at| {
            let site = &mut sites[at as usize];
            let cause = match interest {
                Interest::Feedback => site.useless && !site.useful,
                Interest::Blind => site.useless || site.useful,
            };
            if site.useful && interest == Interest::Feedback {
                site.counter = 0;
            }
            site.counter += u32::from(cause);
            (site.useful, site.useless) = (false, false);
            site.infective = match stop {
                Stop::Counter => site.counter < k,
                Stop::Coin => !cause || below(rng, k) != 0,
            };
            site.infective
        });
    }

    /// Sites that received the update in this cycle spread it from the next cycle on.
    fn heat(&mut self) {
        for at in 0..self.fresh.len() {
            let site = self.fresh[at];
            self.at(site).infective = true;
        }
        self.hot.append(&mut self.fresh);
    }

    fn outcome(&self) -> RumorOutcome {
        let nodes = self.rumor.nodes as f64;
        RumorOutcome {
            residue: 1.0 - self.reached as f64 / nodes,
            traffic: self.sent as f64 / nodes,
            copies: if self.rumor.announce { self.asked } else { self.sent } as f64 / nodes,
            t_ave: self.since_sum as f64 / self.reached as f64,
            t_last: f64::from(self.since_last),
        }
    }
}
