//! `FLUSHDB` and `FLUSHALL`: a scan that deletes what it finds, and answers only after that.
//!
//! It works in waves. Each reads a page of many partitions, and then deletes all that it has found,
//! so that these deletes share their commits on each disk.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;

use tidings_store::Bytes;
use tidings_store::io::{Command, Error, Level, Operation, Reply};
use tidings_store::key::{Database, Filter, Key};
use tidings_store::ring::DATABASES_OFF;
use tidings_store::slot::{Partition, Position};

use super::arguments::keyword;
use super::errors::{self, Code, Outcome, SYNTAX};
use super::flushing::RunningFlush;
use super::group::Group;
use super::replies::Replies;
use super::session::Session;
use super::{refusals, turns};

/// The partitions that are read at once.
const PAGES_AT_ONCE: usize = 64;
/// These pages have at most so many keys in all. Other clients may have to wait for their deletes.
const ROUND_KEYS_MAX: usize = 4096;
/// The limit of one page, and so of one transaction, whose results have to fit into a receipt.
const PAGE_KEYS_MAX: usize = 256;
/// A wave reads on until it has so many keys, so that a small database waits for few commits.
const WAVE_KEYS_MIN: usize = 256;
/// Further requests of a wave wait, so that those of other clients find room in the store.
const REQUESTS_AT_ONCE: usize = 512;

struct Flush {
    /// `None` for all.
    database: Option<Database>,
    running: Arc<RunningFlush>,
    /// The most keys that one request deletes.
    request_keys: usize,
    /// Where the next page begins, for each partition that is not read to its end.
    cursors: VecDeque<Position>,
    has_begun: bool,
}

pub(super) async fn run(
    session: &mut Session,
    is_all: bool,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    if arguments.len() > 1 || arguments.iter().any(|it| keyword(it, &["sync", "async"]).is_none()) {
        return Err(SYNTAX);
    }
    let ring = session.server.ring.current().ok_or(Error::NoRing)?;
    if !ring.has_databases() {
        let name = if is_all { "flushall" } else { "flushdb" };
        session.note_refusal(refusals::named(name, arguments));
        return Err(errors::unsupported(name, DATABASES_OFF));
    }
    session.identity.authorize_all_keys()?;
    // With less than strict majorities, keys could outlive the flush.
    let larger = |owners: Option<usize>| owners.filter(|&it| it > ring.read_layout().majority());
    let (read, write) = (larger(session.level.read), larger(session.level.write));

    // Above a majority, a transaction repairs its keys one after another, and would time out.
    let has_transactions = read.is_none() && write.is_none();
    let database = (!is_all).then(|| session.identity.database());
    let server = session.server.clone();
    let level = Level { read, write, is_sloppy: false };
    let guard = server.flushes.begin(database, level, session.login.clone());
    let mut flush = Flush {
        database,
        running: guard.flush.clone(),
        request_keys: if has_transactions { PAGE_KEYS_MAX } else { 1 },
        cursors: Partition::all().map(|partition| partition.positions().start).collect(),
        has_begun: false,
    };

    let outcome = match flush.delete_all(session).await {
        Err(why) if flush.has_begun => {
            Err(why.after_part("some keys may be left, so flush again; the last step"))
        }
        outcome => outcome,
    };
    // A delete that a command has begun must not overtake the writes that follow the flush.
    let turn = flush.running.take_turn().await;
    drop((guard, turn));

    session.identity.record_change(&outcome);
    outcome.map(|()| replies.ok())
}

impl Flush {
    async fn delete_all(&mut self, session: &mut Session) -> Outcome {
        let server = session.server.clone();
        let _turn = server.walks.acquire().await;

        while !self.cursors.is_empty() {
            let mut pages: Vec<Vec<Key>> = Vec::new();
            let count = |pages: &[Vec<Key>]| pages.iter().map(Vec::len).sum::<usize>();
            while count(&pages) < WAVE_KEYS_MIN && !self.cursors.is_empty() {
                pages.extend(self.read_round(session).await?);
            }

            let requests = pages.iter().flat_map(|page| page.chunks(self.request_keys));
            let requests = Vec::from_iter(requests);
            for at_once in requests.chunks(REQUESTS_AT_ONCE) {
                self.delete(session, at_once).await?;
            }
        }
        Ok(())
    }

    /// The keys on the next page of many partitions. A page ends early if its values are large.
    async fn read_round(&mut self, session: &Session) -> Outcome<Vec<Vec<Key>>> {
        // An owner answers itself at once, and the sockets need their turn too.
        tokio::task::yield_now().await;

        let width = self.cursors.len().min(PAGES_AT_ONCE);
        let limit = PAGE_KEYS_MAX.min(ROUND_KEYS_MAX / width);
        let ask = |from: Position| {
            let filter = Filter { database: self.database, pattern: None };
            (from, session.send(Command::Names { from, limit, level: self.running.level, filter }))
        };
        let asked = Vec::from_iter(self.cursors.drain(..width).map(ask));

        let mut pages = Vec::new();
        for (from, reply) in asked {
            let Reply::Page(page) = reply.await? else { unreachable!("a scan gets `Reply::Page`") };
            if page.withheld.iter().any(|&database| self.running.covers(database)) {
                return Err(Code::NoPerm.says("the owners do not let this user read all keys"));
            }
            if page.next < from.partition().positions().end {
                self.cursors.push_back(page.next);
            }

            let keys = page.entries.into_iter().map(|(key, _)| key).chain(page.doubtful);
            let keys = Vec::from_iter(keys.filter(|key| self.running.covers(key.database)));
            if !keys.is_empty() {
                pages.push(keys);
            }
        }
        Ok(pages)
    }

    /// The keys of each request are of one partition.
    async fn delete(&mut self, session: &mut Session, requests: &[&[Key]]) -> Outcome {
        self.has_begun = true;
        let _turn = self.running.take_turn().await;

        let mut groups = Vec::new();
        for keys in requests {
            let old = keys.iter().filter(|key| !self.running.has_deleted(key));
            let steps = VecDeque::from_iter(old.map(|key| (key.clone(), Operation::Delete.into())));
            if !steps.is_empty() {
                let commands = [steps.len()].into();
                groups.push(Group::start(session, self.running.level, steps, commands));
            }
        }

        // Even after a failure, no delete may outlast the reply and take a later write.
        let mut outcome = Ok(());
        for mut group in groups {
            while !group.has_ended() {
                let result = poll_fn(|cx| group.poll_next(cx, session)).await;
                session.note_write(result.as_ref().map(|(_, copies)| *copies));
                outcome = outcome.and(result.map(drop));
            }
            turns::yield_if_due().await;
        }
        outcome
    }
}
