//! Runs as many jobs at once as there are cores. Clients take turns, however many jobs each has.

use std::net::IpAddr;
use std::sync::Arc;

use tidings::threads::{self, IfRefused};
use tidings_server::config::tokens::Token;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::server::caches::in_use::InUse;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ClientId {
    pub(super) address: IpAddr,
    pub(super) token: Option<Token>,
}

pub(super) struct Lane {
    width: usize,
    if_refused: IfRefused,
    threads: Arc<Semaphore>,
    /// A client has only so many jobs running or in the queue for threads. Its others wait here.
    places: InUse<ClientId, Semaphore>,
}

impl Lane {
    pub(super) fn new(width: usize, if_refused: IfRefused) -> Lane {
        Lane {
            width,
            if_refused,
            threads: Arc::new(Semaphore::new(width)),
            places: InUse::default(),
        }
    }

    pub(super) fn has_place_for(&self, client: ClientId) -> bool {
        self.places_of(client).available_permits() > 0
    }

    fn places_of(&self, client: ClientId) -> Arc<Semaphore> {
        self.places.get_or(client, || Semaphore::new(self.width))
    }

    /// A job that is dropped while it waits never runs.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        client: ClientId,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let places = self.places_of(client);
        let threads = Arc::clone(&self.threads);
        let if_refused = self.if_refused;

        // The caller may itself need a thread to go on. If it held the permits, all could be stuck.
        let mut queued = JoinSet::new();
        queued.spawn(async move {
            let permits = (places.acquire_owned().await, threads.acquire_owned().await);
            let running = threads::run_or(if_refused, move || {
                let _held = permits;
                job()
            });
            running.await
        });

        let ended = queued.join_next().await.expect("one task was spawned");
        ended.expect("a job does not panic")
    }
}
