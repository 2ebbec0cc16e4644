//! The methods of the builder for the store.

use std::sync::Arc;

use tidings_store::Config;

use super::Builder;

impl Builder {
    /// Offers the disk of this node to the [store](crate::store). It gets keys once a layout names
    /// it. Its tag `zone` keeps the copies of a key apart. The start fails without
    /// [`Builder::data_dir`].
    pub fn store(mut self) -> Builder {
        self.store.keeps_keys = true;
        self
    }

    /// This node's share of the store in relation to the others, from 1 to 1,000,000. Default: 1.
    pub fn store_weight(mut self, weight: u64) -> Builder {
        self.store.weight = weight;
        self
    }

    /// Says that the disk may have been rolled back to a snapshot, which a node cannot see. After
    /// its start, this member then counts in no quorum until it has caught up with enough other
    /// owners: with both, if a key has three copies.
    pub fn store_assume_restored(self) -> Builder {
        self.tune_store(|config| config.assumes_restore = true)
    }

    /// Changes the settings of the store. This exists for the tests in this repository, so any
    /// release may change it.
    #[doc(hidden)]
    pub fn tune_store(mut self, tune: impl Fn(&mut Config) + Send + Sync + 'static) -> Builder {
        self.store.tunings.push(Arc::new(tune));
        self
    }
}
