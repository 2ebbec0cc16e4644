//! Asks the owners of a partition until enough of them have answered.

use std::time::Duration;

use tidings_proto::Time;

use super::{Request, Stop};
use crate::ballot::Progress;
use crate::config::Fault;
use crate::io::{Copies, Level, Refusal, Silent};
use crate::message::{Answer, Question, Trust};
use crate::node::{Ask, Node};
use crate::ring::{Layout, Member, Ring};
use crate::slot::Partition;

/// One round of a request: what it asks, and what it makes of the answers.
pub(super) trait Round {
    /// A write goes to all owners at once. A read asks only as many as it needs.
    const WRITES: bool;
    fn question(&self, request: &Request<'_>) -> Question;
    /// `None` if the answer does not fit the question.
    fn take(&mut self, from: &Member, answer: Answer) -> Option<Trust>;
}

/// A round that has had its quorum.
pub(super) struct Gathered {
    pub(super) copies: Copies,
    /// It may have missed an acknowledged write; see `node/shadows.rs`.
    pub(super) is_blind: bool,
    /// That of all answers together.
    progress: Option<Progress>,
}

/// The progress of a round under one ring.
struct Quorum<'a> {
    writes: bool,
    is_sloppy: bool,
    /// How many owners are needed in each layout.
    needed: [usize; 2],
    /// The owners, the best first, and then the members that can stand in for them.
    voices: Vec<Voice<'a>>,
}

struct Voice<'a> {
    member: &'a Member,
    /// In each layout.
    owns: [bool; 2],
    state: State,
    was_down: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Unasked,
    Asked { at: Time },
    Answered(Trust),
    Refused { why: Refusal, again: Time },
}

/// The shortest and the longest pause before a member that has refused is asked again.
const RETRY: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(250));

impl Request<'_> {
    /// If the ring changes meanwhile, the round starts again with the new owners.
    pub(super) async fn gather<R: Round>(&self, round: &mut R) -> Result<Gathered, Stop> {
        let mut is_first_look = true;
        loop {
            let ring = self.ring();
            let Some(gathered) = self.gather_under(&ring, round).await? else { continue };

            // B14: a quorum has the records of a hidden batch by now, so one more look finds them.
            let may_hide_batch = gathered.progress.is_some_and(Progress::may_hide_batch);
            if !may_hide_batch || !is_first_look || self.reads_weakly() {
                return Ok(gathered);
            }
            is_first_look = false;
        }
    }

    /// Asks the owners of the partition until a quorum has answered. `None` if the ring has changed.
    ///
    /// With strict majorities, any two quorums share an owner, so a read meets every acknowledged
    /// write. An owner that may have lost writes therefore does not count.
    async fn gather_under<R: Round>(
        &self,
        ring: &Ring,
        round: &mut R,
    ) -> Result<Option<Gathered>, Stop> {
        let (task, scope, began) = (self.task, self.scope, self.task.now());
        let mut quorum = Quorum::new(&task.node(), ring, scope.partition, self.level, R::WRITES);
        let settled = task.node().fence(scope.partition).settled;
        task.begin_round();
        let mut until = Time::ZERO;
        let mut progress = None;
        loop {
            if let Some((place, outcome)) = task.next(until).await {
                let (voice, now) = (&mut quorum.voices[place], task.now());
                let again = now + now.since(began).clamp(RETRY.0, RETRY.1);
                let theirs = outcome.as_ref().ok().and_then(Answer::progress);
                progress = progress.into_iter().chain(theirs).reduce(Progress::with);
                let taken =
                    outcome.and_then(|it| round.take(voice.member, it).ok_or(Refusal::Invalid));
                voice.state = match taken {
                    // It may have copied the partition by the next attempt.
                    Ok(Trust::Lacking) if !self.level.is_sloppy => {
                        State::Refused { why: Refusal::Unready, again }
                    }
                    // A member that stands in knows no more than this owner.
                    Ok(Trust::Warming) if R::WRITES && self.level.is_sloppy => {
                        State::Answered(Trust::Whole)
                    }
                    Ok(trust) => State::Answered(trust),
                    Err(why) => State::Refused { why, again },
                };
                until = Time::ZERO;
                continue;
            }
            let mut node = task.node();
            let is_late = node.now.mono >= self.deadline;
            // An earlier answer may be from an owner that was rolled back to before this fence.
            if !R::WRITES && node.fence(scope.partition).settled > settled {
                return Err(if is_late { Stop::Silent(quorum.silent(true)) } else { Stop::Fenced });
            } else if quorum.is_met(&node, is_late) && !quorum.has_unasked_owner() {
                let is_blind = quorum.is_blind() && self.is_ordered(ring);
                let copies = quorum.copies(ring.epoch);
                return Ok(Some(Gathered { copies, is_blind, progress }));
            } else if node.is_fenced(scope) && !is_late {
                return Err(Stop::Fenced);
            } else if node.epoch() != ring.epoch && !is_late {
                return Ok(None);
            } else if is_late || quorum.is_hopeless(&node) {
                return Err(Stop::Silent(quorum.silent(is_late)));
            }
            until = match quorum.next_to_ask(&mut node) {
                None => quorum.next_change(&node).min(self.deadline),
                Some(place) => {
                    quorum.voices[place].state = State::Asked { at: node.now.mono };
                    drop(node);
                    let (to, question) = (quorum.voices[place].member, round.question(self));
                    task.call(place, Ask { to, epoch: ring.epoch, scope: Some(scope), question });
                    Time::ZERO
                }
            };
        }
    }

    /// Whether real time orders the writes of this level. Otherwise the clocks do anyway.
    fn is_ordered(&self, ring: &Ring) -> bool {
        !self.level.is_sloppy && self.level.write.is_none_or(|it| it >= ring.layout.majority())
    }
}

impl<'a> Quorum<'a> {
    fn new(
        node: &Node,
        ring: &'a Ring,
        partition: Partition,
        level: Level,
        writes: bool,
    ) -> Quorum<'a> {
        let mut layouts = ring.write_layouts();
        let layouts: [Option<&Layout>; 2] = if writes {
            [layouts.next(), layouts.next()]
        } else {
            [Some(ring.read_layout()), None]
        };
        let asked = match writes {
            true => level.write,
            false => level.read.or(node.config.has(Fault::ReadsOne).then_some(1)),
        };
        let needed =
            layouts.map(|it| it.map_or(0, |it| asked.unwrap_or(it.majority()).min(it.copies())));
        let voice = |member: &'a Member| Voice {
            member,
            owns: layouts.map(|layout| layout.is_some_and(|it| it.owns(member.id, partition))),
            state: State::Unasked,
            was_down: node.peers.health(&member.name).is_down(node.now.mono),
        };
        let mut voices: Vec<_> =
            ring.owners(partition).map(voice).filter(Voice::is_owner).collect();
        if !writes {
            voices.sort_by_key(|voice| {
                let health = node.peers.health(&voice.member.name);
                // Round trips within a millisecond count as equal, so that near owners share the load.
                let distance = health.rtt.map_or(0, |rtt| rtt.as_millis());
                let has_slow_disk = node.speeds.is_slow(&voice.member.name);
                (
                    voice.was_down,
                    health.is_slow,
                    has_slow_disk,
                    voice.member.id != node.id,
                    distance,
                )
            });
        }
        if level.is_sloppy {
            // All nodes choose the same members, so reads find what writes have left there.
            let members = ring.layout.members();
            let all =
                members.iter().cycle().skip(partition.index() % members.len()).take(members.len());
            let mut others: Vec<_> =
                all.map(voice).filter(|it| !it.is_owner() && !it.was_down).collect();
            let own = others.iter().position(|it| it.member.id == node.id);
            let own =
                own.filter(|&place| place >= ring.layout.copies()).map(|it| others.remove(it));
            voices.extend(others.into_iter().take(ring.layout.copies()).chain(own));
        }
        Quorum { writes, is_sloppy: level.is_sloppy, needed, voices }
    }

    /// Whether the members that `count` are enough in each layout.
    fn are_enough(&self, count: impl Fn(&Voice<'_>) -> bool) -> bool {
        (0..2).all(|layout| {
            let eligible = self.voices.iter().filter(|it| it.owns[layout] || !it.is_owner());
            eligible.filter(|voice| count(voice)).count() >= self.needed[layout]
        })
    }

    fn is_met(&self, node: &Node, is_late: bool) -> bool {
        if self.are_enough(|voice| voice.state == State::Answered(Trust::Whole)) {
            return true;
        }
        // Less than that counts only if nothing better can be had.
        let awaited = |voice: &Voice<'_>| voice.is_awaited(node, node.config.patience);
        if !is_late && self.voices.iter().any(|it| it.state == State::Unasked || awaited(it)) {
            return false;
        }
        match self.is_sloppy {
            true => self.voices.iter().any(|voice| matches!(voice.state, State::Answered(_))),
            false => self.are_enough(|it| {
                matches!(it.state, State::Answered(Trust::Whole | Trust::Warming))
            }),
        }
    }

    fn is_blind(&self) -> bool {
        !self.are_enough(|voice| voice.state == State::Answered(Trust::Whole))
            && self.voices.iter().any(|voice| !matches!(voice.state, State::Answered(_)))
    }

    fn has_unasked_owner(&self) -> bool {
        self.writes && self.voices.iter().any(|it| it.is_owner() && it.state == State::Unasked)
    }

    fn is_hopeless(&self, node: &Node) -> bool {
        let may_answer = |voice: &Voice<'_>| match voice.state {
            State::Refused {
                why: Refusal::Stranger | Refusal::Invalid | Refusal::Full, ..
            } => false,
            State::Refused { why: Refusal::Silent, .. } => {
                !node.peers.health(&voice.member.name).has_failed
            }
            _ => true,
        };
        if self.is_sloppy {
            !self.voices.iter().any(may_answer)
        } else {
            !self.are_enough(may_answer)
        }
    }

    fn next_to_ask(&self, node: &mut Node) -> Option<usize> {
        let unasked = self.voices.iter().position(|voice| voice.state == State::Unasked);
        if self.has_unasked_owner() {
            return unasked;
        }
        let stands_in = unasked.is_some_and(|place| !self.voices[place].is_owner());
        let wait = if stands_in { node.config.patience } else { node.config.hedge };
        let is_expected =
            |it: &Voice<'_>| it.state == State::Answered(Trust::Whole) || it.is_awaited(node, wait);
        let is_due = |it: &Voice<'_>| matches!(it.state, State::Refused { again, .. } if again <= node.now.mono);
        if self.are_enough(is_expected) {
            // Another epoch is soon over, and that member is among the expected ones.
            return self.voices.iter().position(|it| is_due(it) && it.is_awaited(node, wait));
        }
        let overdue =
            |it: &&Voice<'_>| matches!(it.state, State::Asked { at } if at + wait <= node.now.mono);
        let overdue: Vec<_> = self.voices.iter().filter(overdue).collect();
        overdue.into_iter().for_each(|voice| node.peers.note_slow(&voice.member.name));
        unasked.or_else(|| self.voices.iter().position(is_due))
    }

    /// The next time at which something is overdue.
    fn next_change(&self, node: &Node) -> Time {
        let times = self.voices.iter().flat_map(|voice| match voice.state {
            State::Asked { at } => [at + node.config.hedge, at + node.config.patience],
            State::Refused { again, .. } => [again; 2],
            _ => [Time::NEVER; 2],
        });
        times.filter(|&time| time > node.now.mono).min().unwrap_or(Time::NEVER)
    }

    fn copies(&self, epoch: u64) -> Copies {
        let answered = || self.voices.iter().filter(|it| matches!(it.state, State::Answered(_)));
        let owners = answered().filter(|voice| voice.is_owner()).count();
        Copies { epoch, owners, hints: answered().count() - owners }
    }

    /// A round that ends early does not blame a member whose answer is still on its way.
    fn silent(&self, is_late: bool) -> Vec<Silent> {
        let silent = |voice: &Voice<'_>| {
            let why = match voice.state {
                State::Answered(Trust::Whole | Trust::Warming) | State::Unasked => return None,
                State::Answered(Trust::Lacking) => Refusal::Unready,
                State::Asked { .. } if !is_late && !voice.was_down => return None,
                State::Asked { .. } => Refusal::Silent,
                State::Refused { why, .. } => why,
            };
            Some(Silent { name: voice.member.name.clone(), why })
        };
        self.voices.iter().filter_map(silent).collect()
    }
}

impl Voice<'_> {
    fn is_owner(&self) -> bool {
        self.owns.contains(&true)
    }

    /// Whether an answer is likely to come soon.
    fn is_awaited(&self, node: &Node, wait: Duration) -> bool {
        match self.state {
            State::Asked { at } => !self.was_down && node.now.mono < at + wait,
            State::Refused { why, .. } => why == Refusal::Epoch,
            _ => false,
        }
    }
}
