//! The settings `store` and `store_weight`.

use super::{Loaded, Settings};
use crate::failure::Failure;

pub(super) const WEIGHT_EXPECTED: &str = "a whole number from 1 to 1000000";
const WEIGHT_MAX: u64 = 1_000_000;

pub(super) fn read_store(settings: &mut Settings, text: &str) -> Option<()> {
    settings.store = text.parse().ok()?;
    Some(())
}

pub(super) fn read_weight(settings: &mut Settings, text: &str) -> Option<()> {
    settings.store_weight = text.parse().ok().filter(|weight| (1..=WEIGHT_MAX).contains(weight))?;
    Some(())
}

/// Checks that a store has a data directory.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let Settings { store, data_dir, .. } = &loaded.settings;
    if *store && data_dir.is_none() {
        let expected = "--data-dir DIR as well, where the store keeps its keys";
        return Err(loaded.refuse("store", "true", expected));
    }
    Ok(())
}
