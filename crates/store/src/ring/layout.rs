//! A layout: the members of the store, and the owners of each partition.

use std::fmt;
use std::sync::Arc;

use tidings_proto::wire::record::record;
use tidings_proto::wire::record::{Bytes, DecodeError, Decoded, Reader, Wire};

use crate::limits::{COPIES_MAX, MEMBERS_MAX};
use crate::slot::{PARTITIONS, Partition};

/// The identity of a store's data. A wiped node has a new one, so it never counts for what it lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoreId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: StoreId,
    /// The name of its node, by which packets are addressed.
    pub name: Arc<str>,
    /// Empty if it has none.
    pub zone: Arc<str>,
    pub weight: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    copies_wanted: usize,
    members: Vec<Member>,
    /// For each partition in turn, the indexes of its owners in `members`.
    owners: Vec<u8>,
}

impl Layout {
    /// `None` unless the members have different ids, and each partition has the same number of
    /// different owners: `copies_wanted`, or all members if there are fewer.
    pub fn new(copies_wanted: usize, members: Vec<Member>, owners: Vec<u8>) -> Option<Layout> {
        let copies = copies_wanted.min(members.len());
        let ids: Vec<_> = members.iter().map(|member| member.id).collect();
        let is_valid = (1..=COPIES_MAX).contains(&copies_wanted)
            && (1..=MEMBERS_MAX).contains(&members.len())
            && all_differ(&ids)
            && owners.len() == PARTITIONS * copies
            && owners.iter().all(|&index| usize::from(index) < members.len())
            && owners.chunks(copies).all(all_differ);
        is_valid.then_some(Layout { copies_wanted, members, owners })
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn has(&self, id: StoreId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    /// The number of owners that partitions get once there are enough members.
    pub fn copies_wanted(&self) -> usize {
        self.copies_wanted
    }

    /// N: the number of owners of each partition.
    pub fn copies(&self) -> usize {
        self.owners.len() / PARTITIONS
    }

    /// The default for R and W.
    pub fn majority(&self) -> usize {
        self.copies() / 2 + 1
    }

    /// So many owners include one of every majority.
    pub fn cover(&self) -> usize {
        self.copies() - self.majority() + 1
    }

    /// The first one removes the tombstones, and is the primary for clients of Redis Cluster.
    pub fn owners(&self, partition: Partition) -> impl Iterator<Item = &Member> + Clone {
        let indexes = &self.owners[partition.index() * self.copies()..][..self.copies()];
        indexes.iter().map(|&index| &self.members[usize::from(index)])
    }

    pub fn owns(&self, id: StoreId, partition: Partition) -> bool {
        self.owners(partition).any(|owner| owner.id == id)
    }
}

fn all_differ<T: PartialEq>(items: &[T]) -> bool {
    (1..items.len()).all(|at| !items[..at].contains(&items[at]))
}

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Wire for StoreId {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.to_le_bytes().put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<StoreId> {
        from.u64("a store id").map(StoreId)
    }
}

record!(Member { id, name, zone, weight });

/// A layout before it is checked.
struct Unchecked {
    copies_wanted: usize,
    members: Vec<Member>,
    owners: Bytes,
}

record!(Unchecked { copies_wanted, members, owners });

impl Wire for Layout {
    fn put(&self, out: &mut Vec<u8>) {
        let Layout { copies_wanted, members, owners } = self.clone();
        Unchecked { copies_wanted, members, owners: owners.into() }.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Layout> {
        let Unchecked { copies_wanted, members, owners } = Wire::read(from)?;
        Layout::new(copies_wanted, members, owners.to_vec()).ok_or(DecodeError::Invalid("a layout"))
    }
}
