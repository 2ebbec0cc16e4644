//! Counts the memory that large requests and unread replies hold, over all connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What each connection may hold without being counted.
pub(super) const FREE_BYTES: usize = 64 * 1024;
/// Beyond this, large requests are refused, and clients with unread replies have to read first.
const SHARED_BYTES_MAX: usize = 256 << 20;
/// Reads under way behind another operation of their connection. Each may bring a value of the
/// largest size, which can be counted only when it is there.
const READS_AHEAD_MAX: usize = 256;

#[derive(Clone, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

/// The places for reads that do not wait for the operation before them. Each copy holds one.
pub(super) struct ReadsAhead(Arc<()>);

impl ReadsAhead {
    pub(super) fn new() -> ReadsAhead {
        ReadsAhead(Arc::new(()))
    }

    pub(super) fn take(&self) -> Option<ReadsAhead> {
        (Arc::strong_count(&self.0) <= READS_AHEAD_MAX).then(|| ReadsAhead(Arc::clone(&self.0)))
    }
}

impl Budget {
    pub(super) fn is_spent(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= SHARED_BYTES_MAX
    }

    pub(super) fn share(&self) -> Share {
        Share { budget: self.clone(), bytes: 0 }
    }
}

/// What one connection has taken from the budget.
pub(super) struct Share {
    budget: Budget,
    bytes: usize,
}

impl Share {
    pub(super) fn hold(&mut self, bytes: usize) {
        let counted = bytes.saturating_sub(FREE_BYTES);
        if counted != self.bytes {
            self.budget.0.fetch_add(counted, Ordering::Relaxed);
            self.budget.0.fetch_sub(std::mem::replace(&mut self.bytes, counted), Ordering::Relaxed);
        }
    }

    pub(super) fn is_counted(&self) -> bool {
        self.bytes > 0
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.hold(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_ends_returns_its_share() {
        let budget = Budget::default();
        let (mut small, mut large) = (budget.share(), budget.share());
        small.hold(FREE_BYTES);
        large.hold(FREE_BYTES + SHARED_BYTES_MAX - 1);
        assert!(!budget.is_spent() && !small.is_counted());
        small.hold(FREE_BYTES + 1);
        assert!(budget.is_spent());
        drop(large);
        assert!(!budget.is_spent());
    }
}
