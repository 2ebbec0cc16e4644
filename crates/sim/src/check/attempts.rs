//! What clients have tried to write, and what each of them could read just before. Rules 2, 3 and 4
//! conclude from this which write may win against one with a later timestamp, or remove it.
//!
//! A write gets the generation of the entry that it replaces, and one more if that entry merges
//! and has another kind. A higher generation wins, and in one generation a value that merges wins.

use std::collections::BTreeMap;

use tidings_proto::View;
use tidings_proto::base::clocks::Dot;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Command, CommandError, CommandId, Reply};

use crate::world::World;

/// A keyspace and a key.
pub(crate) type Place<'a> = (&'a str, &'a [u8]);

/// The writes that were not refused at once.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    keys: BTreeMap<String, BTreeMap<Vec<u8>, KeyHistory>>,
    unanswered: BTreeMap<CommandId, Vec<Generations>>,
    acknowledged: BTreeMap<Dot, Generations>,
}

/// The generations that a write may have. There are several if it follows an unanswered write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Generations {
    pub(super) least: u64,
    pub(super) most: u64,
}

#[derive(Debug, Default)]
struct KeyHistory {
    /// The highest generation of any write, and whether such a write merges.
    highest: (u64, bool),
    /// A client has deleted the key or a part of its value, or has given it a lifetime.
    is_reduced: bool,
    /// The last write of each process, by its host and life.
    last: BTreeMap<(usize, u64), Attempt>,
}

/// One key of a command.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    command: CommandId,
    process: (usize, u64),
    keyspace: String,
    key: Vec<u8>,
    kind: Option<Kind>,
    generations: Generations,
    reduces: bool,
}

impl World {
    /// Call this before the node sees the command.
    pub(crate) fn attempts_of(
        &self,
        host: usize,
        id: CommandId,
        command: &Command,
    ) -> Vec<Attempt> {
        let attempt = |keyspace: &str, key: &[u8], kind, reduces| Attempt {
            command: id,
            process: (host, self.life(host)),
            keyspace: keyspace.to_owned(),
            key: key.to_vec(),
            kind,
            generations: Generations::default(),
            reduces,
        };
        let (attempts, view) = (&self.checker.attempts, self.view(host));
        match command {
            _ if !self.config.checks => Vec::new(),
            Command::Write { keyspace, writes } | Command::WriteWith { keyspace, writes, .. } => {
                let expires = matches!(command, Command::WriteWith { lifetime: Some(_), .. });
                let follow = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
                    let write = attempt(keyspace, key, None, value.is_none() || expires);
                    attempts.follow(write, value.is_none() && writes.len() == 1, &view)
                };
                writes.iter().map(follow).collect()
            }
            Command::Update { keyspace, key, kind, operation } => {
                use Operation::{Add, Assign, Insert, Offer};
                let grows = matches!(operation, Add(_) | Assign { .. } | Insert(_) | Offer(_));
                vec![attempts.follow(attempt(keyspace, key, Some(*kind), !grows), false, &view)]
            }
            _ => Vec::new(),
        }
    }
}

impl Attempts {
    /// Call this after the node has seen the command, with its reply if there is one already.
    pub(crate) fn made(
        &mut self,
        attempts: Vec<Attempt>,
        reply: Option<&Result<Reply, CommandError>>,
    ) {
        let Some(command) = attempts.first().map(|it| it.command) else { return };
        if matches!(reply, Some(Err(error)) if *error != CommandError::OutcomeUnknown) {
            return;
        }
        self.unanswered.insert(command, attempts.iter().map(|it| it.generations).collect());
        for attempt in attempts {
            let keys = self.keys.entry(attempt.keyspace.clone()).or_default();
            let key = keys.entry(attempt.key.clone()).or_default();
            key.highest = key.highest.max((attempt.generations.most, attempt.kind.is_some()));
            key.is_reduced |= attempt.reduces;
            key.last.insert(attempt.process, attempt);
        }
        if let Some(Ok(Reply::Written { dots, .. })) = reply {
            self.acknowledge(command, dots);
        }
    }

    pub(crate) fn acknowledge(&mut self, command: CommandId, dots: &[Dot]) {
        let generations = self.unanswered.remove(&command).unwrap_or_default();
        self.acknowledged.extend(dots.iter().copied().zip(generations));
    }

    /// An unknown dot is that of an unanswered write, or of a fold, which keeps the generation.
    pub(super) fn generations(&self, place: Place, dot: Dot) -> Generations {
        let any = || Generations { least: 0, most: self.key(place).map_or(0, |it| it.highest.0) };
        self.acknowledged.get(&dot).copied().unwrap_or_else(any)
    }

    /// Whether `winner` may have a higher generation than `loser`.
    pub(super) fn may_succeed(&self, place: Place, winner: Dot, loser: Dot) -> bool {
        self.generations(place, winner).most > self.generations(place, loser).least
    }

    /// Whether any write may win against this plain one, whatever their timestamps are.
    pub(super) fn may_be_outranked(&self, place: Place, dot: Dot) -> bool {
        self.key(place).is_some_and(|it| it.highest > (self.generations(place, dot).least, false))
    }

    /// Whether clients have done anything that can leave the key without a value.
    pub(super) fn may_be_empty(&self, place: Place) -> bool {
        self.key(place).is_some_and(|it| it.is_reduced)
    }

    /// Completes an attempt by what it replaces: the entry that the node shows, or an unanswered
    /// write of the same process. A delete that `clears` has the kind of that value.
    fn follow(&self, mut attempt: Attempt, clears: bool, view: &View) -> Attempt {
        let place = (attempt.keyspace.as_str(), attempt.key.as_slice());
        let shown = view.entry(place.0, place.1);
        let holds = shown.as_ref().and_then(|entry| entry.merged.as_ref()).map(|it| it.kind());
        let before = shown.map(|entry| self.generations(place, entry.dot)).unwrap_or_default();
        let last = self.key(place).and_then(|key| key.last.get(&attempt.process));
        let waiting = last.filter(|it| self.unanswered.contains_key(&it.command));
        if clears {
            attempt.kind = waiting.and_then(|it| it.kind).or(holds);
        }
        let step = |from: Option<Kind>| u64::from(from.is_some() && from != attempt.kind);
        attempt.generations = match waiting {
            None => {
                Generations { least: before.least + step(holds), most: before.most + step(holds) }
            }
            Some(waiting) => {
                let is_uniform = holds.is_none() || holds == waiting.kind;
                let step = step(holds).max(step(waiting.kind)).max(u64::from(!is_uniform));
                let most = before.most.max(waiting.generations.most) + step;
                Generations { least: before.least, most }
            }
        };
        attempt
    }

    fn key(&self, (keyspace, key): Place) -> Option<&KeyHistory> {
        self.keys.get(keyspace)?.get(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    #[test]
    fn the_history_gives_the_generations_that_nodes_assign() {
        let mut world = joined(1, WorldConfig::default(), 2, &Config::local());
        for round in 1..4 {
            world.add(0, "k", 1);
            world.delete(0, "k");
            world.run_for(Duration::from_millis(500));
            world.set(1, "k", "v");
            let dot = world.entry(1, "k").expect("a value").dot;
            assert_eq!(world.view(1).generation("kv", b"k", dot), Some(round));
            let expected = Generations { least: round, most: round };
            assert_eq!(world.checker.attempts.generations(("kv", b"k"), dot), expected);
            world.delete(1, "k");
            world.run_for(Duration::from_millis(500));
        }
    }
}
