//! A value for each partition, which takes no memory until the first one is changed.

use crate::slot::{PARTITIONS, Partition};

#[derive(Default)]
pub(super) struct ByPartition<T>(Vec<T>);

impl<T: Default> ByPartition<T> {
    pub(super) fn get(&self, partition: Partition) -> T
    where
        T: Copy,
    {
        self.0.get(partition.index()).copied().unwrap_or_default()
    }

    pub(super) fn get_mut(&mut self, partition: Partition) -> &mut T {
        if self.0.is_empty() {
            self.0.resize_with(PARTITIONS, T::default);
        }
        &mut self.0[partition.index()]
    }

    /// It may leave out those that have the default.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Partition, &T)> {
        Partition::all().zip(&self.0)
    }
}
