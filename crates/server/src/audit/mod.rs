//! The audit log: one line of JSON for each write, refusal, backup and reload, on both ports.

mod change;
mod target;
#[cfg(test)]
mod tests;
mod writer;

use std::net::SocketAddr;
use std::sync::Arc;

use jiff::Timestamp;
use serde::Serialize;

pub use self::change::{Action, Change, Effects};
pub use self::target::without_secrets;
pub use self::writer::Health;
use self::writer::{Queue, Rank};
use crate::config::Loaded;
use crate::failure::Failure;

/// It rises if a field changes its meaning.
const VERSION: u32 = 1;
/// A refused path or key is cut here, because anybody can send a long one.
const REFUSED_BYTES_MAX: usize = 1024;

/// The default records nothing. Only [`Audit::flush`] waits for the disk.
#[derive(Clone, Default)]
pub struct Audit {
    queue: Option<Arc<Queue>>,
    has_store_writes: bool,
}

#[derive(Clone, Copy, Serialize)]
pub struct Client<'a> {
    pub from: SocketAddr,
    /// The accessor or the user. `None` if the client has not proven who it is.
    pub who: Option<&'a str>,
    /// That of its certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Write,
    /// It is recorded only with `audit_store_writes`.
    StoreWrite,
    Backup,
    Refusal,
}

#[derive(Serialize)]
struct Line<'a> {
    version: u32,
    time: String,
    kind: &'static str,
    #[serde(flatten)]
    client: Option<Client<'a>>,
    #[serde(flatten)]
    event: Event<'a>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Event<'a> {
    Http {
        port: &'static str,
        method: &'a str,
        path: String,
        status: u16,
        #[serde(flatten)]
        effects: &'a Effects,
    },
    Redis {
        port: &'static str,
        command: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        db: Option<usize>,
        key: Option<String>,
        result: &'a str,
    },
    Reload {
        result: &'static str,
        changed: Option<&'a [String]>,
    },
    Gap {
        lost: u64,
        omitted: u64,
    },
}

impl Audit {
    pub fn open(loaded: &Loaded) -> Result<Audit, Failure> {
        let Some(path) = &loaded.settings.audit_log else { return Ok(Audit::default()) };
        let queue = Queue::start(path).map_err(|error| {
            let expected = format!("a file that the agent can append to ({error})");
            loaded.refuse("audit_log", &path.display().to_string(), &expected)
        })?;
        let has_store_writes = loaded.settings.audit_store_writes;
        Ok(Audit { queue: Some(Arc::new(queue)), has_store_writes })
    }

    pub fn is_on(&self) -> bool {
        self.queue.is_some()
    }

    pub fn has_store_writes(&self) -> bool {
        self.has_store_writes
    }

    /// `target` is the path with its query. The status is 0 if the client left before the answer.
    pub fn http(
        &self,
        client: &Client<'_>,
        method: &str,
        target: &str,
        status: u16,
        kind: Kind,
        effects: &Effects,
    ) {
        // A stranger can also cause redirections and 404s, which change nothing either.
        let is_refused = client.who.is_none() && matches!(status, 300..=499 | 501);
        let kind = if is_refused { Kind::Refusal } else { kind };
        self.request(client, kind, || {
            let mut path = without_secrets(target, status >= 400);
            path.truncate(path.floor_char_boundary(kind.bytes_max()));
            let method = &method[..method.floor_char_boundary(REFUSED_BYTES_MAX)];
            Event::Http { port: "http", method, path, status, effects }
        });
    }

    /// Only the first word of the reply is recorded, because the rest may quote a value.
    pub fn redis(
        &self,
        client: &Client<'_>,
        command: &'static str,
        database: usize,
        key: Option<&[u8]>,
        reply: &str,
        kind: Kind,
    ) {
        self.request(client, kind, || Event::Redis {
            port: "redis",
            command: command.replace('|', " ").to_ascii_uppercase(),
            db: (database > 0).then_some(database),
            key: key.map(|key| target::encoded(&key[..key.len().min(kind.bytes_max())])),
            result: reply.split_once(' ').map_or(reply, |(first, _)| first),
        });
    }

    /// Reopens the file, and records what a reload has changed, or with `None` that it was refused.
    pub fn reloaded(&self, changed: Option<&[String]>) {
        let Some(queue) = &self.queue else { return };
        let result = if changed.is_some() { "OK" } else { "ERR" };
        queue.reopen();
        queue.push(Rank::Change, || line("reload", None, Event::Reload { result, changed }));
    }

    /// Waits a little until all lines are on disk.
    pub fn flush(&self) {
        self.queue.iter().for_each(|queue| queue.flush());
    }

    pub fn health(&self) -> Option<Health> {
        self.queue.as_ref().map(|queue| queue.health())
    }

    fn request<'a>(&self, client: &Client<'a>, kind: Kind, event: impl FnOnce() -> Event<'a>) {
        let Some(queue) = &self.queue else { return };
        let (name, rank) = match kind {
            Kind::Write if client.who.is_none() => ("write", Rank::Frequent),
            Kind::Write => ("write", Rank::Change),
            Kind::Backup => ("backup", Rank::Change),
            Kind::StoreWrite if self.has_store_writes => ("store_write", Rank::Frequent),
            Kind::StoreWrite => return,
            Kind::Refusal if client.who.is_some() => ("refusal", Rank::Frequent),
            Kind::Refusal => ("refusal", Rank::Stranger),
        };
        let from = SocketAddr::new(client.from.ip().to_canonical(), client.from.port());
        queue.push(rank, || line(name, Some(Client { from, ..*client }), event()));
    }
}

impl Kind {
    fn bytes_max(self) -> usize {
        if self == Kind::Refusal { REFUSED_BYTES_MAX } else { usize::MAX }
    }
}

fn line(kind: &'static str, client: Option<Client<'_>>, event: Event<'_>) -> Vec<u8> {
    let time = format!("{:.3}", Timestamp::now());
    let line = Line { version: VERSION, time, kind, client, event };
    let mut bytes = serde_json::to_vec(&line).expect("text and numbers are valid JSON");
    bytes.push(b'\n');
    bytes
}
