//! What a program says about the store before its node starts.

use std::sync::Arc;

use tidings_store::Config;

use crate::builder::Builder;
use crate::errors::StartError;
use crate::signatures::Role;

#[derive(Clone)]
pub(crate) struct Options {
    pub(super) keeps_keys: bool,
    pub(super) weight: u64,
    pub(super) tunings: Vec<Arc<dyn Fn(&mut Config) + Send + Sync>>,
}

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

    /// Changes the settings of the store. This exists for the tests in this repository, so any
    /// release may change it.
    #[doc(hidden)]
    pub fn tune_store(mut self, tune: impl Fn(&mut Config) + Send + Sync + 'static) -> Builder {
        self.store.tunings.push(Arc::new(tune));
        self
    }
}

impl Default for Options {
    fn default() -> Options {
        Options { keeps_keys: false, weight: 1, tunings: Vec::new() }
    }
}

impl Options {
    /// What the certificate of this node needs.
    pub(crate) fn role(&self) -> Option<Role> {
        self.keeps_keys.then_some(Role::Store)
    }

    pub(crate) fn check(&self, has_data_dir: bool) -> Result<(), StartError> {
        if self.keeps_keys && !has_data_dir {
            return Err(StartError::StoreWithoutDataDir);
        }
        if !(1..=WEIGHT_MAX).contains(&self.weight) {
            let (what, value) = ("weight of the store", self.weight.to_string());
            return Err(StartError::Address { what, value, expected: "1 to 1000000" });
        }
        Ok(())
    }
}

pub(super) const WEIGHT_MAX: u64 = 1_000_000;
