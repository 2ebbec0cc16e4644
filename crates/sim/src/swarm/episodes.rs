//! Draws faults that take many steps in a certain order, which single random steps hardly ever
//! hit. An episode consists of ordinary steps, so it can be saved and shrunk like any others.

use tidings_proto::base::rng::Rng;

use super::action::Action;
use super::options::Step;
use super::run::Run;

/// A disk is rolled back while the members that hold its newer writes are down. Its node writes
/// again, and tombstones may be collected, before they return.
pub(super) fn restore(run: &Run<'_>, rng: &mut Rng) -> Vec<Step> {
    let mut episode = Episode::begin(run, rng);
    let host = episode.rng.index(run.options.nodes);
    let others = (0..run.options.nodes).filter(|&other| other != host);
    let (holders, unaware): (Vec<usize>, Vec<usize>) =
        others.partition(|_| episode.rng.chance(0.5));
    let key = episode.rng.u32().into();
    episode.then(Action::Grant { host, key }, 0);
    episode.write(host);
    episode.then(Action::Backup { host }, 0);
    unaware.iter().for_each(|&host| episode.then(Action::Crash { host }, 0));
    episode.then(Action::Revoke { host, key }, 0);
    episode.write(host);
    for &host in holders.iter().chain([&host]) {
        let graceful = episode.rng.chance(0.5);
        episode.then(if graceful { Action::Stop { host } } else { Action::Crash { host } }, 0);
    }
    episode.then(Action::RollBack { host }, 0);
    unaware.iter().for_each(|&host| episode.then(Action::Restart { host }, 2));
    episode.then(Action::Restart { host }, 40);
    episode.write(host);
    episode.then(Action::Delete { host, key: 0 }, 40);
    episode.then(Action::StartAll, 5);
    episode.steps
}

/// A key is written behind a long partition, and later deleted on the other side.
pub(super) fn revoke(run: &Run<'_>, rng: &mut Rng) -> Vec<Step> {
    let mut episode = Episode::begin(run, rng);
    let (nodes, key) = (run.options.nodes, episode.rng.u32().into());
    let host = episode.rng.index(nodes);
    let other = (host + 1 + episode.rng.index(nodes - 1)) % nodes;
    episode.then(Action::Split { side: vec![host] }, 5);
    episode.then(Action::Grant { host, key }, 10);
    episode.then(Action::Revoke { host: other, key }, 60);
    if episode.rng.chance(0.3) {
        let host = episode.rng.index(nodes);
        episode.then(Action::Crash { host }, 2);
        episode.then(Action::Restart { host }, 40);
    }
    episode.steps
}

/// A few members are cut off. The partition heals while suspicions are open, and nothing else
/// happens until all of them are decided.
pub(super) fn outage(run: &Run<'_>, rng: &mut Rng) -> Vec<Step> {
    let mut episode = Episode::begin(run, rng);
    let count = 1 + episode.rng.index(run.options.nodes.div_ceil(5));
    let side = (0..count).map(|_| episode.rng.index(run.options.nodes)).collect();
    episode.then(Action::Split { side }, 30);
    episode.steps.push(Step { action: Action::Heal, then_ms: episode.period_ms * 35 });
    episode.steps
}

struct Episode<'a> {
    rng: &'a mut Rng,
    period_ms: u64,
    steps: Vec<Step>,
}

impl<'a> Episode<'a> {
    /// Most episodes begin with a whole cluster; the others add to the present faults.
    fn begin(run: &Run<'_>, rng: &'a mut Rng) -> Episode<'a> {
        let period_ms = run.period().as_millis() as u64;
        let mut episode = Episode { rng, period_ms, steps: Vec::new() };
        if episode.rng.chance(0.8) {
            episode.then(Action::Heal, 0);
            episode.then(Action::StartAll, 8);
        }
        episode
    }

    /// Adds an action, and a pause of up to this many probe periods.
    fn then(&mut self, action: Action, periods: u64) {
        self.steps.push(Step { action, then_ms: self.rng.below(periods * self.period_ms + 1) });
    }

    fn write(&mut self, host: usize) {
        for _ in 0..1 + self.rng.below(3) {
            let counts = self.rng.chance(0.5);
            self.then(if counts { Action::Count { host } } else { Action::Record { host } }, 1);
        }
    }
}
