//! Which disks still prove a delete after its tombstone was collected.
//!
//! The proof is the lack of a record at an owner that vouches for the time of the delete. It moves
//! with the partition: a new owner has it although it never had the tombstone. A former owner has
//! none, because it lacks the live records too.

use tidings_store::io::notes;
use tidings_store::record::Stamp;
use tidings_store::ring::{Ring, StoreId};
use tidings_store::slot::Partition;
use tidings_store::{Wire, vouched_time};

use super::copies::RING;
use super::world::World;

impl World {
    /// The latest delete of the key that this disk proves, given that it has no record of the key.
    pub(super) fn proven_delete(&self, machine: usize, key: &str) -> Option<Stamp> {
        let vouched = self.vouched(machine, Partition::of(key.as_bytes()))?;

        let record = self.record();
        let deletes = record.collected.get(key)?;
        deletes.iter().copied().rfind(|delete| delete.time <= vouched)
    }

    fn vouched(&self, machine: usize, partition: Partition) -> Option<u64> {
        let id = StoreId::decode(&self.stored(machine, &notes::IDENTITY[1])?).unwrap();
        let ring = Ring::decode(&self.stored(machine, &RING)?).unwrap();
        let is_damaged = self.stored(machine, &notes::DAMAGE_FOUND).is_some();

        // In both cases the note is out of date, and the node clears it before anybody can ask.
        if is_damaged || !ring.owns(id, partition) {
            return None;
        }

        let place = [STANDINGS, partition.slots().start.to_be_bytes()].concat();
        Some(vouched_time(&self.stored(machine, &place)?).unwrap())
    }
}

const STANDINGS: [u8; 2] = [0xFF, b'p'];
