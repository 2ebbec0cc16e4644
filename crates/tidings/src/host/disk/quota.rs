//! Decides which transactions a full disk still stores, in the sector that is set aside for them.

use std::time::Duration;

use tidings_proto::state::disk::{Reserved, reserved_change};
use tokio::time::Instant;

/// After each success, the core tries to write its failed changes again, so successes must be rare.
const USE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct SectorQuota {
    used: Option<Instant>,
}

impl SectorQuota {
    /// Admits a transaction with these keys if it only reserves numbers, once per interval.
    pub(crate) fn admits<'a>(&mut self, keys: impl Iterator<Item = &'a Vec<u8>>) -> bool {
        let admitted = keys.eq([&reserved_change(Reserved::default()).0])
            && self.used.is_none_or(|used| used.elapsed() >= USE_INTERVAL);
        if admitted {
            self.used = Some(Instant::now());
        }
        admitted
    }
}
