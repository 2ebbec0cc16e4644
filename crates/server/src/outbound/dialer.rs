//! Connects to one of the addresses of a name, if a rule allows it.

use std::error::Error;
use std::future::ready;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use std::{fmt, io};

use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::net::TcpStream;
use tower::{ServiceExt, service_fn};

use super::tls::{handshake, verifier};
use super::{Shortage, Stream, Verification};

/// The addresses to which a connection may go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Targets {
    #[default]
    Any,
    /// No loopback, link-local or unspecified address. These mean something else on each host.
    Routable,
}

/// All addresses of a target are outside [`Targets`], so nothing was sent to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// `HOST:PORT`
    target: String,
    ip: IpAddr,
}

/// By default, it connects to any address, and waits for each as long as the system does.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dialer {
    pub(crate) targets: Targets,
    /// The addresses of one family share this time, so a silent one leaves some for the next.
    pub(crate) time: Option<Duration>,
}

impl Dialer {
    /// Connects to `HOST:PORT`. With TLS, it offers these application protocols.
    pub(crate) async fn connect(
        self,
        addr: &str,
        tls: Option<Verification<'_>>,
        protocols: &[&str],
    ) -> io::Result<Box<dyn Stream>> {
        let named = |error: io::Error| match Refused::cause_of(&error) {
            Some(_) => error,
            None => Shortage::reworded(&error, format!("{addr}: {error}")),
        };
        let Some(tls) = tls else { return Ok(Box::new(self.dial(addr).await.map_err(named)?)) };

        // This comes first. Otherwise a checker without root certificates would see a server fail,
        // but never return.
        let verifier = verifier(tls.trust).await.map_err(named)?;
        let stream = self.dial(addr).await.map_err(named)?;
        let stream = handshake(stream, addr, tls.server_name, verifier, None, protocols).await;
        Ok(Box::new(stream.map_err(named)?))
    }

    pub(super) async fn dial(self, addr: &str) -> io::Result<TcpStream> {
        let found = tidings::threads::resolve(addr).await?;
        self.race(self.targets.select(addr, found).map_err(io::Error::other)?).await
    }

    /// Tries IPv4 and IPv6 side by side, and the addresses of each in their order.
    async fn race(self, addrs: Vec<SocketAddr>) -> io::Result<TcpStream> {
        let ipv6 = addrs.iter().filter(|addr| addr.is_ipv6()).count();
        let turns = ipv6.max(addrs.len() - ipv6) as u32;
        let time = self.time.filter(|_| turns > 1).map(|time| time.max(TURN_MIN * turns));

        // The connector gets these addresses for any name. A second lookup could evade the rule.
        let resolver = service_fn(move |_| ready(io::Result::Ok(addrs.clone().into_iter())));
        let mut connector = HttpConnector::new_with_resolver(resolver);
        connector.set_connect_timeout(time);
        match connector.oneshot(Uri::from_static("http://resolved")).await {
            Ok(stream) => Ok(stream.into_inner()),
            Err(error) => Err(match error.source().and_then(|it| it.downcast_ref::<io::Error>()) {
                Some(cause) => Shortage::reworded(cause, cause.to_string()),
                None => io::Error::other(error),
            }),
        }
    }
}

impl Targets {
    fn select(self, target: &str, found: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, Refused> {
        let (allowed, others): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|addr| self.allow(addr.ip()));
        match others.first() {
            Some(addr) if allowed.is_empty() => {
                Err(Refused { target: target.to_owned(), ip: addr.ip() })
            }
            _ => Ok(allowed),
        }
    }

    fn allow(self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        self == Targets::Any || !(is_link_local || ip.is_loopback() || ip.is_unspecified())
    }
}

impl Refused {
    pub(crate) fn cause_of(error: &io::Error) -> Option<&Refused> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let expected = "one that is not loopback, link-local or unspecified";
        write!(f, "{} has the address {}: expected {expected}", self.target, self.ip)
    }
}

impl Error for Refused {}

/// The least time for one address, as in Consul. With less, a distant name that has many addresses
/// would fail at each of them.
const TURN_MIN: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;

    use super::*;

    #[test]
    fn only_routable_addresses_of_a_name_are_selected() {
        let addr = |ip: &str| SocketAddr::new(ip.parse().unwrap(), 80);
        let routable = ["10.0.0.9", "fd00::9", "::ffff:10.0.0.9"].map(addr).to_vec();
        let ipv4 = ["127.0.0.1", "127.9.9.9", "0.0.0.0", "169.254.0.9"];
        let ipv6 = ["::1", "::", "fe80::9", "::ffff:127.0.0.1", "::ffff:169.254.0.9"];
        for local in ipv4.into_iter().chain(ipv6).map(addr) {
            let refused = Refused { target: "db:80".to_owned(), ip: local.ip() };
            assert_eq!(Targets::Routable.select("db:80", vec![local]), Err(refused));
            assert_eq!(Targets::Any.select("db:80", vec![local]), Ok(vec![local]));
            let mixed = [&[local], &routable[..]].concat();
            assert_eq!(Targets::Routable.select("db:80", mixed), Ok(routable.clone()));
        }
    }

    /// Linux drops connections to a listener whose queue is full.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_silent_address_leaves_time_for_the_next() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let full = socket.listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = Dialer::default().race(vec![silent]).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();
        let as_ipv6 = format!("[::ffff:127.0.0.1]:{}", silent.port()).parse().unwrap();

        for (first, time) in [(as_ipv6, None), (silent, Some(Duration::from_secs(1)))] {
            let dialer = Dialer { time, ..Dialer::default() };
            let stream = timeout(Duration::from_secs(30), dialer.race(vec![first, open])).await;
            assert_eq!(stream.unwrap().unwrap().peer_addr().unwrap(), open);
        }
    }
}
