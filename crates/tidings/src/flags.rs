//! Flags: typed settings of the whole cluster, which change everywhere at once or in stages.

use std::sync::Arc;

pub use tidings_proto::base::flag::{FlagChange, FlagRefused, Share, ValueType};
use tidings_proto::io::{Command, Reply};

#[cfg(doc)]
use crate::Node;
use crate::driver::Handle;
pub use crate::driver::flag::{Flag, Stage};
use crate::errors::Error;
use crate::kv::Token;

/// The flags of the cluster. [`Node::watch`] reports each new value for this node once and in
/// order, as [`Event::Flag`](crate::Event::Flag).
///
/// Reads never wait. Before [`Node::joined`], they return only what the data directory holds. After
/// the node has stopped, they return the last values.
///
/// A change fails as [a write](crate::Keyspace::write) does, and also if it does not fit the flag.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
/// use tidings::flags::{Share, ValueType};
///
/// let flags = node.flags();
/// flags.set("dark-mode", ValueType::Bool, false).await?;
/// assert_eq!(flags.get_bool("dark-mode"), Some(false));
///
/// flags.stage("dark-mode", true, Share::percent(10.0)).await?; // a tenth of the members
/// flags.promote("dark-mode").await?; // all members
/// assert_eq!(flags.get_bool("dark-mode"), Some(true));
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Flags {
    node: Handle,
}

impl Flags {
    pub(crate) fn new(node: Handle) -> Flags {
        Flags { node }
    }

    /// The flag as this node knows it now, or `None` if it is not set.
    pub fn get(&self, name: &str) -> Option<Arc<Flag>> {
        self.node.shared().mirror.flag(name)
    }

    /// The value for this node, or `None` unless the flag is set to `true` or `false`.
    pub fn get_bool(&self, name: &str) -> Option<bool> {
        self.get(name)?.value.parse().ok()
    }

    /// All flags, sorted by name.
    pub fn list(&self) -> Vec<Arc<Flag>> {
        self.node.shared().mirror.flags()
    }

    /// Gives a flag a type and one value for all members at once. This cancels any rollout.
    pub async fn set(
        &self,
        name: impl Into<String>,
        kind: ValueType,
        value: impl ToString,
    ) -> Result<Token, Error> {
        self.change(name, FlagChange::Set { kind, value: value.to_string() }).await
    }

    /// Gives another value to a share of the members. Call it again to change the share. The stage
    /// stops by itself when a member that has the new value fails, unless the share is
    /// [`tolerating`](Share::tolerating) that.
    pub async fn stage(
        &self,
        name: impl Into<String>,
        value: impl ToString,
        share: Share,
    ) -> Result<Token, Error> {
        self.change(name, FlagChange::Stage { value: value.to_string(), share }).await
    }

    /// Gives all members the staged value.
    pub async fn promote(&self, name: impl Into<String>) -> Result<Token, Error> {
        self.change(name, FlagChange::Promote).await
    }

    /// Ends a stage: all members return to the old value.
    pub async fn roll_back(&self, name: impl Into<String>) -> Result<Token, Error> {
        self.change(name, FlagChange::RollBack).await
    }

    /// Stops a stage because something is wrong: all members return to the old value, and the stage
    /// cannot continue until it is rolled back.
    pub async fn stop(
        &self,
        name: impl Into<String>,
        reason: impl Into<String>,
    ) -> Result<Token, Error> {
        self.change(name, FlagChange::Stop { reason: reason.into() }).await
    }

    /// Deletes a flag for all members.
    pub async fn delete(&self, name: impl Into<String>) -> Result<Token, Error> {
        self.change(name, FlagChange::Delete).await
    }

    /// Makes any change.
    pub async fn change(
        &self,
        name: impl Into<String>,
        change: FlagChange,
    ) -> Result<Token, Error> {
        match self.node.command(Command::Flag { name: name.into(), change }).await? {
            Reply::Written { dots, timestamp } => Ok(Token::new(dots, timestamp, &self.node)),
            other => unreachable!("a write is answered by its dots, not {other:?}"),
        }
    }
}
