//! Keeps costly work from the thread of the port, which has to answer renewals and probes at once.
//!
//! Work leaves its thread only within [`Workers::serve`]. Routes that are asked without a socket
//! run in place, and so follow virtual time. A thread starts with its first job, and ends when idle.

mod lane;
mod meter;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tidings::threads::IfRefused;
use tidings_server::config::tokens::Token;
use tidings_server::memory;
use tokio::sync::Notify;

pub(crate) use self::lane::ClientId;
use self::lane::Lane;
pub(crate) use self::meter::Meter;
use super::ApiError;

/// With two lanes, a job of milliseconds never waits for one of seconds.
pub(crate) struct Workers {
    short: Lane,
    long: Lane,
}

#[derive(Clone)]
struct Client {
    workers: Arc<Workers>,
    id: Cell<ClientId>,
}

tokio::task_local! {
    static CLIENT: Client;
}

/// Stops a job when nobody waits for it any more.
#[derive(Default)]
struct Abandonment(Arc<AtomicBool>);

#[derive(Default)]
struct Woken(Notify);

/// The address of the client for work that has no socket of its own.
pub(crate) const NO_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

const STEPS_IN_PLACE: u64 = 60_000;
const SHORT_STEPS: u64 = 4_000_000;
/// Each thread of a lane can hold a long answer, so a small agent has fewer than cores.
const MEMORY_PER_THREAD: usize = 128 << 20;

impl Workers {
    pub(crate) fn for_all_cores() -> Arc<Workers> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Workers::new((memory::limit() / MEMORY_PER_THREAD).clamp(1, cores))
    }

    fn new(cores: usize) -> Arc<Workers> {
        // Most reads take the short lane, and so does the status that reports a lack of threads.
        let short = Lane::new(cores, IfRefused::RunInPlace);
        Arc::new(Workers { short, long: Lane::new(cores, IfRefused::Wait) })
    }

    /// The costly work of this task counts as that of a client.
    pub(crate) fn serve<F: Future>(
        self: &Arc<Workers>,
        address: IpAddr,
        task: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let id = Cell::new(ClientId { address, token: None });
        CLIENT.scope(Client { workers: Arc::clone(self), id }, task)
    }
}

/// Programs on one host are different clients if they have different tokens.
pub(super) fn note_token(token: Option<Token>) {
    let note = |client: &Client| client.id.set(ClientId { token, ..client.id.get() });
    let _ = CLIENT.try_with(note); // without a socket, nobody takes turns
}

/// The address of the present client, if it has a socket at this agent.
pub(super) fn client_address() -> Option<IpAddr> {
    CLIENT.try_with(|client| client.id.get().address).ok().filter(|address| *address != NO_ADDRESS)
}

/// The present client, if its next job may have to wait for its earlier ones.
pub(crate) fn backlogged_client() -> Option<ClientId> {
    let Client { workers, id } = CLIENT.try_with(Client::clone).ok()?;
    let has_places = workers.short.has_place_for(id.get()) && workers.long.has_place_for(id.get());
    (!has_places).then(|| id.get())
}

/// Spawns a task whose work counts as that of the present client.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    match CLIENT.try_with(Client::clone) {
        Ok(client) => detach(CLIENT.scope(client, task)),
        Err(_) => detach(task),
    }
}

/// Spawns a task of no client. Without the box, tokio would compile its machinery again for each.
pub(crate) fn detach<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) {
    let task: std::pin::Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task);
}

/// Runs a job that has no effects. It begins in place, and begins again in a lane if it is costly.
pub(crate) async fn compute<T: Send + 'static>(
    job: impl Fn(&Meter) -> Result<T, ApiError> + Send + Sync + 'static,
) -> Result<T, ApiError> {
    let abandonment = Abandonment::default();
    let job = Arc::new(job);
    let attempt = |allowance| {
        let job = Arc::clone(&job);
        let meter = Meter::new(allowance, Arc::clone(&abandonment.0));
        move || meter.attempt(&*job)
    };

    let needed = match attempt(STEPS_IN_PLACE)() {
        Ok(result) => return result,
        Err(needed) => needed,
    };

    // A job needs several times what it knows of at its start.
    if needed <= SHORT_STEPS / 4
        && let Ok(result) = run_in(|workers| &workers.short, attempt(SHORT_STEPS)).await
    {
        return result;
    }
    run_in(|workers| &workers.long, attempt(u64::MAX)).await.expect("the allowance has no end")
}

/// Runs `task` in the short lane. It takes no thread while it waits for something.
pub(crate) async fn beside<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> T {
    let Ok(client) = CLIENT.try_with(Client::clone) else { return task.await };
    let task = tidings_consensus::access::for_client(tidings_consensus::access::client(), task);

    let mut task = Box::pin(CLIENT.scope(client, task));
    let woken = Arc::new(Woken::default());
    loop {
        let waker = Waker::from(Arc::clone(&woken));
        let step = move || (task.as_mut().poll(&mut Context::from_waker(&waker)), task);
        match run_in(|workers| &workers.short, step).await {
            (Poll::Ready(output), _) => return output,
            (Poll::Pending, unfinished) => task = unfinished,
        }
        woken.0.notified().await;
    }
}

async fn run_in<T: Send + 'static>(
    lane: fn(&Workers) -> &Lane,
    job: impl FnOnce() -> T + Send + 'static,
) -> T {
    match CLIENT.try_with(|client| (Arc::clone(&client.workers), client.id.get())) {
        Ok((workers, id)) => lane(&workers).run(id, job).await,
        Err(_) => job(),
    }
}

impl Drop for Abandonment {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.0.notify_one();
    }
}
