//! Carries messages between nodes, and drops those of strangers before the core sees them.
//!
//! | module | contains |
//! |---|---|
//! | `allowed` | the allow list of networks |
//! | `secure` | keys, encryption, and the proof of a sender |
//! | `certified` | the exchange of certificates on a connection |
//! | `stream` | a connection with one request and its response |
//! | `lasting` | connections that stay open, for the protocols of subsystems |

pub(crate) mod allowed;
pub(crate) mod certified;
pub(crate) mod lasting;
pub(crate) mod secure;
pub(crate) mod stream;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use tidings_proto::io::Stats;

use crate::transport::secure::packet::Dropped;

/// Counters of packets that the sockets lost.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) sends_full: AtomicU64,
    pub(crate) sends_failed: AtomicU64,
    pub(crate) streams_oversized: AtomicU64,
    /// Packets and requests that were dropped before the core.
    pub(crate) plain: AtomicU64,
    pub(crate) unknown_key: AtomicU64,
    pub(crate) broken: AtomicU64,
    pub(crate) replayed: AtomicU64,
    pub(crate) unproven: AtomicU64,
    pub(crate) unsigned: AtomicU64,
    pub(crate) network: AtomicU64,
    /// Messages on lasting streams whose senders lack a role.
    pub(crate) rejected: AtomicU64,
}

impl Losses {
    pub(crate) fn count(&self, why: Dropped) {
        let counter = match why {
            Dropped::Plain => &self.plain,
            Dropped::UnknownKey(_) => &self.unknown_key,
            Dropped::Broken => &self.broken,
            Dropped::Replayed => &self.replayed,
            Dropped::Unproven => &self.unproven,
            Dropped::Unsigned => &self.unsigned,
            Dropped::Network => &self.network,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add_to(&self, stats: &mut Stats) {
        for (stat, counter) in [
            (&mut stats.drop_oversized, &self.streams_oversized),
            (&mut stats.drop_plain, &self.plain),
            (&mut stats.drop_unknown_key, &self.unknown_key),
            (&mut stats.drop_broken, &self.broken),
            (&mut stats.drop_replayed, &self.replayed),
            (&mut stats.connections_unproven, &self.unproven),
            (&mut stats.drop_unsigned, &self.unsigned),
            (&mut stats.drop_network, &self.network),
            (&mut stats.signatures_rejected, &self.rejected),
        ] {
            *stat += counter.load(Ordering::Relaxed);
        }
    }
}

/// What limits for each source count under. A host with IPv6 usually has a whole /64 of addresses.
pub(crate) fn source_network(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => IpAddr::from((ip.to_bits() >> 64 << 64).to_be_bytes()),
        ip => ip,
    }
}
