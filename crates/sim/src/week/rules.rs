//! What must hold during a week, judged by what has really happened to the hosts.

use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Ownership, Status};

use super::fleet::Fleet;
use super::{Climate, RETENTION, Week};
use crate::observe::is_in_lookups;
use crate::trace::seconds;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WeekRule {
    /// A node stops owning before any other takes over from it, and soon after a cut at the latest.
    OneOwner,
    /// A side with most of the members owns, and so does a cluster without faults.
    MajorityOwns,
    DeadLeaveLookups,
    DeadLeaveLookupsWithoutDatagrams,
    CrashLoopLeavesLookups,
    /// Only an isolated node offers a dead host as last known beyond the grace period.
    GraceEnds,
    /// Planned restarts hide no instance.
    HealthyAreOffered,
    /// No node lists a dead member for much longer than `member_retention`.
    DeadLeaveLists,
    /// A side of at most four has given up the others after 40 s.
    SmallSideLearns,
    /// All members find each other within 20 s of the end of a cut.
    CutHeals,
    LivingStay,
    /// Without any operator, no node takes itself for cut off once the dead are replaced, or if their
    /// ports are closed.
    DiscoveryNeedsNoVote,
    /// A cluster without faults raises no alarm, and no member thinks that it lacks a majority.
    AlarmsEnd,
    /// While the network works, each change of a service reaches every member within 10 s.
    ChangesArrive,
    /// Soon after a shortage of CPU time, traffic and delay are normal again.
    ShortageEnds,
    /// After each episode, every member has the services of all others as they offer them.
    CatalogIsComplete,
    /// No node holds the services of a dead member for much longer than `member_retention`.
    DeadLeaveCatalog,
    /// The rules of [`crate::check`], which hold in every run.
    General,
}

/// Why an episode was not held to a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Excuse {
    /// The survivors cannot tell this from a cut, so they have no majority and own nothing until an
    /// operator acts. Discovery is checked before that.
    MostHaveDied,
}

impl Week {
    /// Lets time pass, and checks the rules that hold at every moment.
    pub(super) fn watch(&mut self, span: Duration) {
        let until = self.fleet.world.now() + span;
        while self.fleet.world.now() < until {
            self.fleet.world.run_for(STEP);
            self.check_one_owner();
            self.check_dead_in_lookups();
            self.run_deployments();
        }
    }

    /// Waits until no member would send clients to these identities.
    pub(super) fn await_absence(&mut self, rule: WeekRule, dead: &[NodeId], within: Duration) {
        let in_lookups = |fleet: &Fleet| {
            fleet.world.members().find_map(|host| {
                let view = fleet.world.view(host);
                let used = dead.iter().find(|&&member| is_in_lookups(&view, member))?;
                Some(format!("n{host} uses {} after {within:?}", view.facts(*used)?.name))
            })
        };
        self.await_end_of(rule, within, in_lookups);
    }

    pub(super) fn await_reunion(&mut self) {
        let within = self.fleet.climate.allowing(Duration::from_secs(20));
        self.await_end_of(WeekRule::CutHeals, within, missed_member);
    }

    pub(super) fn await_discovery(&mut self) {
        let within = self.fleet.climate.allowing(Duration::from_secs(20));
        let flaw = |fleet: &Fleet| cut_off_member(fleet).or_else(|| missed_member(fleet));
        self.await_end_of(WeekRule::DiscoveryNeedsNoVote, within, flaw);
    }

    pub(super) fn check_all_alive(&mut self) {
        self.note(WeekRule::LivingStay, missed_member(&self.fleet));
    }

    pub(super) fn check_small_side(&mut self, side: &[usize]) {
        let world = &self.fleet.world;
        let hopeful = side.iter().find(|&&host| world.view(host).alive() != side.len());
        let found = hopeful.filter(|_| side.len() <= 4).map(|&host| {
            format!("n{host} lists {} as alive on a side of {side:?}", world.view(host).alive())
        });
        self.note(WeekRule::SmallSideLearns, found);
    }

    pub(super) fn check_owners(&mut self, majority: &[usize]) {
        if self.fleet.config.split_policy == SplitPolicy::None {
            return;
        }

        let owning = |host: usize| self.fleet.world.view(host).owning();
        let unsure = majority.iter().find(|&&host| owning(host) != Ownership::Yes);
        let found = unsure.map(|&host| format!("n{host} says {}", owning(host).as_str()));
        self.note(WeekRule::MajorityOwns, found);
    }

    pub(super) fn check_lists(&mut self) {
        let world = &self.fleet.world;
        let mut overdue =
            self.fleet.dead.iter().filter(|dead| world.now().since(dead.since) > LISTED_MAX);
        let found = overdue.find_map(|dead| {
            let host =
                world.members().find(|&host| world.view(host).member(&dead.name).is_some())?;
            Some(format!("n{host} lists {}, dead since {}", dead.name, seconds(dead.since)))
        });
        self.note(WeekRule::DeadLeaveLists, found);
    }

    /// Checks a cluster whose last fault has ended some time ago.
    pub(super) fn check_calm(&mut self) {
        let troubles = |fleet: &Fleet| {
            let counts = &fleet.world.seen().counts;
            counts.alarms - counts.all_clears
        };
        let alarms_before = troubles(&self.fleet);
        let calm = Duration::from_secs(10);
        // States can be compared only while no deployment is under way.
        self.fleet.catalog.deploy_at = self.fleet.world.now() + calm + STEP;
        self.watch(calm);
        let alarms = troubles(&self.fleet) - alarms_before;
        // In the other climates, the cause of an alarm about datagrams never ends.
        let is_needless = alarms > 0 && self.fleet.climate == Climate::Fair;
        self.note(WeekRule::AlarmsEnd, is_needless.then(|| format!("{alarms} alarms")));

        let world = &self.fleet.world;
        let outnumbered = world.members().find(|&host| !world.view(host).majority().is_held);
        let found = outnumbered.map(|host| format!("n{host}: {:?}", world.view(host).majority()));
        let found = found.or_else(|| cut_off_member(&self.fleet));
        self.note(WeekRule::AlarmsEnd, found);

        self.check_all_alive();
        self.check_owners(&self.fleet.running());
        self.check_lists();
        self.check_catalog();

        let world = &self.fleet.world;
        let general = world.check_quiet().and_then(|()| world.no_reachable_member_failed());
        self.note(WeekRule::General, general.err());
    }

    pub(super) fn excuse(&mut self, excuse: Excuse) {
        *self.report.excuses.entry(excuse).or_default() += 1;
    }

    fn check_one_owner(&mut self) {
        if self.fleet.config.split_policy == SplitPolicy::None {
            return;
        }

        self.fleet.owners.observe(&self.fleet.world);
        let found = self.fleet.owners.conflict(&self.fleet.world);
        self.note(WeekRule::OneOwner, found.or_else(|| second_owner(&self.fleet)));
    }

    fn await_end_of(
        &mut self,
        rule: WeekRule,
        within: Duration,
        flaw: impl Fn(&Fleet) -> Option<String>,
    ) {
        let until = self.fleet.world.now() + within;
        while self.fleet.world.now() < until && flaw(&self.fleet).is_some() {
            self.watch(STEP);
        }
        self.note(rule, flaw(&self.fleet));
    }

    pub(super) fn note(&mut self, rule: WeekRule, found: Option<String>) {
        if let Some(found) = found {
            let at = seconds(self.fleet.world.now());
            self.report.broken.entry(rule).or_insert(format!("{at}, {}: {found}", self.episode));
        }
    }
}

/// A node that owns, while one on another side takes over its resources or has owned for too long.
fn second_owner(fleet: &Fleet) -> Option<String> {
    let lasted = fleet.world.now().since(fleet.cut_since?);
    fleet.owners.holders().iter().find_map(|&host| {
        let view = fleet.world.view(host);
        // A member that has left gave up its resources. If it is back, it has joined anew.
        let is_lost = |other: NodeId| {
            view.member_by_id(other).is_none_or(|member| member.status == Status::Failed)
        };
        let takes_over =
            |other: usize| view.owning() == Ownership::Yes && is_lost(fleet.world.id(other));
        let mut across =
            fleet.owners.holders().iter().filter(|&&other| fleet.side(other) != fleet.side(host));
        let other = across.find(|&&other| lasted > OVERLAP_MAX || takes_over(other))?;
        Some(format!("n{host} and n{other} own, {lasted:?} after the cut"))
    })
}

fn cut_off_member(fleet: &Fleet) -> Option<String> {
    let world = &fleet.world;
    let host = world.members().find(|&host| world.view(host).connectivity().is_cut_off())?;
    Some(format!("n{host} takes itself for cut off"))
}

fn missed_member(fleet: &Fleet) -> Option<String> {
    let world = &fleet.world;
    let running = fleet.running();
    running.iter().find_map(|&host| {
        let missed = running.iter().find(|&&other| !world.view(host).is_live(world.id(other)))?;
        Some(format!("n{host} misses n{missed}"))
    })
}

const STEP: Duration = Duration::from_millis(250);
/// Right after a cut, both sides still own what they had.
const OVERLAP_MAX: Duration = Duration::from_secs(15);
/// The rest is for the verdict, and for the interval at which nodes tidy up.
pub(super) const LISTED_MAX: Duration = RETENTION.saturating_add(Duration::from_secs(55));
