//! The supported commands: how many arguments each takes, whether it writes, and how it runs.

use tidings_server::config::tokens::Access;
use tidings_store::Bytes;
use tidings_store::io::{Lifetime, Operation};
use tidings_store::record::Edit;

use super::arguments::{integer, keyword};
use super::errors::{self, Outcome};
use super::keys::{self, Call, edit, read};
use super::refusals;
use super::replies::Replies;
use super::session::Session;
use super::shape::Shape;

pub(super) struct Spec {
    pub(super) name: &'static str,
    /// The number of words, with the name. If it is negative, there may be more.
    arity: i64,
    /// `None` if it needs no token.
    pub(super) access: Option<Access>,
    pub(super) run: Run,
}

#[derive(Clone, Copy)]
pub(super) enum Run {
    /// One operation on one key. The function gets the arguments after the key.
    Key(fn(&[Bytes]) -> Call),
    Keys(Each),
    /// Needs no answer from the store. The function gets the arguments after the name.
    Session(fn(&mut Session, &[Bytes], &mut Replies) -> Outcome),
    Getex,
    Scan,
    Dbsize,
    Cluster,
    Info,
}

impl Run {
    /// Whether the first argument is a key.
    pub(super) fn names_key(self) -> bool {
        matches!(self, Run::Key(_) | Run::Keys(_) | Run::Getex)
    }

    pub(super) fn uses_keys(self) -> bool {
        self.names_key() || matches!(self, Run::Scan | Run::Dbsize)
    }
}

/// What a command on several keys does with each.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Each {
    Get,
    Exists,
    Set,
    Delete,
}

/// The most frequent ones come first.
static COMMANDS: &[Spec] = &[
    reads("get", 2, Run::Key(|_| read(Shape::String))),
    writes("set", -3, Run::Key(keys::set)),
    writes("setex", 4, Run::Key(|it| keys::set_for("setex", "ex", it))),
    writes("psetex", 4, Run::Key(|it| keys::set_for("psetex", "px", it))),
    writes("getex", -2, Run::Getex),
    writes("del", -2, Run::Keys(Each::Delete)),
    writes("unlink", -2, Run::Keys(Each::Delete)),
    reads("exists", -2, Run::Keys(Each::Exists)),
    reads("mget", -2, Run::Keys(Each::Get)),
    writes("mset", -3, Run::Keys(Each::Set)),
    writes("expire", -3, Run::Key(|it| keys::expire("expire", 1000, it))),
    writes("pexpire", -3, Run::Key(|it| keys::expire("pexpire", 1, it))),
    writes("expireat", -3, Run::Key(|it| keys::expire_at("expireat", 1000, it))),
    writes("pexpireat", -3, Run::Key(|it| keys::expire_at("pexpireat", 1, it))),
    reads("ttl", 2, Run::Key(|_| read(Shape::Lifetime { unit_ms: 1000 }))),
    reads("pttl", 2, Run::Key(|_| read(Shape::Lifetime { unit_ms: 1 }))),
    writes("persist", 2, Run::Key(|_| Ok((Operation::Expire(Lifetime::Unlimited), Shape::Number)))),
    reads("type", 2, Run::Key(|_| read(Shape::Type))),
    reads("scan", -2, Run::Scan),
    reads("dbsize", 1, Run::Dbsize),
    writes("incr", 2, Run::Key(|_| edit(Edit::Add(1)))),
    writes("decr", 2, Run::Key(|_| edit(Edit::Add(-1)))),
    writes("incrby", 3, Run::Key(|it| edit(Edit::Add(integer(&it[0])?)))),
    writes("decrby", 3, Run::Key(keys::decrby)),
    writes("sadd", -3, Run::Key(|it| edit(Edit::Insert(it.to_vec())))),
    writes("srem", -3, Run::Key(|it| edit(Edit::Remove(it.to_vec())))),
    reads("smembers", 2, Run::Key(|_| read(Shape::Members))),
    reads("sismember", 3, Run::Key(|it| read(Shape::IsMember(it[0].clone())))),
    reads("scard", 2, Run::Key(|_| read(Shape::Cardinality))),
    writes("hset", -4, Run::Key(|it| edit(keys::assignment("hset", it)?))),
    writes("hmset", -4, Run::Key(keys::hmset)),
    reads("hget", 3, Run::Key(|it| read(Shape::Field(it[0].clone())))),
    reads("hmget", -3, Run::Key(|it| read(Shape::Fields(it.to_vec())))),
    writes("hdel", -3, Run::Key(|it| edit(Edit::RemoveFields(it.to_vec())))),
    reads("hgetall", 2, Run::Key(|_| read(Shape::AllFields))),
    reads("hexists", 3, Run::Key(|it| read(Shape::HasField(it[0].clone())))),
    reads("hlen", 2, Run::Key(|_| read(Shape::FieldCount))),
    open("auth", -2, Run::Session(Session::auth)),
    open("hello", -1, Run::Session(Session::hello)),
    open("quit", -1, Run::Session(Session::quit)),
    reads("ping", -1, Run::Session(ping)),
    reads("echo", 2, Run::Session(ping)),
    reads("select", 2, Run::Session(Session::select)),
    reads("client", -2, Run::Session(Session::client)),
    reads("command", -1, Run::Session(command)),
    reads("info", -1, Run::Info),
    reads("wait", 3, Run::Session(Session::wait)),
    reads("quorum", -1, Run::Session(Session::quorum)),
    reads("cluster", -2, Run::Cluster),
    reads("readonly", 1, Run::Session(agree)),
    reads("readwrite", 1, Run::Session(agree)),
    reads("asking", 1, Run::Session(agree)),
];

pub(super) fn find(name: &[u8]) -> Option<&'static Spec> {
    COMMANDS.iter().find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
}

impl Spec {
    pub(super) fn takes(&self, words: usize) -> bool {
        words as i64 == self.arity || self.arity < 0 && words as i64 >= -self.arity
    }

    /// Clients of Redis Cluster learn from this which arguments are keys.
    fn describe(&self, replies: &mut Replies) {
        let (first, last, step) = match self.run {
            Run::Key(_) | Run::Getex => (1, 1, 1),
            Run::Keys(Each::Set) => (1, -1, 2),
            Run::Keys(_) => (1, -1, 1),
            _ => (0, 0, 0),
        };
        replies.array(10);
        replies.bulk(self.name);
        replies.integer(self.arity);
        replies.set(1);
        replies.status(match (self.access, self.run) {
            (None, _) => "no_auth",
            (Some(Access::Write), _) => "write",
            (_, Run::Session(_) | Run::Cluster | Run::Info) => "fast",
            _ => "readonly",
        });
        [first, last, step].into_iter().for_each(|position| replies.integer(position));
        (0..4).for_each(|_| replies.set(0)); // categories, tips, specifications, subcommands
    }
}

fn command(session: &mut Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    let (given, names) = arguments.split_first().map_or((&b"info"[..], arguments), |(a, b)| (a, b));
    match keyword(given, &["info", "count", "list"]) {
        Some("info") if names.is_empty() => {
            replies.array(COMMANDS.len());
            COMMANDS.iter().for_each(|spec| spec.describe(replies));
        }
        Some("info") => {
            replies.array(names.len());
            for name in names {
                match find(name) {
                    Some(spec) => spec.describe(replies),
                    None => replies.optional(None::<Bytes>),
                }
            }
        }
        Some(name) if !names.is_empty() => return Err(errors::arity(&format!("command|{name}"))),
        Some("count") => replies.integer(COMMANDS.len() as i64),
        Some(_) => {
            replies.array(COMMANDS.len());
            COMMANDS.iter().for_each(|spec| replies.bulk(spec.name));
        }
        // After this error for DOCS, `valkey-cli` uses the help that it has built in.
        None => {
            session.note_refusal(refusals::named("command", arguments));
            return Err(errors::subcommand("COMMAND", given, "COUNT, INFO and LIST"));
        }
    }
    Ok(())
}

fn ping(_: &mut Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    match arguments {
        [] => replies.status("PONG"),
        [text] => replies.bulk(text),
        _ => return Err(errors::arity("ping")),
    }
    Ok(())
}

/// For the commands that change nothing at a primary.
fn agree(_: &mut Session, _: &[Bytes], replies: &mut Replies) -> Outcome {
    replies.ok();
    Ok(())
}

const fn open(name: &'static str, arity: i64, run: Run) -> Spec {
    Spec { name, arity, access: None, run }
}

const fn reads(name: &'static str, arity: i64, run: Run) -> Spec {
    Spec { name, arity, access: Some(Access::Read), run }
}

const fn writes(name: &'static str, arity: i64, run: Run) -> Spec {
    Spec { name, arity, access: Some(Access::Write), run }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_names_every_command() {
        let page = include_str!("../../../docs/reference/redis.md");
        for name in COMMANDS.iter().map(|spec| spec.name.to_ascii_uppercase()) {
            assert!([' ', '`'].iter().any(|end| page.contains(&format!("`{name}{end}"))), "{name}");
        }
    }

    #[test]
    fn a_command_that_changes_a_key_needs_a_write_token() {
        for spec in COMMANDS {
            let Run::Key(call) = spec.run else { continue };
            let arguments = vec![Bytes::from(&b"1"[..]); spec.arity.unsigned_abs() as usize - 2];
            let writes = call(&arguments).unwrap().0 != Operation::Get;
            assert_eq!(spec.access == Some(Access::Write), writes, "{}", spec.name);
        }
    }
}
