//! Edits of counters, sets and hashes.
//!
//! An edit is applied once, to the copy of the node that coordinates it. From then on only the
//! resulting record is sent, however often. A node that owns no copy passes the edit to an owner.

use std::borrow::Cow;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::rounds::Reading;
use super::{Request, Stop, check};
use crate::io::{Copies, Done, Error, Level, Operation, Refusal, Silent};
use crate::key::Key;
use crate::limits::{HEAD_BYTES_MAX, VALUE_BYTES_MAX};
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Task};
use crate::record::{Edit, EditError, Encoded, Intent, Pieces, Record, Selection, Writer};
use crate::ring::Member;
use crate::slot::Partition;

const RETRY: Duration = Duration::from_millis(20);

/// Coordinates an edit that another node has passed on.
pub(crate) async fn serve_edit(
    task: &Task,
    key: Bytes,
    edit: Edit,
    level: Level,
    deadline: Time,
) -> Result<(i64, Copies), Error> {
    let operation = Operation::Edit(edit);
    let ring_id = task.node().ring.as_ref().ok_or(Error::NoRing)?.id;
    let named = Key::named(key.clone(), ring_id);
    check(&named.bytes, &operation, 0)?;
    let mut request = Request::new(task, Partition::of(&key), level)?;
    // The other node should get the reason for a failure before it gives up.
    request.deadline = deadline.min(request.deadline - task.node().config.timeout / 4);
    let result = request.in_turn(&key, &operation, false).await;
    result.map(|served| (served.done.number, served.done.copies))
}

/// Edits that this node's copy includes.
struct Applied {
    record: Option<Encoded>,
    /// What each yields, or why it was left out.
    numbers: Vec<Result<i64, EditError>>,
    /// That of the partition at the time. While it stays, the copy has not lost the edits.
    secret: u64,
    intent: Intent,
}

impl Request<'_> {
    /// Coordinates the edit of a client, here or at an owner.
    pub(super) async fn edit(&mut self, key: &Bytes, edit: &Operation) -> Result<Done, Error> {
        if self.can_apply() {
            match self.in_turn(key, edit, false).await {
                // This node's disk is nearly full or has failed, and another owner can still do it.
                Err(Error::NoQuorum(silent))
                    if (silent.iter().any(|it| it.why == Refusal::Full) || !self.can_apply())
                        && self.task.now() < self.deadline => {}
                result => return Ok(result?.done),
            }
        }
        Ok(self.in_turn(key, edit, true).await?.done)
    }

    /// Applies edits in their order, with one read and one write. Each has its own result.
    pub(super) async fn edit_all(
        &mut self,
        key: &Bytes,
        edits: &[&Edit],
    ) -> Vec<Result<Done, Error>> {
        let (applied, read) = loop {
            let attempt = self.read_and_apply(key, edits).await;
            match self.conclude(attempt) {
                Ok(Some(applied)) => break applied,
                Ok(None) => {}
                Err(error) => return vec![Err(error); edits.len()],
            }
        };
        let written =
            self.spread(key, applied.record.clone(), applied.secret, &applied.intent).await;
        applied.record.inspect(|record| self.task.node().note_edited(key, record));
        let written = self.conclude(written).map(|copies| copies.flatten().unwrap_or(read));
        let result = |number: Result<i64, EditError>| {
            Ok(Done { entry: None, number: number?, copies: written.clone()? })
        };
        applied.numbers.into_iter().map(result).collect()
    }

    async fn read_and_apply(
        &self,
        key: &Bytes,
        edits: &[&Edit],
    ) -> Result<(Applied, Copies), Stop> {
        let (reading, mut pieces) = (self.read_for_change(key).await?, Pieces::new());
        let names = || Selection::Names(edits.iter().flat_map(|edit| edit.names()).collect());
        if let Some(head) = reading.record.as_ref().filter(|it| it.is_split()) {
            pieces = Box::pin(self.fetch(key, head, &head.pieces_for(&names()))).await?.pieces;
        }
        self.warm_copy(key, &reading, &pieces).await?;

        let node = &mut *self.task.node();
        let own = node.admit_write(self.scope).and_then(|()| node.with_shelf(|it| it.get(key)));
        let own = own.map_err(|why| node.own_refusal(why))?;
        let before = own.into_iter().chain(reading.record.clone()).reduce(|a, b| a.joined(&b));
        // Since the read, a batch may have split the value, or moved elements out of its head.
        if let Some((head, family)) = before.as_ref().and_then(|it| Some((it, it.family(key)?))) {
            if reading.record.as_ref().and_then(|it| it.family(key)) != Some(family) {
                pieces.clear();
            }
            for number in head.pieces_for(&names()) {
                let own = node.with_shelf(|it| it.get(&family.name_of(number, it.sums.ring_id)));
                let (own, piece) =
                    (own.map_err(|why| node.own_refusal(why))?, pieces.entry(number).or_default());
                *piece = piece.take().into_iter().chain(own).reduce(|a, b| a.joined(&b));
            }
            // A piece that nobody has shown is not known to be empty.
            pieces.retain(|_, piece| piece.is_some());
        }
        Ok((self.apply(node, key, edits, &reading, (before, &pieces))?, reading.copies))
    }

    /// The other owners may have answered the read before this node's disk.
    async fn warm_copy(&self, key: &Bytes, reading: &Reading, pieces: &Pieces) -> Result<(), Stop> {
        let ring_id = self.ring().id;
        let warmed = self.task.warm_by(self.deadline, |needs| {
            needs.write(key);
            if let Some(family) = reading.record.as_ref().and_then(|head| head.family(key)) {
                pieces.keys().for_each(|&number| needs.record(&family.name_of(number, ring_id)));
            }
        });
        warmed.await.map_err(|why| self.task.node().own_refusal(why))
    }

    fn can_apply(&self) -> bool {
        let node = self.task.node();
        node.standing(self.scope.partition).is_owned && node.admit_write(self.scope).is_ok()
    }

    /// Writes the record that has the edits; `None` if there is none. It never ends with
    /// `Stop::Fenced`, because the edits must not be applied again.
    async fn spread(
        &mut self,
        key: &Bytes,
        mut record: Option<Encoded>,
        secret: u64,
        intent: &Intent,
    ) -> Result<Option<Copies>, Stop> {
        while let Some(sent) = &record {
            self.has_written = true;
            match self.write(key, sent, intent).await {
                Err(Stop::Fenced) => {}
                written => return Ok(Some(written?.0.copies)),
            }
            // The copy here has gone through the removal. If it is gone, all owners had the edits.
            let mut node = self.task.node();
            self.scope = node.scope(self.scope.partition);
            let is_intact = node.standing(self.scope.partition).secret == secret;
            let own =
                if is_intact { node.with_shelf(|it| it.get(key)) } else { Err(Refusal::Unready) };
            record = own.map_err(|why| node.own_refusal(why))?;
        }
        Ok(None)
    }

    fn apply(
        &self,
        node: &mut Node,
        key: &Bytes,
        edits: &[&Edit],
        reading: &Reading,
        (before, pieces): (Option<Encoded>, &Pieces),
    ) -> Result<Applied, Stop> {
        let mut record = before.as_deref().map_or_else(Cow::default, Cow::Borrowed);
        let (secret, wall_ms) = (node.standing(self.scope.partition).secret, reading.wall_ms);
        let live = before.as_ref().filter(|record| !record.has_expired(wall_ms));
        let mut bytes = live.map_or(0, |record| record.bytes().len());
        let mut intent = Intent { base: Some(record.newest()), ..reading.intent() };
        let mut numbers = Vec::with_capacity(edits.len());
        for edit in edits {
            let most = if record.is_split() { HEAD_BYTES_MAX } else { VALUE_BYTES_MAX };
            let plan = record.plan_beside(pieces, edit, wall_ms).and_then(|plan| {
                bytes = plan.size_after(bytes, most)?;
                Ok(plan)
            });
            if let Some(plan) = plan.as_ref().ok().filter(|plan| !plan.changes_nothing()) {
                let stamp = node.stamp_above(record.newest().time.max(self.scope.promised.time));
                let applied = record.to_mut().apply(plan, Writer::new(secret, stamp), wall_ms);
                applied.map_err(|error| Stop::Failed(error.into()))?;
            }
            intent.names.extend(plan.iter().flat_map(|_| edit.names()));
            numbers.push(plan.map(|plan| plan.yielded));
        }
        intent.describe(&record);
        let record = match record {
            _ if numbers.iter().all(Result::is_err) => None,
            Cow::Owned(record) => (record != Record::default()).then(|| Encoded::new(record)),
            // Also without a change: what the answers rest on may be on too few disks.
            Cow::Borrowed(_) => before.clone(),
        };
        // A removal that has found no key leaves a shadow too.
        let is_noted = intent.is_blind && !intent.names.is_empty();
        let record = record.or_else(|| is_noted.then(|| Encoded::new(Record::default())));
        if let Some(record) = &record {
            node.hold(self.scope, key, record).map_err(|why| node.own_refusal(why))?;
        }
        Ok(Applied { record, numbers, secret, intent })
    }

    pub(super) async fn pass_on(&mut self, key: &Bytes, edit: &Edit) -> Result<Done, Error> {
        loop {
            let attempt = self.pass_once(key, edit).await;
            if let Some((number, copies)) = self.conclude(attempt)? {
                return Ok(Done { entry: None, number, copies });
            }
        }
    }

    /// A read finds a member that answers. An edit cannot be sent again if it gets no answer.
    async fn pass_once(&mut self, key: &Bytes, edit: &Edit) -> Result<(i64, Copies), Stop> {
        let mut refusals: Vec<Silent> = Vec::new();
        while refusals.is_empty() || self.task.now() < self.deadline {
            let ring = self.ring();
            // It asks the same members for the empty key, so that they send no large record.
            let answered = self.read(&Bytes::default()).await?.answered;
            let refusals_of =
                |member: &Member| refusals.iter().filter(|it| it.name == member.name).count();
            let rank = |member: &&Member| {
                (refusals_of(member), !ring.owns(member.id, self.scope.partition))
            };
            let is_full = |member: &Member| {
                refusals.iter().any(|it| it.name == member.name && it.why == Refusal::Full)
            };
            let Some(to) = answered.iter().filter(|it| !is_full(it)).min_by_key(rank) else {
                break;
            };
            let question =
                Question::Edit { key: key.clone(), edit: edit.clone(), level: self.level };
            let ask = Ask { to, epoch: ring.epoch, scope: Some(self.scope), question };
            self.task.begin_round();
            self.task.call_by(0, ask, Some(self.deadline));
            let answer = self.task.next(self.deadline).await;
            let why = match answer.map_or(Err(Refusal::Silent), |(_, outcome)| outcome) {
                // It has applied nothing, because of its own state.
                Ok(Answer::Edited(Err(Error::NoQuorum(silent)))) if matches!(&silent[..], [only] if only.name == to.name) => {
                    silent[0].why
                }
                Ok(Answer::Edited(result)) => return result.map_err(Stop::Failed),
                Ok(_) => Refusal::Silent,
                Err(why) => why,
            };
            refusals.push(Silent { name: to.name.clone(), why });
            if why == Refusal::Silent {
                self.has_written = true;
                break;
            }
            if why != Refusal::Full {
                self.task.pause(RETRY.min(self.deadline.since(self.task.now()))).await;
            }
        }
        Err(Stop::Silent(refusals.pop().into_iter().collect()))
    }
}

impl Node {
    fn own_refusal(&self, why: Refusal) -> Stop {
        match why {
            Refusal::Fenced => Stop::Fenced,
            why => Stop::Silent(self.as_silent(why)),
        }
    }
}
