//! Limits the connections that are served at once. At the limit, a new one replaces one that has not
//! proven that it has a key. It is one of the address with most of them, and silent if possible. So
//! hosts without a key push out their own connections, and not those of members.
//!
//! Only half of the places are for slow connections, so slow peers cannot keep others waiting.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tracing::Instrument;

use crate::transport::source_network;
use crate::transport::stream::{CONNECTIONS_MAX, Progress, SERVE_LIMIT, Unserved};

/// Why a peer was refused, and its address.
pub(super) type Refused = (Unserved, SocketAddr);

pub(super) struct Connections {
    tasks: JoinSet<Option<Refused>>,
    /// In the order of their arrival.
    served: VecDeque<Connection>,
    slow_places: Arc<Semaphore>,
}

impl Default for Connections {
    fn default() -> Connections {
        let slow_places = Arc::new(Semaphore::new(CONNECTIONS_MAX / 2));
        Connections { tasks: JoinSet::new(), served: VecDeque::new(), slow_places }
    }
}

struct Connection {
    from: SocketAddr,
    progress: Arc<Progress>,
    task: AbortHandle,
}

impl Connections {
    /// Removes a connection that has ended.
    pub(super) fn poll_ended(&mut self, cx: &mut Context<'_>) -> Poll<Option<Refused>> {
        let Some(ended) = ready!(self.tasks.poll_join_next_with_id(cx)) else {
            return Poll::Pending;
        };
        let id = match &ended {
            Ok((id, _)) => *id,
            Err(aborted) => aborted.id(),
        };
        self.served.retain(|connection| connection.task.id() != id);
        Poll::Ready(ended.ok().and_then(|(_, refused)| refused))
    }

    /// Whether another connection can be served. Otherwise it waits in the system's backlog.
    pub(super) fn has_capacity(&self) -> bool {
        self.served.len() < CONNECTIONS_MAX || self.served.iter().any(|it| !it.is_trusted())
    }

    /// Returns the peer whose connection this one replaces.
    pub(super) fn add<F: Future<Output = Option<Refused>> + Send + 'static>(
        &mut self,
        from: SocketAddr,
        serve: impl FnOnce(Arc<Progress>) -> F,
    ) -> Option<SocketAddr> {
        let expendable = match self.served.len() >= CONNECTIONS_MAX {
            true => self.eviction_candidate().and_then(|at| self.served.remove(at)),
            false => None,
        };
        let progress = Arc::new(Progress::default());
        let mut serving = Box::pin(serve(progress.clone()));
        let slow_places = Arc::clone(&self.slow_places);
        let limited = async move {
            if let Ok(refused) = timeout(SERVE_LIMIT, &mut serving).await {
                return refused;
            }

            // Earlier ones keep their places, because none would end if they took turns.
            let Ok(_place) = slow_places.try_acquire() else {
                tracing::debug!(%from, "stream closed: too many others are slow");
                return None;
            };
            serving.await
        };
        let task = self.tasks.spawn(limited.in_current_span());
        self.served.push_back(Connection { from, progress, task });
        expendable.map(|connection| {
            connection.task.abort();
            connection.from
        })
    }

    /// The oldest silent connection, or else the oldest without a proof, of the address that has
    /// most of the latter.
    fn eviction_candidate(&self) -> Option<usize> {
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        for connection in self.served.iter().filter(|it| !it.is_trusted()) {
            *counts.entry(connection.network()).or_default() += 1;
        }
        let most = *counts.values().max()?;
        let busiest =
            |it: &Connection| !it.is_trusted() && counts.get(&it.network()) == Some(&most);
        let silent = |it: &Connection| busiest(it) && !it.progress.began.load(Ordering::Relaxed);
        self.served.iter().position(silent).or_else(|| self.served.iter().position(busiest))
    }

    pub(super) async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
    }
}

impl Connection {
    fn is_trusted(&self) -> bool {
        self.progress.trusted.load(Ordering::Relaxed)
    }

    fn network(&self) -> IpAddr {
        source_network(self.from.ip())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_connections_leave_half_of_the_places_to_others() {
        let mut connections = Connections::default();
        for _ in 0..CONNECTIONS_MAX {
            connections.add(SocketAddr::from(([10, 0, 0, 1], 7946)), |progress| {
                progress.trusted.store(true, Ordering::Relaxed);
                std::future::pending()
            });
        }
        assert!(!connections.has_capacity());

        while timeout(2 * SERVE_LIMIT, poll_fn(|cx| connections.poll_ended(cx))).await.is_ok() {}
        assert_eq!(connections.served.len(), CONNECTIONS_MAX / 2);
    }

    #[tokio::test]
    async fn a_busy_address_pushes_out_only_its_own_connections() {
        let mut connections = Connections::default();
        let wait = |_| std::future::pending();
        let [member, busy] = [1, 9].map(|host| SocketAddr::from(([10, 0, 0, host], 7946)));
        connections.add(member, wait);
        for n in 1..3 * CONNECTIONS_MAX {
            let replaced = connections.add(busy, wait);
            assert_eq!(replaced, (n >= CONNECTIONS_MAX).then_some(busy));
        }
        assert_eq!(connections.served.len(), CONNECTIONS_MAX);
        assert_eq!(connections.served[0].from, member);
        let began = connections.served[1].task.id();
        connections.served[1].progress.began.store(true, Ordering::Relaxed);
        for _ in 0..CONNECTIONS_MAX {
            connections.add(busy, wait);
        }
        assert_eq!(connections.served[1].task.id(), began, "silent ones go first");
        for connection in &connections.served {
            connection.progress.trusted.store(true, Ordering::Relaxed);
        }
        assert!(!connections.has_capacity());
    }
}
