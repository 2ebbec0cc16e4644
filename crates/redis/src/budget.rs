//! Counts the memory that large requests and unread replies hold, over all connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tidings_server::memory;
use tidings_store::limits::STRING_BYTES_MAX;

/// What each connection may hold without being counted.
pub(super) const FREE_BYTES: usize = 64 * 1024;

#[derive(Clone)]
pub(super) struct Budget {
    used: Arc<AtomicUsize>,
    max: usize,
}

/// The places for reads that do not wait for the operation before them. Each copy holds one. Such
/// a read may bring a value of the largest size, which can be counted only when it is there.
pub(super) struct ReadsAhead(Arc<()>);

impl ReadsAhead {
    pub(super) fn new() -> ReadsAhead {
        ReadsAhead(Arc::new(()))
    }

    pub(super) fn take(&self) -> Option<ReadsAhead> {
        let places = memory::READS_AHEAD.bytes() / STRING_BYTES_MAX;
        (Arc::strong_count(&self.0) <= places).then(|| ReadsAhead(Arc::clone(&self.0)))
    }
}

impl Budget {
    pub(super) fn new(share: memory::MemoryShare) -> Budget {
        Budget { used: Arc::default(), max: share.bytes() }
    }

    /// Large requests are then refused, and clients with unread replies have to read first.
    pub(super) fn is_spent(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.max
    }

    /// Each client may still get one reply from a budget that is spent. This ends that too.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.used.load(Ordering::Relaxed) / 2 >= self.max
    }

    /// Lowers the limit of one request or reply to the whole budget.
    pub(super) fn cap(&self, bytes: usize) -> usize {
        bytes.min(self.max)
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
            self.budget.used.fetch_add(counted, Ordering::Relaxed);
            self.budget
                .used
                .fetch_sub(std::mem::replace(&mut self.bytes, counted), Ordering::Relaxed);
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
        let budget = Budget::new(memory::REDIS_BUFFERS);
        let (mut small, mut large) = (budget.share(), budget.share());
        small.hold(FREE_BYTES);
        large.hold(FREE_BYTES + budget.max - 1);
        assert!(!budget.is_spent() && !small.is_counted());
        small.hold(FREE_BYTES + 1);
        assert!(budget.is_spent());
        drop(large);
        assert!(!budget.is_spent());
    }
}
