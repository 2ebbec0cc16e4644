//! `FLUSHDB` and `FLUSHALL`: a scan that deletes what it finds, and answers only after that.

use tidings_store::Bytes;
use tidings_store::io::{Command, Error, Level, Operation};
use tidings_store::key::{Filter, Key};
use tidings_store::ring::DATABASES_OFF;
use tidings_store::slot::Position;

use super::arguments::keyword;
use super::errors::{self, Code, Failure, Outcome, SYNTAX};
use super::replies::Replies;
use super::session::Session;
use super::{refusals, scan, window};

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
    let (level, mut has_begun) = (Level { read, write, is_sloppy: false }, false);
    let outcome = match delete_all(session, is_all, level, &mut has_begun).await {
        Err(why) if has_begun => {
            Err(why.after_part("some keys may be left, so flush again; the last step"))
        }
        outcome => outcome,
    };
    session.identity.record_change(&outcome);
    outcome.map(|()| replies.ok())
}

async fn delete_all(
    session: &mut Session,
    is_all: bool,
    level: Level,
    has_begun: &mut bool,
) -> Outcome {
    let (server, database) = (session.server.clone(), session.identity.database());
    let _turn = server.walks.acquire().await;
    let filter = Filter { database: (!is_all).then_some(database), pattern: None };
    let mut cursor = Position(0);
    while cursor < Position::END {
        let found = scan::gather(session, &filter, cursor, scan::WALK_KEYS, level).await?;
        if found.withheld.iter().any(|&it| is_all || it == database) {
            return Err(Code::NoPerm.says("the owners do not let this user read all keys"));
        }
        let keys = found.keys.into_iter().map(|(key, _)| key).chain(found.doubtful);
        let delete = |key| session.send(Command::Key { key, operation: Operation::Delete, level });
        let is_wanted = |key: &Key| is_all || key.database == database;
        let mut outcome = Ok(());
        // Even after a failure, no delete may outlast the reply and take a later write.
        for reply in keys.filter(is_wanted).map(delete).collect::<Vec<_>>() {
            *has_begun = true;
            let result = reply.await.map(window::done).map_err(Failure::from);
            session.note_write(result.as_ref().map(|done| done.copies));
            outcome = outcome.and(result.map(drop));
        }
        outcome?;
        cursor = found.next;
    }
    Ok(())
}
