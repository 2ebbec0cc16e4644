//! Applies the allow list of networks, and replaces it.

use std::net::SocketAddr;

use super::Driver;
use crate::transport::allowed::AllowList;
use crate::transport::secure::packet::Dropped;

impl Driver {
    /// Whether the allow list has this address. If not, this counts and reports it.
    pub(super) fn admits_address(&mut self, addr: SocketAddr) -> bool {
        let is_allowed = self.security.streams.allowed.allows(addr);
        if !is_allowed {
            self.on_dropped(Dropped::Network, addr);
        }
        is_allowed
    }

    pub(super) fn allow(&mut self, list: AllowList) {
        self.security.streams.allowed = list;
        self.exchanges.lasting.0.rekey(&self.security.streams);
    }
}
