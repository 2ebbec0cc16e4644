//! A request waits for its turn at its key, and then also serves those that can share its rounds.

use tidings_proto::wire::record::Bytes;

use super::Request;
use crate::io::{Error, Operation};
use crate::message::Question;
use crate::node::{Ask, LaneId, Place, Served, Turn, Weight};
use crate::record::Edit;

impl Request<'_> {
    /// With `passes`, the operation is an edit for another node.
    pub(super) async fn in_turn(
        &mut self,
        key: &Bytes,
        operation: &Operation,
        passes: bool,
    ) -> Result<Served, Error> {
        let (task, lane) = (self.task, LaneId::new(key, self.level, passes));
        let turn = match self.turn(&lane, operation).await {
            Ok(turn) => turn,
            Err(result) => return result,
        };
        let last = turn.others.last().map_or(operation, |(_, last)| last);
        if !passes && !matches!(last, Operation::Get) {
            self.hear_clocks(key).await;
        }
        let (result, others) = match operation {
            Operation::Edit(edit) if passes => {
                (self.pass_on(key, edit).await.map(Served::from), Vec::new())
            }
            Operation::Edit(_) => {
                let results = self.edit_all(key, &edits_of(operation, &turn)).await;
                let mut results =
                    Vec::from_iter(results.into_iter().map(|it| it.map(Served::from)));
                (results.remove(0), results)
            }
            _ => {
                let result = self.perform(key, last).await;
                let others = turn.others.iter().map(|_| result.clone()).collect();
                (result, others)
            }
        };
        let is_shared = task.node().is_lane_shared(&lane);
        let weight = match &result {
            Err(Error::NoQuorum(_) | Error::Unknown(_)) => None,
            _ if passes || !is_shared => Some(Weight::default()),
            _ => Some(self.weigh(key, last, result.as_ref().ok())),
        };
        task.node().end_lane_turn(&lane, turn, others, weight);
        result
    }

    /// Fails with the result of a request that gets no turn of its own.
    pub(super) async fn turn(
        &mut self,
        lane: &LaneId,
        operation: &Operation,
    ) -> Result<Turn, Result<Served, Error>> {
        let task = self.task;
        let mut place = task.node().enter_lane(lane, task.id(), operation, self.deadline);
        let turn = loop {
            match place {
                Place::Turn(turn) => break turn,
                Place::Ended(result) => return Err(result),
                Place::Waiting(until) => task.wait(until).await,
            }
            place = task.node().place_in_lane(lane, task.id());
        };
        (self.scope, self.deadline) = (task.node().scope(self.scope.partition), turn.deadline);
        Ok(turn)
    }

    /// Asks the owners for a key only because their answers carry the time of day.
    pub(super) async fn hear_clocks(&self, key: &Bytes) {
        let task = self.task;
        if !task.node().needs_clocks() {
            return;
        }
        let (ring, scope) = (self.ring(), Some(self.scope));
        let now = task.now();
        let until = self.deadline.min(now + task.node().config.patience);
        let is_up = |name| !task.node().peers.health(name).is_down(now);
        let owners: Vec<_> =
            ring.owners(self.scope.partition).filter(|it| is_up(&it.name)).collect();
        task.begin_round();
        for (tag, &to) in owners.iter().enumerate() {
            let question = Question::read_of(key);
            task.call(tag, Ask { to, epoch: ring.epoch, scope, question });
        }
        for _ in &owners {
            if task.next(until).await.is_none() {
                break;
            } else if !task.node().needs_clocks() {
                return;
            }
        }
        task.node().do_without_clocks();
    }

    /// The size of the record after an operation.
    fn weigh(&self, key: &Bytes, operation: &Operation, served: Option<&Served>) -> Weight {
        if let Some((record, _)) = served.and_then(|served| served.read.as_ref()) {
            return Weight::of(record);
        }
        let value = match operation {
            Operation::Set { value, .. } => Some(value),
            _ => served.and_then(|served| served.done.entry.as_ref()).map(|entry| &entry.value),
        };
        if let Some(value) = value {
            return Weight { bytes: value.bytes(), parts: value.parts() };
        }
        // It only paces the next turns, so a failed read does no harm.
        self.copy_at_hand(key).as_ref().map(Weight::of).unwrap_or_default()
    }
}

fn edits_of<'a>(first: &'a Operation, turn: &'a Turn) -> Vec<&'a Edit> {
    let all = std::iter::once(first).chain(turn.others.iter().map(|(_, other)| other));
    all.map(|operation| match operation {
        Operation::Edit(edit) => edit,
        _ => unreachable!("only edits share a turn with an edit"),
    })
    .collect()
}
