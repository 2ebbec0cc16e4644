//! Divides the memory limit of an agent among its buffers and caches.
//!
//! Entries get half of the limit (`state/memory.rs`). The other half holds all that one kind
//! of load can fill. A simulation and a library have no limit, so each share has its largest size.

use std::sync::atomic::{AtomicUsize, Ordering};

/// One of so many `parts` of the limit, but at most `max` bytes.
#[derive(Clone, Copy, Debug)]
pub struct MemoryShare {
    parts: usize,
    max: usize,
}

/// The agent calls this once, before it starts its node.
pub fn set_limit(bytes: usize) {
    LIMIT.store(bytes, Ordering::Relaxed);
}

impl MemoryShare {
    pub fn bytes(self) -> usize {
        self.of(LIMIT.load(Ordering::Relaxed))
    }

    fn of(self, limit: usize) -> usize {
        self.max.min(limit / self.parts)
    }
}

const fn share(parts: usize, max_mib: usize) -> MemoryShare {
    MemoryShare { parts, max: max_mib.saturating_mul(1 << 20) }
}

static LIMIT: AtomicUsize = AtomicUsize::new(usize::MAX);
const ANY: usize = usize::MAX;

// Gossip.
/// The events that a node keeps. Beyond this, the oldest go.
pub const EVENTS: MemoryShare = share(64, 128);
/// A reader with more unread changes loses later ones, however few they are.
pub const UNREAD_CHANGES: MemoryShare = share(64, 64);

// The HTTP port.
pub const HTTP_CONNECTIONS: MemoryShare = share(5, ANY);
/// Those of connections that have sent a large request, and stay open.
pub const LONG_BUFFERS: MemoryShare = share(32, ANY);
pub const REQUESTS: MemoryShare = share(16, 1024);
/// Those that change services and checks.
pub const HEALTH_REQUESTS: MemoryShare = share(64, 64);
pub const ANSWERS: MemoryShare = share(16, 32);
pub const CACHED_LARGE_ANSWERS: MemoryShare = share(64, 32);
/// The cache of small answers has two of these.
pub const CACHED_GENERATION: MemoryShare = share(128, 4);
/// The bodies of lists from the Raft log.
pub const RENDERINGS: MemoryShare = share(64, 32);
/// The lists themselves.
pub const STRONG_LISTS: MemoryShare = share(64, 32);
/// A watcher that falls further behind gets a new snapshot.
pub const WATCH_FEED: MemoryShare = share(64, 16);

// Checks.
pub const CHECK_OUTPUTS: MemoryShare = share(16, ANY);
pub const EXTERNAL_PROBES: MemoryShare = share(16, 1024);

// The Redis port.
pub const REDIS_CONNECTIONS: MemoryShare = share(16, ANY);
/// Large requests and unread replies. Replies may overdraw it once more.
pub const REDIS_BUFFERS: MemoryShare = share(16, 256);
/// Pipelined reads, each of which may bring a value of the largest size.
pub const READS_AHEAD: MemoryShare = share(8, 384);
/// The messages that wait for subscribers.
pub const INBOXES: MemoryShare = share(64, 256);
/// Those that wait for one other agent. Beyond this, the oldest are lost.
pub const RELAYED_MESSAGES: MemoryShare = share(64, 32);
/// For each of the four scripts that run at once.
pub const SCRIPT: MemoryShare = share(96, 32);
pub const SCRIPT_TEXTS: MemoryShare = share(128, 16);

// The store.
/// At its largest, it holds about 400,000 records with values of 100 bytes.
pub const RECENT_RECORDS: MemoryShare = share(32, 64);
/// At its largest, it holds the filters and indexes of about seven million small records.
pub const BLOCKS: MemoryShare = share(128, 16);
/// Writes that wait for the disk. An owner refuses further ones until they are done.
pub const UNWRITTEN: MemoryShare = share(64, 64);
/// Requests that wait for a read of the disk. An owner refuses further ones.
pub const PARKED: MemoryShare = share(64, 64);
/// The reads and large writes that this node coordinates. Its pipelined reads are among them.
pub const RUNNING_REQUESTS: MemoryShare = share(8, ANY);
/// The large sets and hashes that are being read whole. A larger one is refused.
pub const LARGE_READS: MemoryShare = share(3, ANY);

/// The stored size of all ACL records. Their decoded form takes the rest of the entries' half.
pub const ACL_RECORDS: MemoryShare = share(20, 256);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_each_kind_of_load_can_fill_fits_beside_the_entries() {
        let http = [
            &[HTTP_CONNECTIONS, LONG_BUFFERS, REQUESTS, HEALTH_REQUESTS, ANSWERS][..],
            &[CACHED_LARGE_ANSWERS, CACHED_GENERATION, CACHED_GENERATION],
            &[RENDERINGS, STRONG_LISTS, WATCH_FEED],
        ];
        let store = &[RECENT_RECORDS, BLOCKS, UNWRITTEN, PARKED][..];
        let redis = [
            &[REDIS_CONNECTIONS, REDIS_BUFFERS, REDIS_BUFFERS, READS_AHEAD][..],
            &[INBOXES, RELAYED_MESSAGES, SCRIPT_TEXTS],
            &[SCRIPT; 4],
            store,
        ];
        let checks = vec![CHECK_OUTPUTS, EXTERNAL_PROBES];

        for load in [http.concat(), redis.concat(), [store, &[LARGE_READS]].concat(), checks] {
            for limit in [96 << 20, 256 << 20, 1 << 30] {
                let shares = load.iter().chain(&[EVENTS, UNREAD_CHANGES]);
                let sum: usize = shares.map(|share| share.of(limit)).sum();
                assert!(sum <= limit / 2, "{sum} of {limit}: {load:?}");
            }
        }
    }
}
