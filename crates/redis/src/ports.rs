//! The Redis ports of the other live agents, as they announce them by gossip.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidings::Node;
use tidings::members::Status;
use tokio::sync::Mutex;

use super::errors::{Code, Outcome};

/// The tags in which an agent announces the addresses of its Redis ports.
pub(super) const TAG: &str = ".redis";
pub(super) const TLS_TAG: &str = ".redis_tls";

pub(super) type Ports = BTreeMap<String, SocketAddr>;

/// The last lookups for clients on loopback or not, with TLS or not. A lookup takes a turn of the
/// gossip loop, which is too much for each redirection.
#[derive(Default)]
pub(super) struct KnownPorts([[Mutex<Option<Lookup>>; 2]; 2]);

struct Lookup {
    at: Instant,
    ports: Arc<Ports>,
}

impl KnownPorts {
    /// The ports that a client can reach if it has reached this agent at `local`.
    pub(super) async fn get(
        &self,
        node: &Node,
        local: SocketAddr,
        has_tls: bool,
        age_max: Duration,
    ) -> Outcome<Arc<Ports>> {
        let is_on_loopback = local.ip().is_loopback();
        let mut last = self.0[usize::from(is_on_loopback)][usize::from(has_tls)].lock().await;
        if let Some(last) = last.as_ref().filter(|last| last.at.elapsed() < age_max) {
            return Ok(Arc::clone(&last.ports));
        }
        let tag = if has_tls { TLS_TAG } else { TAG };
        let ports = Arc::new(look_up(node, tag, is_on_loopback).await?);
        *last = Some(Lookup { at: Instant::now(), ports: Arc::clone(&ports) });
        Ok(ports)
    }
}

async fn look_up(node: &Node, tag: &'static str, is_on_loopback: bool) -> Outcome<Ports> {
    let announced = node.query(move |view, _| {
        let alive = view.tag(tag).filter(|(_, status, _)| *status == Status::Alive);
        let ports =
            alive.filter_map(|(name, _, addr)| Some((name.to_owned(), addr?.parse().ok()?)));
        ports.collect::<Vec<(String, SocketAddr)>>()
    });
    let announced = announced.await.map_err(|error| Code::Err.because(error))?;
    let members = node.members();
    let others = announced.into_iter().filter(|(name, _)| name != node.name());
    let reachable = others.filter_map(|(name, mut addr)| {
        let host = members.get(&name)?.addr.ip();
        if addr.ip().is_unspecified() {
            addr.set_ip(host);
        }
        let is_beside_client = is_on_loopback && (host.is_loopback() || host == node.addr().ip());
        (is_beside_client || !addr.ip().to_canonical().is_loopback()).then_some((name, addr))
    });
    Ok(reachable.collect())
}
