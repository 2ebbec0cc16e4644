//! Decides what a gateway can say about the members of its site that it misses.
//!
//! A silent member may have died, or this gateway may be cut off from it. Other gateways are weak
//! witnesses, because they often share a network or start first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_proto::lookup::{self, Grace, GracePeriods, GraceTerms};
use tidings_proto::membership::record::Cause;
use tidings_proto::{Time, View};
use tokio::time::Instant;

use crate::members::{Member, Members, NodeId, Status};

/// What the gateway has observed so far.
#[derive(Default)]
pub(super) struct Company {
    /// The members that this process has seen alive, and that are still listed.
    met: BTreeSet<NodeId>,
    absences: BTreeMap<NodeId, Absence>,
    /// Since when an ordinary member, one that is no gateway, has been alive.
    ordinary_since: Option<Time>,
    has_heard_ordinary: bool,
    has_rejoined: bool,
    started: Option<Time>,
    in_doubt_since: Option<Instant>,
    grace: GracePeriods,
}

struct Absence {
    incarnation: u64,
    since: Time,
    /// The gateway has been in touch with its site since then.
    is_witnessed: bool,
}

/// What the gateway knows at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Knowledge {
    /// The members that are suspected or have failed.
    pub(super) losses: BTreeMap<NodeId, Loss>,
    /// Since when some of those may only be cut off from it.
    pub(super) in_doubt_since: Option<Instant>,
    /// Its disk has services of members that it has not heard of since its start.
    pub(super) lacks_members: bool,
    /// It has reached its site since its start. Until then, its disk may be an old copy.
    pub(super) has_rejoined: bool,
    /// It hears no other member, so other sites should prefer another gateway.
    pub(super) is_isolated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// Other sites are told.
    Certain,
    /// The member is only suspected, and other sites are not told yet.
    Recent,
    /// It has failed here. Other sites may get its services as they last were, marked as old.
    Doubtful,
    /// The same, but its grace period is over.
    Expired,
    /// It has failed here, but this process has never seen it alive, and cannot say how it last was.
    Unknown,
}

/// The site as the gateway's node and its catalog have it.
pub(super) struct Census {
    pub(super) members: Members,
    pub(super) gateways: BTreeSet<NodeId>,
    /// Nodes with services that are no hosts in the catalog.
    pub(super) absent_owners: BTreeSet<NodeId>,
    pub(super) terms: GraceTerms,
}

/// When the gateway last heard each of the other live members.
struct Hearing {
    all: Vec<Time>,
    latest_ordinary: Option<Time>,
}

/// A node needs a moment to announce that it is a gateway.
const SETTLING: Duration = Duration::from_secs(3);
/// A member with company hears somebody in every probe period.
const SILENT_PERIODS: f64 = 2.5;

impl Knowledge {
    /// How many members it cannot tell from ones that are cut off.
    pub(super) fn doubts(&self) -> usize {
        self.losses.values().filter(|loss| loss.is_in_doubt()).count()
    }
}

impl Loss {
    fn is_in_doubt(&self) -> bool {
        matches!(self, Loss::Doubtful | Loss::Expired | Loss::Unknown)
    }
}

impl Company {
    pub(super) fn review(&mut self, census: &Census, view: &View<'_>) -> Knowledge {
        let now = view.now().mono;
        let started = *self.started.get_or_insert(now);
        self.note_members(census, now);
        let hearing = self.hearing(census, view);
        self.has_heard_ordinary |= hearing.latest_ordinary.is_some();

        // The catalog may be a moment behind the list.
        let is_unheard_of = |owner: &&NodeId| {
            let listed = view.member_by_id(**owner);
            view.facts(**owner).is_none() || listed.is_some_and(|member| is_missing(&member))
        };
        let unheard_of = census.absent_owners.iter().filter(is_unheard_of).count();
        self.find_witnesses(census, &hearing, view);

        let others =
            census.members.iter().filter(|member| member.status != Status::Left).count() - 1;
        let is_with_most = 2 * (hearing.all.len() + 1) > others + 1 + unheard_of;
        self.has_rejoined |= self.has_heard_ordinary || is_with_most;

        let last_heard = hearing.all.iter().copied().max().unwrap_or(started);
        let is_silent = now.since(last_heard) > view.config().probe_period.mul_f64(SILENT_PERIODS);
        let company =
            if is_silent { lookup::Company::Isolated } else { lookup::Company::Accompanied };

        let mut losses = self.judge(census, view);
        self.limit_doubts(&mut losses, company, census.terms, view);
        let is_in_doubt = losses.values().any(Loss::is_in_doubt);
        self.in_doubt_since = is_in_doubt.then(|| self.in_doubt_since.unwrap_or_else(Instant::now));

        Knowledge {
            losses,
            in_doubt_since: self.in_doubt_since,
            lacks_members: unheard_of > 0 && !self.has_heard_ordinary && !self.is_settled(view),
            has_rejoined: self.has_rejoined,
            is_isolated: is_silent && others + unheard_of > 0,
        }
    }

    pub(super) fn awaits_witness(&self) -> bool {
        self.grace.awaits_witness()
    }

    fn limit_doubts(
        &mut self,
        losses: &mut BTreeMap<NodeId, Loss>,
        company: lookup::Company,
        terms: GraceTerms,
        view: &View<'_>,
    ) {
        let in_doubt = losses.iter().filter(|(_, loss)| loss.is_in_doubt());
        self.grace.review(&in_doubt.map(|(member, _)| *member).collect(), company, view, terms);

        for (member, loss) in losses {
            match (self.grace.of(*member), *loss) {
                (Some(Grace::Dismissed), _) => *loss = Loss::Certain,
                (Some(Grace::Expired), Loss::Doubtful) => *loss = Loss::Expired,
                _ => {}
            }
        }
    }

    /// By now, the node has listed the members that only its disk knows.
    fn is_settled(&self, view: &View<'_>) -> bool {
        self.started.is_some_and(|started| view.now().mono.since(started) > LISTING_MAX)
    }

    fn note_members(&mut self, census: &Census, now: Time) {
        let mut absences = BTreeMap::new();
        for member in census.members.iter() {
            if is_missing(member) {
                let Member { id, incarnation, .. } = *member;
                let known = self.absences.remove(&id).filter(|old| old.incarnation == incarnation);
                let new = Absence { incarnation, since: now, is_witnessed: false };
                absences.insert(id, known.unwrap_or(new));
            }
            if member.status.is_live() {
                self.met.insert(member.id);
            }
        }
        self.absences = absences;

        if self.met.len() > 2 * census.members.len() {
            let listed = BTreeSet::from_iter(census.members.iter().map(|member| member.id));
            self.met.retain(|member| listed.contains(member));
        }
    }

    fn hearing(&mut self, census: &Census, view: &View<'_>) -> Hearing {
        let now = view.now().mono;
        let me = view.me().id;
        let is_other = |member: &&Member| member.status == Status::Alive && member.id != me;
        let is_ordinary = |member: &&Member| !census.gateways.contains(&member.id);
        let last_heard = |member: &Member| view.contact(member.id)?.last_heard;
        let others = || census.members.iter().filter(is_other);

        let has_ordinary = others().any(|member| is_ordinary(&member));
        self.ordinary_since = has_ordinary.then(|| self.ordinary_since.unwrap_or(now));
        let is_settled = self.ordinary_since.is_some_and(|since| now.since(since) >= SETTLING);
        let latest_ordinary = others().filter(is_ordinary).filter_map(last_heard).max();
        Hearing {
            all: others().filter_map(last_heard).collect(),
            latest_ordinary: latest_ordinary.filter(|_| is_settled),
        }
    }

    /// A loss is witnessed once the gateway has heard an ordinary member afterwards, or most of the
    /// members that may still run.
    fn find_witnesses(&mut self, census: &Census, hearing: &Hearing, view: &View<'_>) {
        let alive = census.members.iter().filter(|member| member.status == Status::Alive).count();
        let unwitnessed = self.absences.values().filter(|absence| !absence.is_witnessed).count();
        for (member, absence) in self.absences.iter_mut().filter(|(_, it)| !it.is_witnessed) {
            let heard = 1 + hearing.all.iter().filter(|&&at| at > absence.since).count();
            let has_heard_most = 2 * heard > alive + unwitnessed;

            // Only the disks of restarted nodes name such a member, so no node has seen it go.
            let is_from_disk = absence.incarnation == 0;
            absence.is_witnessed = has_ended(view, *member)
                || hearing.latest_ordinary.is_some_and(|at| at > absence.since)
                || has_heard_most && !is_from_disk;
        }
    }

    fn judge(&self, census: &Census, view: &View<'_>) -> BTreeMap<NodeId, Loss> {
        let connectivity = view.connectivity();
        let behind_cut =
            BTreeSet::from_iter(connectivity.missing().filter(|_| connectivity.is_cut_off()));
        let loss_of = |member: &Member| {
            // The witnesses may be on the small side of a cut too.
            let may_run = behind_cut.contains(&member.id) && !has_ended(view, member.id);
            match member.status {
                _ if self.absences[&member.id].is_witnessed && !may_run => Loss::Certain,
                Status::Suspect => Loss::Recent,
                _ if self.met.contains(&member.id) => Loss::Doubtful,
                _ => Loss::Unknown,
            }
        };
        let missing = census.members.iter().filter(|member| is_missing(member));
        missing.map(|member| (member.id, loss_of(member))).collect()
    }
}

/// The longest interval at which a node tidies up, and a margin.
const LISTING_MAX: Duration = Duration::from_secs(35);

fn is_missing(member: &Member) -> bool {
    matches!(member.status, Status::Suspect | Status::Failed)
}

/// Whether the host of a member has said that its process is gone, which no cut does.
fn has_ended(view: &View<'_>, member: NodeId) -> bool {
    let accusers = view.evidence(member).map(|evidence| evidence.accusers).unwrap_or_default();
    let refusals = [Cause::Refused, Cause::Replaced].map(Cause::as_str);
    view.has_closed_port(member) || accusers.iter().any(|(_, cause)| refusals.contains(cause))
}
