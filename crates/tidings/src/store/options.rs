//! What a program says about the store before its node starts.

use std::sync::Arc;

use tidings_store::Config;

use crate::errors::StartError;
use crate::signatures::Role;

#[derive(Clone)]
pub(crate) struct Options {
    pub(crate) keeps_keys: bool,
    pub(crate) weight: u64,
    pub(crate) tunings: Vec<Arc<dyn Fn(&mut Config) + Send + Sync>>,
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
