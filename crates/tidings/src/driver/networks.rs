//! Applies the allow list of networks, and replaces it.

use std::net::SocketAddr;

use tokio::sync::oneshot;

use super::{Driver, DriverRequest};
use crate::errors::{AllowListError, Stopped};
use crate::node::Node;
use crate::transport::allowed::AllowList;
use crate::transport::secure::packet::Dropped;

impl Node {
    /// Replaces the list of [`Builder::allow_networks`](crate::Builder::allow_networks), and closes
    /// the streams that the new one forbids. After an error nothing has changed.
    pub async fn set_allowed_networks(
        &self,
        networks: impl IntoIterator<Item = impl ToString>,
    ) -> Result<(), AllowListError> {
        let entries: Vec<String> = networks.into_iter().map(|it| it.to_string()).collect();
        let (list, (reply, replied)) = (AllowList::parse(&entries)?, oneshot::channel());
        list.check_own(self.addr())?;
        self.send_request(DriverRequest::Allow { list, reply }).await?;
        Ok(replied.await.map_err(|_| Stopped)?)
    }
}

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
        self.lasting.0.rekey(&self.security.streams);
    }
}
