//! Client sessions: each read or write waits until the node has everything that the session has
//! seen, and is then added to the session.

// A consistent read waits in the same way, for the last writes of all members.
mod answering;
mod asking;
mod message;
mod round;
mod survey;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::operation::{Kind, Operation};
pub use tidings_proto::base::session::{InvalidSession, Session};
use tidings_proto::io::{Command, CommandError};
use tidings_proto::node::EntryView;
use tidings_proto::state::crdt::Merged;

use self::asking::Rounds;
#[doc(hidden)]
pub use self::round::{Coverage, RoundError};
use crate::driver::Launch;
use crate::errors::Error;
use crate::kv::{Keyspace, Token};

/// How long a node may take to catch up with a session.
pub const SESSION_WAIT: Duration = Duration::from_secs(1);

/// A keyspace with a session. It always reads its own writes, and never older data than before, on
/// any node. A node that lacks writes of the session requests them from the writer, or returns them
/// as missing ([`CommandError::Stale`]). Each call also fails as that of [`Keyspace`] does, and even
/// reads fail once the node has left.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
/// # b.joined().await?;
/// let mut session = tidings::session::Session::new();
/// a.keyspace("profiles").with(&mut session).set("ada", "Countess").await?;
/// let there = b.keyspace("profiles").with(&mut session).get("ada").await?;
/// assert_eq!(there.as_deref(), Some(&b"Countess"[..]));
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct InSession<'s> {
    keyspace: Keyspace,
    session: &'s mut Session,
    wait: Duration,
}

impl Keyspace {
    /// Reads and writes with a session.
    pub fn with<'s>(&self, session: &'s mut Session) -> InSession<'s> {
        InSession { keyspace: self.clone(), session, wait: SESSION_WAIT }
    }

    /// Waits until this node has the writes that the live members had acknowledged before the call.
    /// This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub async fn catch_up_with_members(&self) -> Result<Coverage, RoundError> {
        // Signed changes are in no version vector, so a round would prove nothing about them.
        let name = self.name().to_owned();
        if self.node.query(move |view, _| view.is_signed(&name)).await? {
            return Ok(Coverage::Partial);
        }
        self.node.shared().state::<Rounds>().next(&self.node).await
    }
}

pub(crate) fn attach(launch: &mut Launch) {
    let handler = answering::handler(launch.shared().downgrade());
    launch.shared().streams.accept_at_once(message::PROTOCOL, handler);
    launch.keep(Rounds::default());
}

impl InSession<'_> {
    /// How long a node may take to catch up with the session. Default: one second.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Reads a key, as [`Keyspace::get`] does.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        let Some(entry) = self.entry(key).await? else { return Ok(None) };
        self.keyspace.value_of(&entry)
    }

    /// Reads a value that merges, as [`Keyspace::merged`] does.
    pub async fn merged(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Arc<Merged>>, Error> {
        Ok(self.entry(key).await?.and_then(|e| e.merged))
    }

    /// The entry with its timestamp and positions; a deleted one has no value.
    pub async fn entry(&mut self, key: impl AsRef<[u8]>) -> Result<Option<EntryView>, Error> {
        self.catch_up_to_read().await?;
        let (key, session) = (key.as_ref().to_vec(), self.session.clone());
        let wanted = key.clone();
        let read = self.keyspace.read_at(key, move |view, name, key| {
            let (entry, mut session) = (view.entry(name, key), session);
            entry.iter().try_for_each(|entry| view.add_to_session(entry, &mut session))?;
            Ok(((entry, view.counts_reads(name)), session))
        });
        let (entry, counted) = self.has_read(read.await?)?;
        if counted {
            self.keyspace.count_read(wanted).await?;
        }
        Ok(entry)
    }

    /// All live entries whose key starts with `prefix`, sorted by key.
    pub async fn list(&mut self, prefix: impl AsRef<[u8]>) -> Result<Vec<EntryView>, Error> {
        self.catch_up_to_read().await?;
        let (prefix, session) = (prefix.as_ref().to_vec(), self.session.clone());
        let read = self.keyspace.read_at(prefix, move |view, name, prefix| {
            let entries: Vec<EntryView> = view.entries(name, prefix).collect();
            let mut session = session;
            entries.iter().try_for_each(|entry| view.add_to_session(entry, &mut session))?;
            Ok((entries, session))
        });
        self.has_read(read.await?)
    }

    /// Sets a key, as [`Keyspace::set`] does.
    pub async fn set(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Token, Error> {
        self.catch_up_to_write().await?;
        let token = self.keyspace.set(key, value).await?;
        Ok(self.has_written(token))
    }

    /// Deletes a key, as [`Keyspace::delete`] does.
    pub async fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<Token, Error> {
        self.catch_up_to_write().await?;
        let token = self.keyspace.delete(key).await?;
        Ok(self.has_written(token))
    }

    /// Writes several keys as one atomic group; `None` deletes.
    pub async fn write(&mut self, writes: Vec<(Vec<u8>, Option<Vec<u8>>)>) -> Result<Token, Error> {
        self.catch_up_to_write().await?;
        let token = self.keyspace.write(writes).await?;
        Ok(self.has_written(token))
    }

    /// Changes a value that merges.
    pub async fn update(
        &mut self,
        key: impl AsRef<[u8]>,
        kind: Kind,
        operation: Operation,
    ) -> Result<Token, Error> {
        self.catch_up_to_write().await?;
        let token = self.keyspace.update(key, kind, operation).await?;
        Ok(self.has_written(token))
    }

    /// Waits until this node has everything that the session has seen. Fails if nobody has
    /// declared the keyspace or written to it.
    pub async fn catch_up(&mut self) -> Result<(), Error> {
        let keyspace = self.keyspace.name().to_owned();
        let (session, wait) = (self.session.clone(), self.wait);
        self.keyspace.node.command(Command::CatchUp { keyspace, session, wait }).await.map(|_| ())
    }

    async fn catch_up_to_write(&mut self) -> Result<(), Error> {
        if self.session.dots().count() >= tidings_proto::base::session::SESSION_WRITERS_MAX {
            let mut session = self.session.clone();
            let shortened = self.keyspace.node.query(move |view, _| {
                view.make_room(&mut session, view.writer()).then_some(session)
            });
            self.session.clone_from(&shortened.await?.ok_or(CommandError::SessionFull)?);
        }
        self.catch_up_to_read().await
    }

    /// As `catch_up`, but the keyspace need not exist.
    async fn catch_up_to_read(&mut self) -> Result<(), Error> {
        match self.catch_up().await {
            Err(Error::Refused(CommandError::UnknownKeyspace { .. })) => Ok(()),
            other => other,
        }
    }

    fn has_read<R>(&mut self, (read, session): (R, Session)) -> Result<R, Error> {
        *self.session = session;
        self.session.used(self.keyspace.node.shared().host.wall_ms());
        Ok(read)
    }

    fn has_written(&mut self, token: Token) -> Token {
        self.session.used(self.keyspace.node.shared().host.wall_ms());
        for &dot in &token.dots {
            self.session.add(dot); // there is room, see above
        }
        token
    }
}
