//! `SCAN`. Its cursor is a position in the order of all keys, so it is valid at every node.

use tidings_store::Bytes;
use tidings_store::io::{Command, Entry, Reply};
use tidings_store::slot::{Partition, Position};

use super::arguments::{integer, keyword};
use super::errors::{self, Outcome, SYNTAX, shown};
use super::glob;
use super::permission::READ;
use super::replies::Replies;
use super::session::Session;
use super::shape::type_of;
use super::window::WIDTH;

const COUNT_DEFAULT: usize = 100;
/// A larger `COUNT` is lowered to this.
const COUNT_MAX: usize = 2000;
/// A longer pattern is refused.
const PATTERN_BYTES_MAX: usize = 1024;
/// After so many steps of matching, other work gets its turn.
const STEPS_AT_ONCE: usize = 1 << 18;
/// A call returns after so many rounds, even if it has found only tombstones. They are enough to
/// cross an empty store.
const ROUNDS_MAX: usize = 24;

struct Options<'a> {
    count: usize,
    pattern: Option<&'a [u8]>,
    kind: Option<&'static str>,
}

pub(super) async fn run(session: &Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    let cursor = str::from_utf8(&arguments[0]).ok().and_then(|text| text.parse().ok());
    let cursor = Position(cursor.ok_or("ERR invalid cursor")?);
    let options = options(&arguments[1..])?;
    let (found, next) = gather(session, cursor, options.count).await?;
    let (mut keys, mut steps) = (Vec::new(), 0);
    for (key, kind) in found {
        if options.kind.is_none_or(|wanted| wanted == kind)
            && session.identity.user().is_some_and(|user| user.may_use(&key, READ))
            && options.pattern.is_none_or(|pattern| glob::matches(pattern, &key))
        {
            keys.push(key.clone());
        }
        steps += key.len() * options.pattern.map_or(0, <[u8]>::len);
        if steps >= STEPS_AT_ONCE {
            steps = 0;
            tokio::task::yield_now().await;
        }
    }
    replies.array(2);
    replies.bulk(if next < Position::END { next.0 } else { 0 }.to_string());
    replies.array(keys.len());
    keys.iter().for_each(|key| replies.bulk(key));
    Ok(())
}

/// About `count` keys with their types, and the position after them. A page is of one partition,
/// so each round asks twice as many partitions as the last, until enough keys are found.
async fn gather(
    session: &Session,
    mut cursor: Position,
    count: usize,
) -> Outcome<(Vec<(Bytes, &'static str)>, Position)> {
    let (mut found, mut width) = (Vec::new(), 1);
    for _ in 0..ROUNDS_MAX {
        let starts = std::iter::successors(Some(cursor), |from| Some(end_of(from.partition())));
        let starts = starts.take_while(|&from| from < Position::END).take(width);
        let (limit, level) = (count - found.len(), session.level);
        let ask = |from| (from, session.send(Command::Scan { from, limit, level }));
        let pages: Vec<_> = starts.map(ask).collect();
        width = (2 * width).min(WIDTH);
        for (from, page) in pages {
            if from != cursor {
                width = 1; // the page before has not reached the end of its partition
                break;
            }
            let Reply::Page { entries, next } = page.await.map_err(errors::of_store)? else {
                unreachable!("a scan gets `Reply::Page`")
            };
            found.extend(
                entries.into_iter().map(|(key, Entry { value, .. })| (key, type_of(&value))),
            );
            cursor = next;
            if found.len() >= count {
                return Ok((found, cursor));
            }
        }
    }
    Ok((found, cursor))
}

fn end_of(partition: Partition) -> Position {
    partition.positions().end
}

fn options(arguments: &[Bytes]) -> Outcome<Options<'_>> {
    let mut options = Options { count: COUNT_DEFAULT, pattern: None, kind: None };
    for pair in arguments.chunks(2) {
        let [name, value] = pair else { return Err(SYNTAX.to_owned()) };
        match keyword(name, &["count", "match", "type"]).ok_or(SYNTAX)? {
            "count" => match integer(value)? {
                count @ 1.. => options.count = count.min(COUNT_MAX as i64) as usize,
                _ => return Err(SYNTAX.to_owned()),
            },
            "match" if value.len() > PATTERN_BYTES_MAX => {
                let expected = format!("expected at most {PATTERN_BYTES_MAX}");
                return Err(format!("ERR a pattern of {} bytes: {expected}", value.len()));
            }
            "match" => options.pattern = Some(value),
            _ => {
                let kind = keyword(value, &["string", "set", "hash", "list", "zset", "stream"]);
                let unknown = || format!("ERR unknown type name '{}'", shown(value));
                options.kind = Some(kind.ok_or_else(unknown)?);
            }
        }
    }
    Ok(options)
}
