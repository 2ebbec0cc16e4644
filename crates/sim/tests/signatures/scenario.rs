//! One scenario: a cluster starts, takes random steps, is healed, and must then agree.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::trust::Trust;
use tidings_proto::trust::certificate::Role;
use tidings_sim::check::{packets_are_accepted, within_limits};
use tidings_sim::trace::{Text, seconds};
use tidings_sim::{Record, World, WorldConfig};

use super::checks::{self, Watch};
use super::history::History;
use super::liar::{LIAR, Liar, Lie};
use super::scheme;

pub(super) const ADMINISTRATORS: [usize; 2] = [0, 1];
pub(super) const PUBLISHERS: [usize; 2] = [2, 3];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cast {
    Requiring,
    /// Members change between `warn` and `require`.
    Mixed,
    /// All honest members require signatures.
    WithLiar,
}

pub(super) struct Plan {
    pub seed: u64,
    pub cast: Cast,
    pub steps: usize,
    /// A few only, because a liar whose forgeries have used up its checks is no longer read.
    pub lies: Vec<Lie>,
    /// A planted fault: signatures for this purpose are not checked.
    pub unchecked: Option<&'static str>,
    pub is_printed: bool,
}

pub(super) struct Scenario {
    pub world: World,
    pub rng: Rng,
    pub cast: Cast,
    /// The honest hosts come first, and there are this many.
    pub honest: usize,
    pub history: History,
    pub is_split: bool,
    pub watch: Watch,
    liar: Option<Liar>,
    is_printed: bool,
}

impl Plan {
    pub(super) fn random(seed: u64, cast: Cast) -> Plan {
        let (mut rng, mut lies) = (Rng::from_u64(!seed), Lie::all());
        rng.shuffle(&mut lies);
        if let Ok(chosen) = std::env::var("LIES") {
            lies.retain(|lie| chosen.split(',').any(|name| name == format!("{lie:?}")));
        }
        lies.truncate(if cast == Cast::WithLiar { 2 + rng.index(5) } else { 0 });
        Plan { seed, cast, steps: 50, lies, unchecked: None, is_printed: false }
    }
}

impl Scenario {
    /// Returns the scenario at its end, or the first check that fails.
    pub(super) fn run(plan: &Plan) -> Result<Scenario, String> {
        scheme::reset(plan.unchecked);
        let mut scenario = Scenario::new(plan);
        let played = scenario.play(plan.steps);
        played.map_err(|failure| format!("{}: {failure}", seconds(scenario.world.now())))?;
        Ok(scenario)
    }

    fn new(plan: &Plan) -> Scenario {
        let text = if plan.is_printed { Text::Events } else { Text::Off };
        let (record, packets_kept) = (Record::InOrder, 4);
        let config = WorldConfig { record, text, packets_kept, ..WorldConfig::default() };
        let (mut world, mut rng) = (World::new(plan.seed, config), Rng::from_u64(plan.seed));
        let (honest, issued_ms) = (5 + rng.index(3), WorldConfig::default().wall_start_ms - 1);
        for host in 0..honest {
            let name = format!("n{host}");
            world.place(&name, Config { durable: rng.chance(0.6), ..Config::local() });
            let requires = plan.cast != Cast::Mixed || rng.chance(0.5);
            let trust = Trust { requires, ..scheme::issue(&name, roles_of(host), issued_ms) };
            world.set_trust_at_start(host, trust);
        }
        let liar = (plan.cast == Cast::WithLiar).then(|| {
            let (host, trust) =
                (world.place(LIAR, Config::local()), scheme::issue(LIAR, &[], issued_ms));
            world.set_trust_at_start(host, trust.clone());
            world.make_liar(host);
            Liar::new(host, trust, plan.lies.clone(), Rng::from_u64(rng.u64()))
        });
        let history = History { is_mixed: plan.cast == Cast::Mixed, ..History::default() };
        let watch = Watch::default();
        let (cast, is_printed) = (plan.cast, plan.is_printed);
        Scenario { world, rng, cast, honest, history, is_split: false, watch, liar, is_printed }
    }

    fn play(&mut self, steps: usize) -> Result<(), String> {
        for host in 0..self.world.len() {
            self.world.set_join(host, &[0]);
            self.world.start(host);
            self.wait(Duration::from_millis(20))?;
        }
        self.wait(Duration::from_secs(1))?;
        for _ in 0..steps {
            self.step()?;
            let pause = if self.rng.chance(0.1) { 4000 } else { 400 };
            let pause = Duration::from_millis(50 + self.rng.below(pause));
            self.wait(pause)?;
        }
        self.heal()?;
        self.settle()?;
        self.require_everywhere();
        // Only a new version ends the differences that a revoked publisher has left.
        self.publish_last()?;
        self.settle()?;
        if self.liar.is_some() { self.expel_liar() } else { self.check_honest_rules() }
    }

    /// Lets time pass, in which the liar lies, and checks each event.
    pub(super) fn wait(&mut self, span: Duration) -> Result<(), String> {
        let until = self.world.now() + span;
        loop {
            self.liar.iter_mut().for_each(|liar| liar.act(&mut self.world));
            if self.is_printed {
                self.world.trace_lines().iter().for_each(|line| println!("{line}"));
            }
            self.watch.follow(&mut self.world, &mut self.history)?;
            if self.world.next_time().is_none_or(|next| next > until) {
                break;
            }
            self.world.step();
        }
        self.world.run_until(until);
        self.watch.audit(&self.world, &self.history)?;
        self.liar.iter().try_for_each(|liar| checks::work_is_bounded(&self.world, liar))?;
        self.world.violations().first().map_or(Ok(()), |first| Err(first.clone()))?;
        self.world.no_reachable_member_failed()?;
        self.world.no_member_was_ignored()
    }

    /// Waits until the honest members agree, while the liar goes on.
    fn settle(&mut self) -> Result<(), String> {
        let mut agreed = Ok(());
        for _ in 0..SETTLE_SECONDS {
            self.wait(Duration::from_secs(1))?;
            agreed = checks::all_agree(&self.world, &self.history);
            // Members in `warn` also show the services of identities that have ended.
            let requires = |host| self.world.trust(host).is_some_and(|trust| trust.requires);
            let may_differ = self.history.lacks_version || !self.world.up().all(requires);
            if agreed.is_ok() && self.liar.is_none() && !may_differ {
                agreed = self.world.check_quiet();
            }
            if agreed.is_ok() {
                break;
            }
        }
        agreed
    }

    fn check_honest_rules(&self) -> Result<(), String> {
        packets_are_accepted(&self.world)?;
        within_limits(&self.world, true)?;
        self.world.ready_nodes_are_synced()
    }

    /// One member reads the revocation of the liar, which does all it can to stay.
    fn expel_liar(&mut self) -> Result<(), String> {
        within_limits(&self.world, false)?;
        self.revoke(self.honest, 0);
        self.wait(Duration::from_secs(2))?;
        checks::revoked_are_out(&self.world)
    }
}

pub(super) fn roles_of(host: usize) -> &'static [Role] {
    match host {
        _ if ADMINISTRATORS.contains(&host) => &[Role::Administrator],
        _ if PUBLISHERS.contains(&host) => &[Role::Publisher],
        _ => &[],
    }
}

const SETTLE_SECONDS: u32 = 60;
