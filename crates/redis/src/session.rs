//! What a connection has chosen, and the commands that concern only that.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tidings::Node;
use tidings::store::{Pending, Ring, Store};
use tidings::watch::Alarm;
use tidings_server::audit::Audit;
use tidings_server::config::redis::RedisMode;
use tidings_server::key_locks::KeyLocks;
use tidings_server::refused;
use tidings_server::tls::Secured;
use tidings_store::Bytes;
use tidings_store::access::Login;
use tidings_store::io::{Command, Copies, Error, Level};
use tidings_store::key::{Database, Key, RecentKeys};
use tidings_store::limits::COPIES_MAX;
use tidings_store::ring::DATABASES_OFF;
use tidings_store::slot::slot_of;
use tokio::sync::{Notify, Semaphore};

use super::abandonment::Abandonment;
use super::arguments::{integer, keyword};
use super::budget::{Budget, ReadsAhead};
use super::counts::Counts;
use super::errors::{self, Code, Failure, Outcome, SYNTAX, over_limit, plain, shown};
use super::flushing::Flushes;
use super::hub::{Hub, Subscriber};
use super::identity::Identity;
use super::key_count::KeyCount;
use super::logins::Gate;
use super::pauses::Pauses;
use super::ports::KnownPorts;
use super::refusals::{self, Refusal};
use super::replies::Replies;
use super::users::DEFAULT;
use super::workers::Workers;

/// Clients choose their commands by the version of Redis.
pub(super) const REDIS_VERSION: &str = "7.2.4";
/// A longer name of a client is refused.
const NAME_BYTES_MAX: usize = 1024;

/// What all connections share.
pub(super) struct Server {
    pub(super) node: Node,
    pub(super) store: Store,
    pub(super) ring: Ring,
    pub(super) mode: RedisMode,
    pub(super) workers: Workers,
    pub(super) texts: Arc<super::texts::Texts>,
    pub(super) hub: Arc<Hub>,
    pub(super) connections_max: usize,
    pub(super) gate: Gate,
    pub(super) audit: Audit,
    pub(super) budget: Budget,
    pub(super) reads_ahead: ReadsAhead,
    pub(super) counts: Counts,
    pub(super) key_count: KeyCount,
    pub(super) ports: KnownPorts,
    /// The turns of the commands that walk through all keys.
    pub(super) walks: Semaphore,
    pub(super) flushes: Flushes,
    pub(super) key_locks: Arc<KeyLocks>,
    pub(super) pauses: Pauses,
    /// Wakes the task that raises the alarm.
    pub(super) refusal: Notify,
    pub(super) full_sorted_sets: Mutex<RecentKeys>,
    pub(super) started: Instant,
}

impl Server {
    pub(super) async fn report_full_sorted_set(&self, key: &Key) {
        let is_new = {
            let mut reported = self.full_sorted_sets.lock();
            reported.admit(key, self.started.elapsed())
        };
        if is_new {
            tracing::warn!("redis: the sorted set {key} has refused members at its size limit");
            self.node.raise_alarm(Alarm::SortedSetFull { slot: slot_of(&key.bytes) }).await;
        }
    }

    /// The mode in the terms of Redis.
    pub(super) fn shown_mode(&self) -> &'static str {
        if self.mode == RedisMode::Cluster { "cluster" } else { "standalone" }
    }
}

pub(super) struct Session {
    pub(super) server: Arc<Server>,
    /// Where the client has reached this agent.
    pub(super) local: SocketAddr,
    pub(super) has_tls: bool,
    pub(super) identity: Identity,
    /// It is kept only if the owners check it again.
    pub(super) login: Option<Login>,
    pub(super) subscriber: Option<Box<Subscriber>>,
    pub(super) level: Level,
    pub(super) has_ended: bool,
    pub(super) abandonment: Abandonment,
    /// The client may have ignored the refusal of its `SELECT`, and must not use the wrong database.
    pub(super) wants_other_database: bool,
    /// The last epoch in which this agent was seen to be a member, or 0.
    pub(super) member_at_epoch: u64,
    pub(super) id: i64,
    name: Option<Bytes>,
    /// The fewest owners that have acknowledged a write since the last `WAIT`.
    fewest_owners: Option<usize>,
    /// What the last `WAIT` has counted.
    waited_owners: Option<usize>,
}

impl Session {
    pub(super) fn new(
        server: Arc<Server>,
        id: i64,
        local: SocketAddr,
        from: SocketAddr,
        secured: Option<Secured>,
    ) -> Session {
        let (has_tls, subject) = (secured.is_some(), secured.and_then(|it| it.subject));
        let identity = Identity::new(&server.gate, server.audit.clone(), from, subject);
        server.counts.opened.add(1);
        Session {
            server,
            local,
            has_tls,
            identity,
            login: None,
            subscriber: None,
            level: Level::default(),
            has_ended: false,
            abandonment: Abandonment::new(),
            wants_other_database: false,
            member_at_epoch: 0,
            id,
            name: None,
            fewest_owners: None,
            waited_owners: None,
        }
    }

    pub(super) fn send(&self, command: Command) -> Pending {
        // A long command, such as a flush, has not stalled while it goes on to further requests.
        self.abandonment.note_progress();
        self.server.store.send_as(|| self.login.clone(), command)
    }

    fn log_in(&mut self, user: &[u8], password: &[u8]) -> Outcome {
        self.identity.log_in(user, password)?;
        let login = || Login { user: Some(user.into()), secret: password.into() };
        self.login = self.server.store.sends_logins().then(login);
        Ok(())
    }

    pub(super) fn note_write(&mut self, result: Result<Copies, &Failure>) {
        match result {
            Ok(copies) => self.note_owners(copies.owners),
            Err(why) if why.may_have_written() => self.note_owners(0),
            Err(_) => {}
        }
    }

    pub(super) fn note_owners(&mut self, owners: usize) {
        self.fewest_owners = Some(self.fewest_owners.map_or(owners, |fewest| fewest.min(owners)));
    }

    /// The store would refuse the command too, but uncounted, and a transaction only at its end.
    pub(super) fn require_order(
        &self,
        name: &'static str,
        option: Option<&'static str>,
    ) -> Outcome {
        if self.is_strict() {
            return Ok(());
        } else if self.server.ring.current().is_none() {
            self.note_refusal(refused::Command { name, detail: option, is_probe: false });
            return Err(Error::NoRing.into());
        }
        let why = format!("{}; send QUORUM STRICT", Error::WeakLevel);
        Err(self.noted(Refusal::lacking(name, option, &why)))
    }

    /// Whether the store orders the writes of this connection.
    pub(super) fn is_strict(&self) -> bool {
        self.server.ring.current().is_some_and(|ring| !self.level.is_weak(ring.read_layout()))
    }

    pub(super) fn noted(&self, refusal: Refusal) -> Failure {
        self.note_refusal(refusal.lacking);
        refusal.failure
    }

    /// Counts a command that the port lacks. A stranger cannot raise the alarm.
    pub(super) fn note_refusal(&self, command: refused::Command) {
        if self.identity.user().is_none() {
            return;
        }
        let is_new = refused::REDIS.note(command, Instant::now());
        if command.is_probe {
            return;
        }
        self.server.refusal.notify_one();
        if is_new {
            let from = self.identity.from().ip().to_canonical();
            tracing::info!("redis: refused the command {command} from {from}");
        }
    }

    pub(super) fn auth(&mut self, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        match arguments {
            [password] => self.log_in(DEFAULT.as_bytes(), password)?,
            [user, password] => self.log_in(user, password)?,
            _ => return Err(SYNTAX),
        }
        replies.ok();
        Ok(())
    }

    pub(super) fn hello(&mut self, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        let is_resp3 = match arguments.first().map(|version| integer(version)) {
            None => replies.is_resp3,
            Some(Ok(version @ (2 | 3))) => version == 3,
            Some(Ok(_)) => return Err(Code::NoProto.says("unsupported protocol version")),
            Some(Err(_)) => {
                return Err(plain("Protocol version is not an integer or out of range"));
            }
        };
        let (mut options, mut login, mut name) =
            (arguments.get(1..).unwrap_or_default(), None, None);
        while let [option, rest @ ..] = options {
            match (keyword(option, &["auth", "setname"]), rest) {
                (Some("auth"), [user, password, rest @ ..]) => {
                    (login, options) = (Some((user, password)), rest);
                }
                (Some("setname"), [given, rest @ ..]) => {
                    (name, options) = (Some(client_name(given)?), rest);
                }
                _ => {
                    return Err(Code::Err
                        .because(format!("Syntax error in HELLO option '{}'", shown(option))));
                }
            }
        }
        login.map_or(Ok(()), |(user, password)| self.log_in(user, password))?;
        self.identity.require_login("hello")?;
        self.name = name.unwrap_or(self.name.take());
        replies.is_resp3 = is_resp3;
        replies.map(7);
        replies.text_field("server", "tidings");
        replies.text_field("version", REDIS_VERSION);
        replies.number_field("proto", if is_resp3 { 3 } else { 2 });
        replies.number_field("id", self.id);
        replies.text_field("mode", self.server.shown_mode());
        replies.text_field("role", "master");
        replies.bulk("modules");
        replies.array(0);
        Ok(())
    }

    pub(super) fn quit(&mut self, _: &[Bytes], replies: &mut Replies) -> Outcome {
        self.has_ended = true;
        replies.ok();
        Ok(())
    }

    pub(super) fn client(&mut self, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        match (keyword(&arguments[0], &["id", "getname", "setname", "setinfo"]), &arguments[1..]) {
            (Some("id"), []) => replies.integer(self.id),
            (Some("getname"), []) => replies.optional(self.name.as_ref()),
            (Some("setname"), [name]) => {
                self.name = client_name(name)?;
                replies.ok();
            }
            (Some("setinfo"), [name, _]) => match keyword(name, &["lib-name", "lib-ver"]) {
                Some(_) => replies.ok(), // no command lists clients, so nothing keeps it
                None => {
                    return Err(Code::Err.because(format!("Unrecognized option '{}'", shown(name))));
                }
            },
            (Some(name), _) => return Err(errors::arity(&format!("client|{name}"))),
            (None, _) => {
                self.note_refusal(refusals::named("client", arguments));
                let known = "ID, GETNAME, SETNAME and SETINFO";
                return Err(errors::subcommand("CLIENT", &arguments[0], known));
            }
        }
        Ok(())
    }

    pub(super) fn select(&mut self, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        integer(&arguments[0])?;
        self.wants_other_database = true;
        self.identity.select(self.database_named(arguments)?)?;
        self.wants_other_database = false;
        replies.ok();
        Ok(())
    }

    pub(super) fn database_named(&self, arguments: &[Bytes]) -> Outcome<Database> {
        let wanted = Database::new(integer(&arguments[0])?);
        let ring = self.server.ring.current();
        let are_on = ring.as_ref().is_some_and(|ring| ring.has_databases());
        wanted.filter(|&it| are_on || it == Database::ZERO).ok_or_else(|| {
            self.note_refusal(refusals::named("select", arguments));
            if ring.is_none() && wanted.is_some() {
                return Error::NoRing.into();
            }
            let why = if are_on { String::new() } else { format!(": {DATABASES_OFF}") };
            Code::Err.because(format!("DB index is out of range{why}"))
        })
    }

    /// A write has waited for its owners already, so this only reports how many they were.
    pub(super) fn wait(&mut self, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        let wanted = integer(&arguments[0])?;
        let timeout = integer(&arguments[1]);
        let timeout = timeout.map_err(|_| plain("timeout is not an integer or out of range"))?;
        if timeout < 0 {
            return Err(plain("timeout is negative"));
        }
        self.waited_owners = self.fewest_owners.take().or(self.waited_owners);
        let owners = self.waited_owners.or_else(|| self.copies());
        let replicas = owners.unwrap_or(0).saturating_sub(1) as i64;
        // Without a timeout, a client may take any reply for a success.
        if replicas < wanted && timeout == 0 {
            return Err(Code::Err.because(format!(
                "WAIT cannot wait for more than the {replicas} replicas that have acknowledged: \
                 send QUORUM W {} before the writes",
                wanted.saturating_add(1)
            )));
        }
        replies.integer(replicas);
        Ok(())
    }

    /// `QUORUM [R n] [W n] [STRICT | SLOPPY]`
    pub(super) fn quorum(&mut self, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        if arguments.is_empty() {
            let copies = self.copies().ok_or(Error::NoRing)?;
            replies.map(4);
            replies.number_field("n", copies as i64);
            replies.number_field("r", self.level.read.unwrap_or(copies / 2 + 1) as i64);
            replies.number_field("w", self.level.write.unwrap_or(copies / 2 + 1) as i64);
            replies.text_field("quorum", if self.level.is_sloppy { "sloppy" } else { "strict" });
            return Ok(());
        }
        let most = self.copies().unwrap_or(COPIES_MAX);
        let owners = |name: &str, given: Option<&Bytes>| {
            let given = given.map_or(&[][..], |it| it);
            let number = integer(given).ok().and_then(|it| usize::try_from(it).ok());
            number.filter(|number| (1..=most).contains(number)).ok_or_else(|| {
                Code::Err.because(format!(
                    "{name} '{}': expected 1 to {most}, the number of copies",
                    shown(given)
                ))
            })
        };
        let (mut arguments, mut level) = (arguments.iter(), Level::default());
        while let Some(given) = arguments.next() {
            match keyword(given, &["r", "w", "strict", "sloppy"]) {
                Some("r") => level.read = Some(owners("R", arguments.next())?),
                Some("w") => level.write = Some(owners("W", arguments.next())?),
                Some(kind) => level.is_sloppy = kind == "sloppy",
                None => {
                    return Err(plain("syntax error: expected QUORUM [R n] [W n] [STRICT|SLOPPY]"));
                }
            }
        }
        self.level = level;
        replies.ok();
        Ok(())
    }

    pub(super) fn copies(&self) -> Option<usize> {
        self.server.ring.current().map(|ring| ring.read_layout().copies())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.server.counts.closed.add(1);
    }
}

/// An empty name removes the name.
fn client_name(name: &Bytes) -> Outcome<Option<Bytes>> {
    if name.len() > NAME_BYTES_MAX {
        return Err(over_limit(format!(
            "a name of {} bytes: expected at most {NAME_BYTES_MAX}",
            name.len()
        )));
    }
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(plain("Client names cannot contain spaces, newlines or special characters."));
    }
    Ok((!name.is_empty()).then(|| name.clone()))
}
