//! `SCAN` and `KEYS`. A cursor is a position in the order of all keys, so it is valid at every node.

use std::time::Duration;

use tidings_store::Bytes;
use tidings_store::glob::Pattern;
use tidings_store::io::{Command, Reply};
use tidings_store::key::{Filter, Key};
use tidings_store::slot::{Partition, Position};
use tokio::time::Instant;

use super::arguments::{ScanOptions, cursor, pattern};
use super::budget::FREE_BYTES;
use super::errors::{Outcome, over_limit};
use super::permission::READ;
use super::replies::Replies;
use super::session::Session;
use super::shape::type_of;
use super::turns;
use super::window::WIDTH;

/// `KEYS` takes about so many keys in each step.
const WALK_KEYS: usize = 256;
/// `KEYS` fails if its reply would be longer.
const KEYS_BYTES_MAX: usize = 64 << 20;
/// A call returns after so many rounds, even if it has found only tombstones. They are enough to
/// cross an empty store.
const ROUNDS_MAX: usize = 24;
/// No round begins later, so that a rare pattern does not run into the timeout of its client.
const TIME_MAX: Duration = Duration::from_millis(250);

/// What some pages have together, with types in place of values.
#[derive(Default)]
struct Found {
    keys: Vec<(Key, &'static str)>,
    doubtful: Vec<Key>,
    next: Position,
}

pub(super) async fn run(session: &Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    let from = Position(cursor(&arguments[0])?);
    let options = ScanOptions::read(&arguments[1..], Some("type"))?;
    let (keys, next) = matching(session, from, &options).await?;
    replies.array(2);
    replies.bulk(if next < Position::END { next.0 } else { 0 }.to_string());
    replies.list(keys.iter());
    Ok(())
}

pub(super) async fn keys(session: &Session, given: &[u8], replies: &mut Replies) -> Outcome {
    let (pattern, budget) = (Some(pattern(given)?), &session.server.budget);
    let options = ScanOptions { count: WALK_KEYS, pattern, kind: None, has_values: false };
    let _turn = session.server.walks.acquire().await;
    let (mut from, mut count) = (Position(0), 0);
    let (mut encoded, mut share) = (Replies::default(), budget.share());
    while from < Position::END {
        let (keys, next) = matching(session, from, &options).await?;
        keys.iter().for_each(|key| encoded.bulk(key));
        (from, count) = (next, count + keys.len());
        let most = if budget.is_spent() { FREE_BYTES } else { budget.cap(KEYS_BYTES_MAX) };
        if encoded.unsent().len() > most {
            return Err(over_limit(format!("the keys have more than {most} bytes: use SCAN")));
        }
        share.hold(encoded.unsent().len());
    }
    replies.array(count);
    replies.extend(&encoded);
    Ok(())
}

/// Those of the next keys that the client wants and may see, and the position after them.
async fn matching(
    session: &Session,
    from: Position,
    options: &ScanOptions<'_>,
) -> Outcome<(Vec<Bytes>, Position)> {
    let filter = Filter {
        database: Some(session.identity.database()),
        pattern: options.pattern.map(Bytes::from),
    };
    let found = gather(session, &filter, from, options.count).await?;
    let mut pattern = options.pattern.map(Pattern::new);
    let mut keys = Vec::new();
    for (Key { database, bytes: key }, kind) in found.keys {
        if database == session.identity.database()
            && options.kind.is_none_or(|wanted| wanted == kind)
            && session.identity.user().is_some_and(|user| user.may_use(&key, READ))
            && pattern.as_mut().is_none_or(|pattern| pattern.matches(&key))
        {
            keys.push(key.clone());
        }
        turns::yield_if_due().await;
    }
    Ok((keys, found.next))
}

/// About `count` keys. A page is of one partition, so each round asks twice as many
/// partitions as the last, until enough keys are found.
async fn gather(
    session: &Session,
    filter: &Filter,
    from: Position,
    count: usize,
) -> Outcome<Found> {
    let level = session.level;
    let (mut found, mut width) = (Found { next: from, ..Found::default() }, 1);
    let began = Instant::now();

    for _ in (0..ROUNDS_MAX).take_while(|&round| round == 0 || began.elapsed() < TIME_MAX) {
        // An owner answers itself at once, and the sockets need their turn too.
        tokio::task::yield_now().await;
        let starts = std::iter::successors(Some(found.next), |from| Some(end_of(from.partition())));
        let starts = starts.take_while(|&from| from < Position::END).take(width);
        let limit = count - found.keys.len();
        let ask = |from| {
            (from, session.send(Command::Names { from, limit, level, filter: filter.clone() }))
        };
        let pages: Vec<_> = starts.map(ask).collect();
        width = (2 * width).min(WIDTH);
        for (from, page) in pages {
            if from != found.next {
                width = 1; // the page before has not reached the end of its partition
                break;
            }
            let Reply::Page(page) = page.await? else { unreachable!("a scan gets `Reply::Page`") };
            found.keys.extend(page.entries.into_iter().map(|(key, it)| (key, type_of(&it.value))));
            found.doubtful.extend(page.doubtful);
            found.next = page.next;
            if found.keys.len() + found.doubtful.len() >= count || found.next >= Position::END {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

fn end_of(partition: Partition) -> Position {
    partition.positions().end
}
