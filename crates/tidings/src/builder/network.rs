//! Chooses the transport of a node, and lets it listen.

use std::io;
use std::net::SocketAddr;

use super::Builder;
use crate::errors::StartError;
use crate::host::any_transport::AnyTransport;
use crate::host::{Bound, Host};
use crate::transport::{Listening, Sockets, Transport};

impl Builder {
    /// Reaches the other nodes through [your own transport](crate::transport), instead of UDP and
    /// TCP. The transport chooses the address, so [`Builder::bind`] has no effect.
    ///
    /// The node cannot know who reaches it that way. So it also needs [`Builder::keys`] or
    /// [`Builder::keyring`], or [`Builder::plaintext`] if the transport admits only members.
    pub fn transport(mut self, transport: impl Transport) -> Builder {
        self.transport = Some(AnyTransport::new(transport));
        self
    }

    pub(super) async fn listen(&self, host: &Host, bind: SocketAddr) -> Result<Bound, StartError> {
        let transport = match (&self.transport, host) {
            (Some(own), _) => own.clone().on_current_runtime(),
            (None, Host::Real { .. }) => AnyTransport::new(Sockets::new(bind)),
            #[cfg(feature = "testing")]
            (None, Host::Virtual(machine)) => AnyTransport::new(machine.port(bind.port())),
        };

        let listening = transport.listen().await.and_then(check_port);
        let listening = listening.map_err(|source| match self.transport {
            Some(_) => StartError::Transport { source },
            None => StartError::Bind { addr: bind, source },
        })?;
        let timer =
            host.timer().map_err(|source| StartError::System { what: "a timer", source })?;
        Ok(Bound { transport, listening, timer })
    }
}

fn check_port(listening: Listening) -> io::Result<Listening> {
    match listening.addr.port() {
        0 => Err(io::Error::other(format!("address {}: expected a port above 0", listening.addr))),
        _ => Ok(listening),
    }
}
