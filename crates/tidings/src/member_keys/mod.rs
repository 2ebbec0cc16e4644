//! Keys that belong to one member, such as its shards and whether it is ready.
//!
//! Only the member writes them, and all members read them. They cost little while they are unchanged.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
//! a.member_keys().set("shard/7", "open").await?;
//! a.member_keys().set("ready", "yes").await?;
//!
//! let mut watch = b.member_keys().watch("ready");
//! while watch.next().await.is_some() {
//!     let keys = b.member_keys().snapshot();
//!     if let Some((member, _)) = keys.having("ready").next() {
//!         // Whoever sees a write also has all earlier ones of that member.
//!         assert_eq!(keys.get(&member.name, "shard/7"), Some(&b"open"[..]));
//!
//!         let ready = keys.having("ready").map(|(member, _)| member);
//!         assert_eq!(tidings::Owners::among(ready).of("job")[0].name, "a");
//!         break;
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! | when the member | its keys |
//! |---|---|
//! | is alive or suspected | are shown |
//! | has failed, for example because it is cut off | are hidden, and return with it |
//! | leaves or is forgotten | go |
//! | restarts, even with a data directory | go, and the new run begins without keys |
//! | has to take a new identity while it runs | go, and reappear under the new identity |
//!
//! [`MemberKeys::departed`] still has the keys that have gone or are hidden.
//!
//! A reader always has a member's keys as they were at one moment of one run, and never goes back
//! within that run. It may skip the values in between. There is no order between these keys and tags,
//! events or shared keys.
//!
//! These keys and [`Owners`](crate::Owners) alone give a shard two owners for a moment in each
//! deployment. If that would do harm, [hand it over](crate::owners#one-owner-for-each-shard).
//!
//! Once [`Node::joined`](crate::Node::joined) returns, a node has the keys that one of its peers had.
//!
//! A joining node fetches the keys of each member that has more than 8 KiB separately, one member
//! after the other, and needs a few round trips for each. A node that takes a new identity sees no
//! keys of others until it has joined again.
//!
//! There is no order between the writes of two members. With [signatures](crate::signatures), a
//! member signs its keys, so no other member can change them.
//!
//! # Cost
//!
//! While member keys do not change, they add 12 bytes to each ping, however many there are. The
//! writes of 10 ms are sent together, and only the changed keys are sent. If those exceed about
//! 16 kB, readers fetch them instead, together with the keys next to them.
//!
//! Every member holds the keys of all others in memory, and never on disk. That takes about twice
//! their size, plus 100 bytes for each key. For example, 100 members with 1,000 keys of 75 bytes
//! each need 25 MB on every member. A node keeps at most 32 MiB for all failed members together. It
//! drops the rest, and fetches those keys again if their member returns.
//!
//! Member keys count neither towards the limit of a member's services nor towards
//! `state_bytes_max`. An agent in the same cluster holds them too, even when its memory runs low,
//! and reports their size in `tidings_keyspace_memory_bytes{keyspace=".members"}`.

mod watch;

use std::fmt;
use std::sync::Arc;

use tidings_proto::signed::content::Content;
use tokio::sync::oneshot;

pub use self::watch::{MemberKeyChange, MemberKeyWatch};
use crate::driver::member_keys::RunsByName;
use crate::driver::{DriverRequest, Handle};
use crate::errors::Error;
use crate::members::Member;

/// Writes the keys of this node, and reads those of all members. It comes from
/// [`Node::member_keys`](crate::Node::member_keys), and keeps the node running.
///
/// A key has 1 to 512 bytes, and a value at most 512 KiB. One member can have 16,384 keys and 4 MiB.
/// A write waits for neither the network nor the disk, and works before the node has joined.
#[derive(Clone, Debug)]
pub struct MemberKeys {
    node: Handle,
}

/// The keys of all members at one moment, those of this node included. It never changes, and it is
/// cheap to take and to clone.
#[derive(Clone, Default)]
pub struct MemberKeySnapshot {
    runs: RunsByName,
}

impl MemberKeys {
    pub(crate) fn new(node: Handle) -> MemberKeys {
        MemberKeys { node }
    }

    /// Sets a key of this node. If it has that value already, nothing is sent.
    ///
    /// # Errors
    ///
    /// Fails as [`MemberKeys::write`] does.
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.write([(key, Some(value))]).await
    }

    /// Deletes a key of this node. This succeeds even if the key does not exist.
    ///
    /// # Errors
    ///
    /// Fails as [`MemberKeys::write`] does.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.write([(key, None::<&[u8]>)]).await
    }

    /// Writes any number of keys, which readers see together; `None` deletes. If one of them exceeds a
    /// limit, none is written. Only those that change are sent.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Refused`] if a key, a value or all keys together would exceed
    /// [their limit](MemberKeys), or once [`Node::leave`](crate::Node::leave) has begun to deliver the
    /// keys. Fails with [`Error::Stopped`] if the node has ended. A network partition is no error.
    pub async fn write(
        &self,
        writes: impl IntoIterator<Item = (impl AsRef<[u8]>, Option<impl AsRef<[u8]>>)>,
    ) -> Result<(), Error> {
        let mut owned = Vec::new();
        for (key, value) in writes {
            owned.push((key.as_ref().to_vec(), value.map(|value| value.as_ref().to_vec())));
        }

        let (reply, replied) = oneshot::channel();
        self.node.send_request(DriverRequest::OwnKeys(owned, reply)).await?;
        replied.await.map_err(|_| Error::Stopped)?.map_err(Error::Refused)
    }

    /// The keys as this node knows them now. This never waits. A node that has stopped shows the last
    /// ones that it knew.
    pub fn snapshot(&self) -> MemberKeySnapshot {
        MemberKeySnapshot { runs: self.node.shared().mirror.member_keys.runs() }
    }

    /// The last keys of the members that have left, failed or restarted within ten minutes, as this
    /// node has seen them. [`Node::leave`](crate::Node::leave) delivers them; after a crash or a
    /// network partition, they may be stale. A name has only its latest run.
    ///
    /// A worker that takes over can read here where its predecessor has stopped. A node keeps up to
    /// 32 MiB of these keys, and has none of a member that departed before it joined.
    pub fn departed(&self) -> MemberKeySnapshot {
        MemberKeySnapshot { runs: self.node.shared().mirror.member_keys.departed() }
    }

    /// Follows the keys of all members that start with `prefix`, those of this node included.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> MemberKeyWatch {
        MemberKeyWatch::new(Arc::clone(&self.node.shared().mirror), prefix.as_ref().to_vec())
    }
}

impl MemberKeySnapshot {
    /// The members that show any key, sorted by name.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.runs.values().map(|run| &*run.member)
    }

    /// The members that have this key, sorted by name, each with its value.
    pub fn having(&self, key: impl AsRef<[u8]>) -> impl Iterator<Item = (&Member, &[u8])> {
        let runs = self.runs.values();
        runs.filter_map(move |run| Some((&*run.member, value_in(&run.keys, key.as_ref())?)))
    }

    /// The value of a key of the member with this name.
    pub fn get(&self, member: &str, key: impl AsRef<[u8]>) -> Option<&[u8]> {
        value_in(&self.runs.get(member)?.keys, key.as_ref())
    }

    /// The keys of that member that start with `prefix`, sorted, with their values.
    pub fn list(&self, member: &str, prefix: impl AsRef<[u8]>) -> Vec<(&[u8], &[u8])> {
        let keys = self.runs.get(member).map_or(Content::empty(), |run| &run.keys);
        with_prefix(keys, prefix.as_ref()).collect()
    }
}

/// Shows how many keys each member has.
impl fmt::Debug for MemberKeySnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.runs.iter().map(|(name, run)| (name, run.keys.key_count()));
        f.debug_map().entries(counts).finish()
    }
}

fn value_in<'a>(keys: &'a Content, key: &[u8]) -> Option<&'a [u8]> {
    keys.get(key)?.value.as_deref()
}

fn with_prefix<'a>(keys: &'a Content, prefix: &[u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
    let items = keys.iter_from(prefix).take_while(move |(key, _)| key.starts_with(prefix));
    items.filter_map(|(key, item)| Some((&**key, item.value.as_deref()?)))
}
