//! The keys of clients, each in a database, and the names under which the store keeps them.
//!
//! In database 0, the name is the key. In the others, it begins with two bytes in braces that give
//! it the slot of the key, the random id of the ring, and the number of the database. Any fixed
//! prefix could be the start of a key that an earlier release has stored.
//!
//! The pieces of a split value have such names too, with a number that no database has.

use std::fmt;
use std::sync::LazyLock;
use std::time::Duration;

use tidings_proto::wire::record::{Bytes, DecodeError, Decoded, Reader, Wire, record};

use crate::glob::Pattern;
use crate::limits::{DATABASES, KEY_BYTES_MAX};
use crate::slot::{Position, SLOTS, slot_of};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Database(u8);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub database: Database,
    pub bytes: Bytes,
}

/// A split value, as the names of its pieces show it. They leave out the key, which may be long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Family {
    pub(crate) head: Position,
    pub(crate) id: u64,
}

/// The keys that a scan wants.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Filter {
    pub database: Option<Database>,
    pub pattern: Option<Bytes>,
}

/// The number of keys in each database.
pub type KeyCounts = [u64; DATABASES];

impl Database {
    pub const ZERO: Database = Database(0);

    pub fn new(number: impl TryInto<u8>) -> Option<Database> {
        number.try_into().ok().filter(|&number| usize::from(number) < DATABASES).map(Database)
    }

    pub fn all() -> impl Iterator<Item = Database> {
        (0..DATABASES as u8).map(Database)
    }

    pub fn index(self) -> usize {
        self.0.into()
    }

    /// `None` if the name is just a key of database 0.
    pub(crate) fn in_name(name: &[u8], ring_id: u64) -> Option<Database> {
        Database::new(number_in(name, ring_id)?)
    }
}

impl Family {
    /// Just the position of the head.
    pub(crate) fn span(self) -> std::ops::Range<Position> {
        self.head..Position(self.head.0 + 1)
    }

    /// `None` unless it is the name of a piece.
    pub(crate) fn in_name(name: &[u8], ring_id: u64) -> Option<Family> {
        number_in(name, ring_id).filter(|&number| number == PIECE)?;
        let (key_hash, rest) = name[PREFIX_BYTES..].split_first_chunk()?;
        let head = Position::first_of(slot_of(name)).0 | u64::from(u32::from_le_bytes(*key_hash));
        Some(Family { head: Position(head), id: u64::from_le_bytes(*rest.first_chunk()?) })
    }

    pub(crate) fn name_of(self, piece: usize, ring_id: u64) -> Bytes {
        let (key_hash, piece) = (self.head.key_hash().to_le_bytes(), (piece as u16).to_le_bytes());
        let rest = [&key_hash[..], &self.id.to_le_bytes(), &piece].concat();
        prefixed(self.head.slot(), ring_id, PIECE, &rest)
    }
}

impl Key {
    pub fn named(name: Bytes, ring_id: u64) -> Key {
        match Database::in_name(&name, ring_id) {
            Some(database) => Key { database, bytes: name[PREFIX_BYTES..].into() },
            None => name.into(),
        }
    }

    pub fn name(&self, ring_id: u64) -> Bytes {
        // A client that has learned the id must not reach another database with it.
        if self.database == Database::ZERO && number_in(&self.bytes, ring_id).is_none() {
            return self.bytes.clone();
        }
        prefixed(slot_of(&self.bytes), ring_id, self.database.0, &self.bytes)
    }
}

impl Filter {
    /// The test for a name. No piece passes it.
    pub(crate) fn test(&self, ring_id: u64) -> impl FnMut(&[u8]) -> bool {
        let pattern = self.pattern.as_deref().filter(|pattern| pattern.len() <= PATTERN_BYTES_MAX);
        let mut pattern = pattern.map(Pattern::new);

        move |name| {
            let (database, key) = match Database::in_name(name, ring_id) {
                Some(database) => (database, &name[PREFIX_BYTES..]),
                None => (Database::ZERO, name),
            };
            self.database.is_none_or(|wanted| wanted == database)
                && Family::in_name(name, ring_id).is_none()
                && pattern.as_mut().is_none_or(|pattern| pattern.matches(key))
        }
    }
}

/// A key of database 0.
impl From<Bytes> for Key {
    fn from(bytes: Bytes) -> Key {
        Key { database: Database::ZERO, bytes }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key \"{}\"", self.bytes.escape_ascii())?;
        match self.database.0 {
            0 => Ok(()),
            number => write!(f, " of database {number}"),
        }
    }
}

impl Wire for Database {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.0);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Database> {
        Database::new(from.u8("a database")?).ok_or(DecodeError::Invalid("a database"))
    }
}

fn prefixed(slot: u16, ring_id: u64, number: u8, rest: &[u8]) -> Bytes {
    let [a, b] = TAGS[usize::from(slot)];
    [&[b'{', a, b, b'}'][..], &ring_id.to_le_bytes(), &[number], rest].concat().into()
}

fn number_in(name: &[u8], ring_id: u64) -> Option<u8> {
    let [b'{', _, _, b'}', id @ .., number] = *name.first_chunk::<PREFIX_BYTES>()? else {
        return None;
    };
    (id == ring_id.to_le_bytes()).then_some(number)
}

record!(Key { database, bytes });
record!(Filter { database, pattern });

pub(crate) const NAME_BYTES_MAX: usize = PREFIX_BYTES + KEY_BYTES_MAX;
const PREFIX_BYTES: usize = 13;
const PIECE: u8 = 0xFF;
/// Owners leave a longer pattern to the caller, which can pause between two keys.
const PATTERN_BYTES_MAX: usize = 127;

/// For each slot, the highest two bytes that have it and close no brace. They are on the disks.
static TAGS: LazyLock<Vec<[u8; 2]>> = LazyLock::new(|| {
    let mut tags = vec![[0; 2]; SLOTS.into()];
    for tag in (0..=u16::MAX).map(u16::to_be_bytes).filter(|tag| !tag.contains(&b'}')) {
        tags[usize::from(slot_of(&tag))] = tag;
    }
    tags
});

/// The keys that were reported lately, so that a log names each of them, but none often.
#[derive(Debug, Default)]
pub struct RecentKeys(Vec<(Key, Duration)>);

impl RecentKeys {
    /// An alarm stays open if it is raised again after this time.
    const PAUSE: Duration = Duration::from_secs(20);
    /// Further keys are reported only when they recur after the pause.
    const MAX: usize = 64;

    /// Returns whether to report the key. `now` is the time since any fixed moment.
    pub fn admit(&mut self, key: &Key, now: Duration) -> bool {
        self.0.retain(|(_, reported)| now < *reported + RecentKeys::PAUSE);
        let is_new = self.0.len() < RecentKeys::MAX && self.0.iter().all(|(known, _)| known != key);
        self.0.extend(is_new.then(|| (key.clone(), now)));
        is_new
    }
}
