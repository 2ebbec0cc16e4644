//! The round that reads pieces outside the order.
//!
//! The head has to be read first. A quorum has whatever has left it by then, and later pieces only
//! add later writes.

use std::collections::BTreeSet;

use tidings_proto::wire::record::Bytes;

use super::quorum::Round;
use super::{Request, Stop};
use crate::io::{Error, Level};
use crate::message::{Answer, Question, Trust};
use crate::node::Task;
use crate::record::{Encoded, Intent, Pieces, Record};
use crate::ring::Member;
use crate::slot::Partition;

#[derive(Default)]
pub(super) struct Fetched {
    pub(super) pieces: Pieces,
    /// Those about which the owners differ, with their names.
    differing: Vec<(Bytes, Encoded)>,
}

/// It ends where the shortest answer so far has ended.
struct Fetching {
    sights: Vec<Sight>,
    has_answer: bool,
}

struct Sight {
    name: Bytes,
    merged: Option<Encoded>,
    differs: bool,
}

const ROUND_PIECES: usize = 512;

/// A head, opened with what all owners have of these pieces.
pub(crate) async fn open(
    task: &Task,
    name: &Bytes,
    head: &Record,
    numbers: &BTreeSet<usize>,
) -> Result<Record, Error> {
    let mut request = Request::new(task, Partition::of(name), Level::default())?;
    request.level.read = Some(request.ring().read_layout().copies());
    loop {
        let attempt = request.fetch(name, head, numbers).await;
        if let Some(fetched) = request.conclude(attempt)? {
            return Ok(head.opened(&fetched.pieces));
        }
    }
}

impl Request<'_> {
    pub(super) async fn fetch(
        &self,
        name: &[u8],
        head: &Record,
        numbers: &BTreeSet<usize>,
    ) -> Result<Fetched, Stop> {
        let (mut fetched, ring) = (Fetched::default(), self.ring());
        let Some(family) = head.family(name) else { return Ok(fetched) };
        // One owner may have a head before its pieces, so a weak read asks a majority if it can.
        let mut request = Request { ..*self };
        if self.level.read.is_some_and(|it| it < ring.read_layout().majority()) {
            request.level = Level { read: None, is_sloppy: true, ..self.level };
        }
        let mut rest = numbers.iter().copied();
        while rest.len() > 0 {
            let names = rest.clone().take(ROUND_PIECES).map(|it| family.name_of(it, ring.id));
            let sights = names.map(|name| Sight { name, merged: None, differs: false }).collect();
            let mut round = Fetching { sights, has_answer: false };
            request.gather(&mut round).await?;
            for (Sight { name, merged, differs }, number) in round.sights.into_iter().zip(&mut rest)
            {
                fetched.differing.extend(merged.clone().filter(|_| differs).map(|it| (name, it)));
                fetched.pieces.insert(number, merged);
            }
        }
        Ok(fetched)
    }

    /// Writes the pieces back about which the owners differ.
    pub(super) async fn repair(&self, fetched: &Fetched) -> Result<(), Stop> {
        let repair = Request { has_written: false, ..*self };
        for (name, piece) in &fetched.differing {
            self.task.node().stats.read_repairs += 1;
            repair.write(name, piece, &Intent::default()).await?;
        }
        Ok(())
    }
}

impl Round for Fetching {
    const WRITES: bool = false;

    fn question(&self, request: &Request<'_>) -> Question {
        let known = |it: &Sight| it.merged.as_ref().map(|piece| piece.digest(&it.name));
        let names = self.sights.iter().map(|it| (it.name.clone(), known(it))).collect();
        Question::Pieces { names, is_weak: request.reads_weakly() }
    }

    fn take(&mut self, _: &Member, answer: Answer) -> Option<Trust> {
        let Answer::Pieces { found, trust, .. } = answer else { return None };
        self.sights.truncate(Some(found.len()).filter(|&count| count > 0)?);
        for (sight, (theirs, is_known)) in self.sights.iter_mut().zip(found) {
            sight.differs |= self.has_answer && !is_known && theirs != sight.merged;
            sight.merged =
                sight.merged.take().into_iter().chain(theirs).reduce(|a, b| a.joined(&b));
        }
        self.has_answer = true;
        Some(trust)
    }
}
