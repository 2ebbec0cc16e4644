//! Edits of counters, sets and hashes.
//!
//! An edit is applied once, to the copy of the node that coordinates it. From then on only the
//! resulting record is sent, however often. A node that owns no copy passes the edit to an owner.

use std::time::Duration;

use tidings_proto::wire::record::Bytes;

use super::rounds::Reading;
use super::{Request, Stop, check};
use crate::io::{Copies, Done, Error, Level, Operation, Refusal, Silent};
use crate::limits::VALUE_BYTES_MAX;
use crate::message::{Answer, Question};
use crate::node::{Ask, Task};
use crate::record::{Edit, EditError, Encoded, Record, Writer};
use crate::ring::Member;
use crate::slot::Partition;

const RETRY: Duration = Duration::from_millis(20);

/// Coordinates an edit that another node has passed on.
pub(crate) async fn serve_edit(
    task: &Task,
    key: Bytes,
    edit: Edit,
    level: Level,
) -> Result<(i64, Copies), Error> {
    check(&key, &Operation::Edit(edit.clone()), 0)?;
    let mut request = Request::new(task, Partition::of(&key), level)?;
    // The other node should get the reason for a failure before it gives up.
    request.deadline = request.deadline - task.node().config.timeout / 4;
    request.edit(&key, &edit, false).await.map(|done| (done.number, done.copies))
}

/// An edit that this node's copy includes.
struct Applied {
    record: Option<Encoded>,
    number: i64,
    /// That of the partition at the time. While it stays, the copy has not lost the edit.
    secret: u64,
}

impl Request<'_> {
    pub(super) async fn edit(
        &mut self,
        key: &Bytes,
        edit: &Edit,
        may_pass: bool,
    ) -> Result<Done, Error> {
        loop {
            let attempt = match may_pass && !self.can_apply() {
                true => self.pass_on(key, edit).await,
                false => match self.edit_here(key, edit).await {
                    // This node's disk has failed meanwhile, and another owner can still do it.
                    Err(Stop::Silent(_))
                        if may_pass
                            && !self.has_written
                            && !self.can_apply()
                            && self.task.now() < self.deadline =>
                    {
                        continue;
                    }
                    attempt => attempt,
                },
            };
            if let Some((number, copies)) = self.conclude(attempt)? {
                return Ok(Done { entry: None, number, copies });
            }
        }
    }

    fn can_apply(&self) -> bool {
        let node = self.task.node();
        node.standing(self.scope.partition).is_owned && node.admit_write(self.scope).is_ok()
    }

    async fn edit_here(&mut self, key: &Bytes, edit: &Edit) -> Result<(i64, Copies), Stop> {
        let reading = self.read(key).await?;
        let Applied { mut record, number, secret } = self.apply(key, edit, &reading)?;
        loop {
            let Some(sent) = &record else { return Ok((number, reading.copies)) };
            self.has_written = true;
            match self.write(key, sent).await {
                Err(Stop::Fenced) => {}
                written => return Ok((number, written?.0)),
            }
            // The copy here has gone through the removal. If it is gone, all owners had the edit.
            let mut node = self.task.node();
            self.scope = node.scope(self.scope.partition);
            let is_intact = node.standing(self.scope.partition).secret == secret;
            let own =
                if is_intact { node.with_shelf(|it| it.get(key)) } else { Err(Refusal::Unready) };
            record = own.map_err(|why| node.own_refusal(why))?;
        }
    }

    fn apply(&self, key: &Bytes, edit: &Edit, reading: &Reading) -> Result<Applied, Stop> {
        let node = &mut *self.task.node();
        let own = node.admit_write(self.scope).and_then(|()| node.with_shelf(|it| it.get(key)));
        let own = own.map_err(|why| node.own_refusal(why))?;
        let mut record = Record::default();
        own.iter().chain(&reading.record).for_each(|copy| record.join(copy));
        let stamp = node.stamp_above(record.newest().time.max(self.scope.promised.time));
        let secret = node.standing(self.scope.partition).secret;
        let refused = |error: EditError| Stop::Failed(error.into());
        let number =
            record.edit(edit, Writer { secret, stamp }, reading.wall_ms).map_err(refused)?;
        let record = (record != Record::default()).then(|| Encoded::new(record));
        if let Some(record) = &record {
            if record.bytes().len() > VALUE_BYTES_MAX && !edit.is_removal() {
                return Err(refused(EditError::TooLarge));
            }
            node.hold(self.scope, key, record).map_err(|why| node.own_refusal(why))?;
        }
        Ok(Applied { record, number, secret })
    }

    /// A read finds a member that answers. An edit cannot be sent again if it gets no answer.
    async fn pass_on(&mut self, key: &Bytes, edit: &Edit) -> Result<(i64, Copies), Stop> {
        let mut refusals: Vec<Silent> = Vec::new();
        while refusals.is_empty() || self.task.now() < self.deadline {
            let ring = self.ring();
            let answered = self.read(key).await?.answered;
            let refusals_of =
                |member: &Member| refusals.iter().filter(|it| it.name == member.name).count();
            let rank = |member: &&Member| {
                (refusals_of(member), !ring.owns(member.id, self.scope.partition))
            };
            let to = answered.iter().min_by_key(rank).expect("a read has an answer");
            let question =
                Question::Edit { key: key.clone(), edit: edit.clone(), level: self.level };
            let ask = Ask { to, epoch: ring.epoch, scope: Some(self.scope), question };
            let why = match self.task.ask_all(vec![ask], self.deadline).await.swap_remove(0) {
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
            self.task.pause(RETRY.min(self.deadline.since(self.task.now()))).await;
        }
        Err(Stop::Silent(refusals.pop().into_iter().collect()))
    }
}

impl crate::node::Node {
    fn own_refusal(&self, why: Refusal) -> Stop {
        match why {
            Refusal::Fenced => Stop::Fenced,
            why => Stop::Silent(vec![Silent { name: self.peers.name().clone(), why }]),
        }
    }
}
