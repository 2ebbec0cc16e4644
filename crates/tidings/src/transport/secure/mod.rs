//! Encrypts what a node sends, and drops packets that were not made with one of its keys.
//!
//! | module | contains |
//! |---|---|
//! | `keyring` | the keyring file and the keys derived from it |
//! | `appending` | how a line is added to that file, and to those of an authority |
//! | `keys` | the same keys in the memory of a program |
//! | `cipher` | the encryption of bytes |
//! | `packet` | the layout of encrypted datagrams, and the recognition of replays |
//! | `handshake` | the choice of a key for a connection, and its encrypted messages |
//! | `credentials` | how a node that signs shows its certificate on a connection |
//! | `gate` | the check of credentials, with its cache and its limits |
//! | `peers` | the secret that this process shares with each member that signs |
//! | `pairwise` | the datagrams of a node that signs |
//!
//! **A node encrypts with the newest key of its file that all live members hold, and accepts any
//! key of its file.** Each member announces the ids of its keys in the tag [`KEYS_TAG`]. So a
//! rotation needs no coordinator, and no member gets packets that it cannot read. Plaintext is
//! treated as the oldest key of all, and members without a keyring have no other. A node that has
//! encrypted a packet never sends plaintext again. The data directory remembers this across
//! restarts; a node without one learns it from its seed.

pub(crate) mod appending;
pub(crate) mod cipher;
#[cfg(feature = "encryption")]
pub(crate) mod cost;
pub(crate) mod credentials;
pub(crate) mod curve;
pub(crate) mod gate;
pub(crate) mod handshake;
pub(crate) mod keyring;
pub(crate) mod keys;
pub(crate) mod packet;
pub(crate) mod pairwise;
pub(crate) mod peers;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod specimens;
#[cfg(all(feature = "encryption", feature = "_trials"))]
#[doc(hidden)]
pub(crate) mod trials;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::io::Status;
use tokio::time::Instant;

use self::gate::Gate;
use self::handshake::StreamHead;
use self::keyring::{Key, KeyId, Keyring, PLAIN};
use self::packet::{Dropped, ENCRYPTED, FreshNumber, Head, Heard};
use crate::host::disk::LastKey;
use crate::transport::allowed::AllowList;

/// The tag in which a member says which keys it holds.
pub(crate) const KEYS_TAG: &str = ".keys";

/// The keys of a running node, and the packet numbers that it has received.
pub(crate) struct Security {
    pub(crate) streams: StreamKeys,
    cluster: HashKey,
    /// `None` if this node sends plaintext.
    using: Option<Arc<Key>>,
    heard: Heard,
    /// When the last packet was accepted; at first, the start of the node.
    last_heard: Instant,
    /// This node does not know the members yet, so it follows those that encrypt.
    joining: bool,
    /// The last packet that was encrypted, and which bytes of the outbox it was: a packet for
    /// several peers is encrypted once.
    packet: Vec<u8>,
    encrypted: Option<Range<usize>>,
}

/// What a connection needs to encrypt.
#[derive(Clone)]
pub(crate) struct StreamKeys {
    pub(crate) ring: Arc<Keyring>,
    /// Whether plaintext requests are sent and answered.
    pub(crate) plain: bool,
    pub(crate) me: NodeId,
    pub(crate) allowed: AllowList,
    /// `None` if signatures are off.
    pub(crate) gate: Option<Arc<Gate>>,
    numbers: Arc<AtomicU64>,
}

impl StreamKeys {
    /// For the next message, which takes two numbers.
    pub(crate) fn head(&self) -> StreamHead {
        StreamHead { number: self.numbers.fetch_add(2, Ordering::Relaxed), sender: self.me }
    }

    /// The number for the next datagram.
    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Whether a connection may use this key, or plaintext if there is none.
    pub(crate) fn allows(&self, key: Option<KeyId>) -> bool {
        key.map_or(self.plain, |key| self.ring.find(key).is_some())
    }

    pub(crate) fn is_same(&self, other: &StreamKeys) -> bool {
        Arc::ptr_eq(&self.ring, &other.ring)
            && (self.plain, self.me) == (other.plain, other.me)
            && self.allowed.is_same(&other.allowed)
    }
}

/// A member as the choice of a key sees it: its name, its status, and the value of [`KEYS_TAG`].
pub(crate) type Holder<'a> = (&'a str, Status, Option<&'a str>);

/// A key of this node, and who else holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyStatus {
    /// The id of the key, six hexadecimal digits, or `plain`: plaintext is accepted.
    pub key: String,
    /// This node encrypts with it now.
    pub in_use: bool,
    /// Live members that hold it, this node included. During the change from plaintext to
    /// encryption, failed members count too.
    pub held_by: usize,
    /// The names of those that do not hold it, in order.
    pub missing: Vec<String>,
    /// This node holds it.
    pub in_keyring: bool,
}

/// What changed when a node read its keyring again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rekeyed {
    /// The node holds other keys than before.
    pub changed: bool,
    /// Names of live members that have no key in common with this node any more. Only a forced
    /// reload does that.
    pub cut_off: Vec<String>,
}

impl Security {
    /// `incarnation` is that of the node at its start: each start of an identity has a higher one,
    /// which is on disk before the node sends anything. `before`: the key that it used last.
    pub(crate) fn new(
        ring: Keyring,
        cluster: &str,
        me: NodeId,
        incarnation: u64,
        before: Option<LastKey>,
    ) -> Security {
        let same = before.and_then(|last| ring.find(last.0?));
        let newest = ring.keys.last().filter(|_| !ring.plain || before.is_some());
        let using = same.or(newest).cloned();
        let numbers = Arc::new(AtomicU64::new(incarnation << PACKET_BITS));
        let plain = ring.plain && using.is_none();
        Security {
            streams: StreamKeys {
                plain,
                ring: Arc::new(ring),
                me,
                allowed: AllowList::default(),
                gate: None,
                numbers,
            },
            cluster: HashKey::for_cluster(cluster),
            using,
            heard: Heard::default(),
            last_heard: Instant::now(),
            joining: true,
            packet: Vec::new(),
            encrypted: None,
        }
    }

    /// The node goes on under another identity.
    pub(crate) fn rename(&mut self, me: NodeId) {
        self.streams.me = me;
    }

    /// The bytes to send for a packet of the core, which is `outbox[range]`.
    pub(crate) fn protect<'a>(&'a mut self, outbox: &'a [u8], range: Range<usize>) -> &'a [u8] {
        let Some(key) = &self.using else { return &outbox[range] };
        if self.encrypted.as_ref() != Some(&range) {
            let number = self.streams.next_number();
            packet::encrypt(key, number, &outbox[range.clone()], &mut self.packet);
            self.encrypted = Some(range);
        }
        &self.packet
    }

    /// The outbox has other contents from now on.
    pub(crate) fn next_outbox(&mut self) {
        self.encrypted = None;
    }

    /// The packet of the core in a datagram, or why the core never sees it.
    pub(crate) fn check<'a>(&mut self, datagram: &'a mut [u8]) -> Result<&'a [u8], Dropped> {
        let ring = &self.streams.ring;
        if ring.plain && datagram.first() != Some(&ENCRYPTED) {
            self.last_heard = Instant::now();
            return Ok(datagram);
        }
        let (head, packet) = packet::decrypt(ring, &self.cluster, datagram)?;
        self.accept(head).map(|()| packet)
    }

    /// Takes note of a datagram with the key of the group, unless it was received before.
    fn accept(&mut self, head: Head) -> Result<(), Dropped> {
        let now = Instant::now();
        if !self.heard.accept(head.sender, head.number, now) {
            return Err(Dropped::Replayed);
        }
        self.last_heard = now;
        if self.using.is_none() {
            self.follow(head.key);
        }
        Ok(())
    }

    /// The time since the last packet that was accepted.
    pub(crate) fn silent_for(&self) -> Duration {
        self.last_heard.elapsed()
    }

    /// The key that this node encrypts with. `None` if it sends plaintext.
    pub(crate) fn in_use(&self) -> Option<KeyId> {
        self.using.as_ref().map(|key| key.id)
    }

    /// Stops sending plaintext if a member of the cluster that this node joins has stopped. Later,
    /// one member with a wrong file must not decide for all.
    pub(crate) fn follow(&mut self, key: KeyId) {
        if self.joining
            && self.using.is_none()
            && let Some(key) = self.streams.ring.find(key).cloned()
        {
            self.start_using(key);
        }
    }

    fn start_using(&mut self, key: Arc<Key>) {
        self.using = Some(key);
        self.streams.plain = false;
        self.encrypted = None;
    }

    /// Stores the packet number that a member has proven on a stream.
    pub(crate) fn correct(&mut self, fresh: FreshNumber) {
        self.heard.correct(fresh);
    }

    /// What this node announces in [`KEYS_TAG`]; `None` without a keyring.
    pub(crate) fn announced(&self) -> Option<String> {
        announced(&self.streams.ring)
    }

    /// Whether there is more than one way to send.
    pub(crate) fn has_choice(&self) -> bool {
        self.streams.ring.keys.len() + usize::from(self.streams.plain) > 1
    }

    /// Takes the newest key that all live members hold. Where there is none, the one in use stays.
    /// Returns it if it is another one.
    pub(crate) fn choose<'a>(
        &mut self,
        members: impl Iterator<Item = Holder<'a>>,
    ) -> Option<KeyId> {
        self.joining = false;
        if !self.has_choice() {
            return None;
        }
        let members = self.deciding(members);
        // A node that is alone may be on its way into a cluster that still speaks plaintext.
        if self.using.is_none() && members.len() < 2 {
            return None;
        }
        let is_shared = |key: &&Arc<Key>| members.iter().all(|(_, _, held)| holds(*held, key.id));
        let key = self.streams.ring.keys.iter().rfind(is_shared)?.clone();
        let id = key.id;
        if self.in_use() == Some(id) {
            return None;
        }
        self.start_using(key);
        Some(id)
    }

    /// The members that must hold a key before this node uses it. A node never returns to plaintext,
    /// so it also waits for failed members, as long as all live ones accept plaintext.
    fn deciding<'a>(&self, members: impl Iterator<Item = Holder<'a>>) -> Vec<Holder<'a>> {
        let (mut deciding, down): (Vec<_>, Vec<_>) = members.partition(|it| is_live(it.1));
        let migrating = self.using.is_none() && self.has_choice();
        if migrating && deciding.iter().all(|(_, _, held)| accepts_plain(*held)) {
            deciding.extend(down.into_iter().filter(|(_, status, _)| *status == Status::Failed));
        }
        deciding
    }

    /// Replaces the keyring. Unless forced, it refuses one that has no key in common with a live
    /// member, and returns the name of that member.
    pub(crate) fn replace<'a>(
        &mut self,
        ring: Keyring,
        force: bool,
        members: impl Iterator<Item = Holder<'a>>,
    ) -> Result<Rekeyed, String> {
        let shares = |held: Option<&str>| {
            (ring.plain && accepts_plain(held)) || ring.keys.iter().any(|key| holds(held, key.id))
        };
        let live = members.filter(|(_, status, _)| is_live(*status));
        let cut_off = live.filter(|(_, _, held)| !shares(*held)).map(|(name, ..)| name.to_owned());
        let cut_off: Vec<String> = cut_off.collect();
        if let Some(name) = cut_off.first().filter(|_| !force) {
            return Err(name.clone());
        }
        let changed = announced(&ring) != self.announced();
        // Plaintext never comes back into use.
        self.streams.plain &= ring.plain;
        if !self.streams.plain {
            let same = self.using.as_ref().and_then(|using| ring.find(using.id));
            self.using = same.or(ring.keys.last()).cloned();
        }
        self.streams.ring = Arc::new(ring);
        self.encrypted = None;
        Ok(Rekeyed { changed, cut_off })
    }

    /// The keys of this node, the newest first. `foreign` is a key that it lacks.
    pub(crate) fn status<'a>(
        &self,
        members: impl Iterator<Item = Holder<'a>>,
        foreign: Option<KeyId>,
    ) -> Vec<KeyStatus> {
        let members = self.deciding(members);
        let row = |key: String, in_use, holds: &dyn Fn(Option<&str>) -> bool| {
            let missing = members.iter().filter(|(_, _, held)| !holds(*held));
            let mut missing = Vec::from_iter(missing.map(|(name, ..)| (*name).to_owned()));
            missing.sort();
            let held_by = members.len() - missing.len();
            KeyStatus { key, in_use, held_by, missing, in_keyring: true }
        };
        let using = self.in_use();
        let keys = self.streams.ring.keys.iter().rev();
        let mut rows: Vec<KeyStatus> = keys
            .map(|key| row(key.id.to_string(), using == Some(key.id), &|held| holds(held, key.id)))
            .collect();
        if self.streams.ring.plain {
            rows.push(row(PLAIN.to_owned(), using.is_none(), &accepts_plain));
        }
        rows.extend(foreign.map(|id| {
            let row = row(id.to_string(), false, &|held| holds(held, id));
            KeyStatus { in_keyring: false, ..row }
        }));
        rows
    }
}

pub(crate) fn announced(ring: &Keyring) -> Option<String> {
    let plain = ring.plain.then(|| PLAIN.to_owned());
    let ids = ring.keys.iter().map(|key| key.id.to_string());
    (!ring.keys.is_empty()).then(|| plain.into_iter().chain(ids).collect::<Vec<_>>().join(","))
}

/// A member without a keyring accepts nothing else.
fn accepts_plain(held: Option<&str>) -> bool {
    held.is_none_or(|held| held.starts_with(PLAIN))
}

fn holds(held: Option<&str>, key: KeyId) -> bool {
    let mut ids = held.unwrap_or_default().split(',');
    ids.any(|id| KeyId::parse(id) == Some(key))
}

fn is_live(status: Status) -> bool {
    matches!(status, Status::Alive | Status::Suspect | Status::Leaving)
}

/// A start takes at least 16 incarnations. So a node can send 2^42 packets before its numbers meet
/// those of its next start.
const PACKET_BITS: u32 = 38;
