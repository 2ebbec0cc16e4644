//! Judges how well this node is connected, from the members that fell silent together.
//!
//! A cut begins when they outnumber the live members, and ends when the live ones outnumber them.
//! Closed ports and leaves do not count, because no cut causes them. No vote is needed, so nothing
//! is proved either: both sides of a cut can grow until each takes itself for connected. Whatever
//! must happen on only one side asks for a majority instead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::suspicion::required_accusers;
use crate::membership::table::Slot;

/// How well a node is connected at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Connectivity {
    pub state: Connectedness,
    /// When the silent members were last heard. Like the lists, it is empty while connected.
    pub since: Option<Time>,
    /// The failed members that fell silent together.
    pub silent: BTreeSet<NodeId>,
    /// Members that have not failed yet, but may be behind the same cut.
    pub unheard: BTreeSet<NodeId>,
    /// This process began during the cut, and knows of it only from its disk or its peers.
    pub is_inherited: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Connectedness {
    #[default]
    Connected,
    /// The first verdicts of what may be a cut are in, or members are still returning from one.
    Unsettled,
    CutOff,
}

/// The early signs of a cut. Detection acts on them before there is a verdict, and reads them for
/// each packet, so they are only counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CutSigns {
    /// Includes this node and the suspects.
    pub live: usize,
    pub suspects: usize,
    /// Some member has failed for this node alone.
    pub has_given_up: bool,
}

/// More open suspicions than this are an outage.
const SUSPICIONS_USUAL: usize = 4;

impl CutSigns {
    pub(crate) fn in_outage(self) -> bool {
        self.suspects > SUSPICIONS_USUAL
    }

    /// Whether verdicts need few accusers only because this node has given up the other members.
    pub(crate) fn cheapens_verdicts(self, accusers: usize) -> bool {
        self.has_given_up && required_accusers(accusers, self.live.saturating_sub(2)) < accusers
    }

    /// Whether this many lost members and the suspects are at least half of the cluster.
    pub(crate) fn misses_half(self, lost: usize) -> bool {
        lost + 2 * self.suspects >= self.live
    }
}

/// Whether it is a cut if the lost members are exactly as many as the live ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tie {
    #[default]
    NoCut,
    Cut,
}

/// Failed members, and which of them were lost together.
#[derive(Debug, Default)]
pub(crate) struct Silences {
    tie: Tie,
    members: BTreeMap<Slot, SilentMember>,
    /// The listed ones that fell silent together, by the time of their verdict.
    together: BTreeSet<(Moment, Slot)>,
    /// Members that had failed before this were lost on another occasion.
    began: Option<Moment>,
    /// The last verdict on a member that this process had listed as live.
    last_verdict: Option<Time>,
    /// When any member last answered a probe.
    last_answer: Option<Time>,
    has_new_loss: bool,
    is_outnumbered: bool,
    cut_ended: Option<Time>,
}

/// How this node has learned that a member is silent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Silenced {
    /// It was live here until now.
    Witnessed { last_heard: Option<Time> },
    /// The same, and its port is closed, so the verdict came without the usual wait.
    Closed { last_heard: Option<Time> },
    /// A peer or the disk has named it.
    Reported { age: Duration },
}

/// Another member that has not failed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LivePeer {
    pub id: NodeId,
    pub last_heard: Option<Time>,
    pub is_suspect: bool,
}

#[derive(Clone, Copy, Debug)]
struct SilentMember {
    id: NodeId,
    failed: Moment,
}

/// Like [`Time`], but negative for what happened before the origin of the clock.
type Moment = i128;

/// At its first verdict, the small side of a cut has heard at most this many for each one it misses.
const HEARD_PER_MISSED: usize = 4;

// These are multiples of the shortest suspicion, which the functions below take as `suspicion`.
/// The verdicts of one cut come within this time.
const VERDICTS_SPREAD: u32 = 8;
/// Once most members are back, the others follow within this time.
const RETURNS_SPREAD: u32 = 3;
/// A node with any company hears somebody within this time.
const HEARING_GAP: u32 = 2;
/// It also gets an answer within this time, even if bad local health slows its probes.
const ANSWER_GAP: u32 = 4;

impl Connectivity {
    pub fn is_cut_off(&self) -> bool {
        self.state == Connectedness::CutOff
    }

    /// The members that may be running behind a cut.
    pub fn missing(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.silent.union(&self.unheard).copied()
    }
}

impl Silences {
    pub(crate) fn new(tie: Tie) -> Silences {
        Silences { tie, ..Silences::default() }
    }

    pub(crate) fn member_in(&self, slot: Slot) -> Option<NodeId> {
        self.members.get(&slot).map(|member| member.id)
    }

    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        self.members.keys().copied()
    }

    pub(crate) fn slots_together(&self) -> impl Iterator<Item = Slot> + '_ {
        self.together.iter().map(|&(_, slot)| slot)
    }

    pub(crate) fn on_answer(&mut self, now: Time) {
        self.last_answer = Some(now);
    }

    pub(crate) fn add(
        &mut self,
        slot: Slot,
        id: NodeId,
        how: Silenced,
        now: Time,
        suspicion: Duration,
    ) {
        let (failed, heard) = match how {
            // A member that was heard while it was suspected can send, but does not receive.
            Silenced::Witnessed { last_heard } => {
                (moment(now), last_heard.filter(|&at| now.since(at) >= suspicion))
            }
            Silenced::Closed { last_heard } => (moment(now), last_heard),
            Silenced::Reported { age } => (before(moment(now), age), None),
        };

        // Otherwise one further loss on this side would make the cut a thing of the past.
        if !self.is_outnumbered || self.is_inherited() {
            let earliest = before(failed, suspicion * VERDICTS_SPREAD);
            let began = heard.map_or(earliest, |at| earliest.max(moment(at)));

            // A node whose own packets are dropped hears the others, and fails them very slowly.
            let answered = self.last_answer.map_or(began, moment);
            self.began = self.began.max(Some(began.min(answered)));
            self.is_outnumbered = false;
        }
        if !matches!(how, Silenced::Reported { .. }) {
            self.last_verdict = Some(now);
        }

        let replaced = self.members.insert(slot, SilentMember { id, failed });
        assert!(replaced.is_none(), "a slot has one member");
        self.together.insert((failed, slot));
        while self.together.first().is_some_and(|&(failed, _)| Some(failed) < self.began) {
            self.together.pop_first();
        }
        self.has_new_loss = true;
    }

    /// The member is back, has left or was removed, or its port is closed.
    pub(crate) fn remove(&mut self, slot: Slot) {
        self.unlist(slot);
        self.members.remove(&slot);
    }

    /// The retention of the member is over.
    pub(crate) fn unlist(&mut self, slot: Slot) {
        if let Some(member) = self.members.get(&slot) {
            self.together.remove(&(member.failed, slot));
        }
    }

    pub(crate) fn is_outnumbered(&self) -> bool {
        self.is_outnumbered
    }

    /// When the members that were lost together were last heard, unless this process never knew.
    pub(crate) fn witnessed_since(&self) -> Option<Time> {
        let began = self.began.filter(|_| !self.is_inherited())?;
        Some(u64::try_from(began).map_or(Time::ZERO, Time))
    }

    /// Whether a vote could end the cut. A lone survivor may be a majority only by its low id.
    pub(crate) fn is_outnumbered_in_company(&self, live: usize) -> bool {
        self.is_outnumbered && live > 1
    }

    /// The losses so far were no cut, although they came close together.
    pub(crate) fn dismiss(&mut self, now: Time) {
        self.together.clear();
        self.began = Some(moment(now));
        self.is_outnumbered = false;
    }

    /// Ends a batch of changes. `live` includes this node.
    pub(crate) fn count(&mut self, live: usize, now: Time) {
        let silent = if live == 1 { self.members.len() } else { self.together.len() };

        // Only a loss begins a cut, or members that leave would begin one long afterwards.
        let is_cut = silent > live || silent == live && self.tie == Tie::Cut;
        if std::mem::take(&mut self.has_new_loss) && is_cut {
            self.is_outnumbered = true;
        } else if self.is_outnumbered && live > silent {
            self.is_outnumbered = false;
            self.cut_ended = Some(now);
        }
    }

    /// While all is calm, this reads `peers` only up to the first that was heard lately.
    pub(crate) fn connectivity(
        &self,
        peers: &(impl Iterator<Item = LivePeer> + Clone),
        now: Time,
        suspicion: Duration,
    ) -> Connectivity {
        let is_within = |at: Time, spread: u32| now.since(at) < suspicion * spread;
        let last_verdict = self.last_verdict.filter(|&at| is_within(at, VERDICTS_SPREAD));
        let is_healing = self.cut_ended.is_some_and(|at| is_within(at, RETURNS_SPREAD));
        let isolated_since = self.isolated_since(peers, now, suspicion);
        let is_unheard = |peer: &LivePeer| {
            let is_overdue = |verdict: Time| peer.last_heard <= Some(verdict - suspicion);
            isolated_since.is_some() || peer.is_suspect || last_verdict.is_some_and(is_overdue)
        };
        let may_be_a_cut = || {
            let unheard = peers.clone().filter(is_unheard).count();
            let heard = 1 + peers.clone().count() - unheard;
            let suspects = peers.clone().filter(|peer| peer.is_suspect).count();

            // In a large cluster most members are always unheard, so that alone means nothing.
            let is_sizeable = (self.together.len() + suspects) * HEARD_PER_MISSED >= heard;
            is_sizeable && self.together.len() + unheard > heard
        };

        let has_losses = !self.together.is_empty();
        let state = if self.is_outnumbered || isolated_since.is_some() {
            Connectedness::CutOff
        } else if has_losses && (is_healing || last_verdict.is_some() && may_be_a_cut()) {
            Connectedness::Unsettled
        } else {
            return Connectivity::default();
        };

        // An isolated node may have no verdict yet, and its last losses are then old ones.
        let isolated_since = isolated_since.filter(|_| !self.is_outnumbered);
        let began = isolated_since.map(moment).or(self.began);
        let silent = self.members.values().filter(|member| Some(member.failed) >= began);
        Connectivity {
            state,
            since: began.map(|began| u64::try_from(began).map_or(Time::ZERO, Time)),
            silent: silent.map(|member| member.id).collect(),
            unheard: peers.clone().filter(is_unheard).map(|peer| peer.id).collect(),
            is_inherited: self.is_inherited() && isolated_since.is_none(),
        }
    }

    pub(crate) fn is_inherited(&self) -> bool {
        self.last_verdict.map(moment) < self.began
    }

    /// Since when this node has heard nobody, or nobody has answered it, if that is long. Without
    /// witnesses, its verdicts may take much longer.
    pub(crate) fn isolated_since(
        &self,
        peers: &(impl Iterator<Item = LivePeer> + Clone),
        now: Time,
        suspicion: Duration,
    ) -> Option<Time> {
        let heard = || peers.clone().filter_map(|peer| peer.last_heard);
        let since = match self.last_answer {
            Some(at) if now.since(at) > suspicion * ANSWER_GAP => at,
            _ if heard().any(|at| now.since(at) <= suspicion * HEARING_GAP) => return None,
            _ => heard().max()?,
        };

        // A process that was paused has heard nobody either, but none of its probes has failed.
        let lost = self.members.values().filter(|member| member.failed > moment(since)).count();
        let has_missed = lost > 0 || peers.clone().any(|peer| peer.is_suspect);
        (has_missed && lost + peers.clone().count() > 1).then_some(since)
    }
}

pub(crate) fn unsettled_period(suspicion: Duration) -> Duration {
    suspicion * VERDICTS_SPREAD
}

fn moment(time: Time) -> Moment {
    Moment::from(time.0)
}

fn before(later: Moment, span: Duration) -> Moment {
    later - moment(Time::ZERO + span)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::Connectedness::{Connected, CutOff, Unsettled};
    use super::*;

    const SUSPICION: Duration = Duration::from_secs(5);

    /// Member 0 and what it knows of the others.
    struct Observer {
        silences: Silences,
        peers: BTreeMap<u8, LivePeer>,
        now: Time,
    }

    fn id(number: u8) -> NodeId {
        NodeId([number; 16])
    }

    impl Observer {
        fn among(members: u8) -> Observer {
            let now = Time::from_secs(1);
            let mut node = Observer { silences: Silences::default(), peers: BTreeMap::new(), now };
            node.hear(1..members);
            node
        }

        fn hear(&mut self, members: Range<u8>) {
            for number in members {
                let peer =
                    LivePeer { id: id(number), last_heard: Some(self.now), is_suspect: false };
                self.peers.insert(number, peer);
                self.silences.remove(number.into());
            }
            self.count();
        }

        fn wait(&mut self, seconds: u64, heard: Range<u8>) {
            self.now += Duration::from_secs(seconds);
            self.hear(heard);
        }

        fn suspect(&mut self, members: Range<u8>) {
            self.peers.range_mut(members).for_each(|(_, peer)| peer.is_suspect = true);
        }

        fn fail(&mut self, members: Range<u8>) {
            for number in members {
                let last_heard = self.peers.remove(&number).unwrap().last_heard;
                self.add(number, Silenced::Witnessed { last_heard });
            }
        }

        fn add(&mut self, number: u8, how: Silenced) {
            self.silences.add(number.into(), id(number), how, self.now, SUSPICION);
            self.count();
        }

        fn count(&mut self) {
            self.silences.count(self.peers.len() + 1, self.now);
        }

        fn view(&self) -> Connectivity {
            self.silences.connectivity(&self.peers.values().copied(), self.now, SUSPICION)
        }
    }

    fn cut(side: u8, members: u8) -> Observer {
        let mut node = Observer::among(members);
        node.wait(7, 1..side);
        node.fail(side..members);
        node
    }

    #[test]
    fn only_the_smaller_side_is_cut_off_and_neither_of_two_halves() {
        for members in 2..10 {
            for side in 1..members {
                let expected = if 2 * side < members { CutOff } else { Connected };
                assert_eq!(cut(side, members).view().state, expected, "{side} of {members}");
            }
        }
    }

    #[test]
    fn a_cut_lasts_until_the_live_members_outnumber_the_silent_ones() {
        let mut node = cut(3, 7);
        node.wait(3600, 1..3);
        assert_eq!(node.view().since, Some(Time::from_secs(1)));
        assert!(node.view().missing().eq((3..7).map(id)));

        node.hear(7..8);
        assert_eq!(node.view().state, CutOff);
        node.hear(8..9);
        assert_eq!(node.view().state, Unsettled);
        node.wait(15, 1..3);
        assert_eq!(node.view(), Connectivity::default());
    }

    #[test]
    fn a_further_loss_does_not_end_a_cut() {
        let mut node = cut(4, 9);
        node.wait(3600, 1..4);
        node.wait(7, 1..3);
        node.fail(3..4);
        assert_eq!(node.view().state, CutOff);
    }

    #[test]
    fn members_that_die_and_are_replaced_one_by_one_are_no_cut() {
        let mut node = Observer::among(3);
        for oldest in 1..50 {
            node.wait(7, oldest + 1..oldest + 2);
            node.fail(oldest..oldest + 1);
            assert_eq!(node.view().state, Connected);
            node.wait(1, oldest + 1..oldest + 3);
        }

        node.wait(7, 0..0);
        node.fail(50..52);
        assert!(node.view().missing().eq((50..52).map(id)), "the earlier dead are in no cut");
    }

    #[test]
    fn members_that_leave_begin_no_cut() {
        let mut node = cut(4, 7);
        node.peers.clear();
        node.wait(60, 0..0);
        assert_eq!(node.view().state, Connected);
    }

    #[test]
    fn a_lone_survivor_is_cut_off_however_slowly_the_others_fell_silent() {
        let mut node = cut(2, 3);
        node.wait(3600, 1..2);
        node.wait(7, 0..0);
        node.fail(1..2);
        assert_eq!(node.view().state, CutOff);
    }

    #[test]
    fn the_retention_ends_a_cut_unless_the_node_is_alone() {
        for (side, expected) in [(1, CutOff), (2, Connected)] {
            let mut node = cut(side, 7);
            (0..7).for_each(|slot| node.silences.unlist(slot));
            node.count();
            assert_eq!(node.view().state, expected);
        }
    }

    #[test]
    fn the_first_verdict_unsettles_a_node_that_misses_many_and_hears_few() {
        for (suspects, expected) in [(1, Connected), (8, Unsettled)] {
            let mut node = Observer::among(100);
            node.wait(7, 1..5);
            node.suspect(50..50 + suspects);
            assert_eq!(node.view().state, Connected);
            node.fail(50..51);
            assert_eq!(node.view().state, expected);
        }
    }

    #[test]
    fn a_node_that_hears_nobody_needs_no_verdict() {
        let mut node = cut(4, 5);
        node.wait(60, 1..4);
        node.wait(11, 0..0);
        assert_eq!(node.view().state, Connected, "it may have been paused");

        node.suspect(1..2);
        assert_eq!(node.view().state, CutOff);
        assert!(node.view().missing().eq((1..4).map(id)));
    }

    #[test]
    fn a_node_that_hears_all_and_gets_no_answer_is_cut_off_however_slow_its_verdicts_are() {
        let mut node = Observer::among(6);
        node.silences.on_answer(node.now);
        for next in 1..6 {
            node.wait(60, next..6);
            node.fail(next..next + 1);
            assert_eq!(node.view().state, CutOff);
            assert!(node.view().missing().eq((1..6).map(id)));
        }
    }

    #[test]
    fn a_newcomer_inherits_a_cut_only_from_members_that_failed_together() {
        for (apart, is_cut_off) in [(1, true), (600, false)] {
            let mut node = Observer::among(3);
            for number in [5, 3, 7, 4, 6] {
                let age = Duration::from_secs(3600 + apart * u64::from(number));
                node.add(number, Silenced::Reported { age });
            }
            assert_eq!([node.view().is_cut_off(), node.view().is_inherited], [is_cut_off; 2]);
        }
    }
}
