//! The tasks of one node, which end and pause together and draw seeded random numbers.

mod adapter;
mod channels;
mod watch;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::{AbortHandle, JoinHandle};
use tracing::Span;

use crate::machine::locked;
pub(crate) use adapter::Runtime;

/// Pending while a test has paused or crashed the machine. It must wake the task when that ends.
pub type Gate = Arc<dyn Fn(&mut Context<'_>) -> Poll<()> + Send + Sync>;

#[derive(Clone)]
pub struct Tasks(Arc<Shared>);

struct Shared {
    runtime: Handle,
    /// It names the node in the log.
    span: Span,
    gate: Option<Gate>,
    random: Mutex<ChaCha8Rng>,
    ended: AtomicBool,
    ending: Notify,
    running: Mutex<Running>,
    file_users: tokio::sync::watch::Sender<()>,
    /// The thread of [`Tasks::compute`] holds it.
    computing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct Running {
    spawned: u64,
    /// A task has no handle while it is being spawned.
    handles: BTreeMap<u64, Option<AbortHandle>>,
}

/// The place of a task in [`Running`], which it gives up however it ends.
struct Place {
    tasks: Tasks,
    number: u64,
}

tokio::task_local! {
    /// Openraft spawns through functions without arguments, so they find their node here.
    static CURRENT: Tasks;
}

impl Tasks {
    /// Starts nothing. A real machine has no gate. Call it on the runtime that shall run the tasks.
    pub fn new(seed: [u8; 32], gate: Option<Gate>) -> Tasks {
        Tasks(Arc::new(Shared {
            runtime: Handle::current(),
            span: Span::current(),
            gate,
            random: Mutex::new(ChaCha8Rng::from_seed(seed)),
            ended: AtomicBool::new(false),
            ending: Notify::new(),
            running: Mutex::default(),
            file_users: Default::default(),
            computing: Arc::default(),
        }))
    }

    /// Whatever the future spawns through openraft belongs to these tasks too.
    pub(crate) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.spawn_joinable(future).abort_handle()
    }

    /// Runs a future in the caller's task as if it were one of these. `None`: they have ended. It
    /// works on any thread, also outside the runtime on which `new` was called.
    pub(crate) async fn run<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(CURRENT.scope(self.clone(), future));
        let mut ending = pin!(self.0.ending.notified());
        poll_fn(|context| {
            if self.has_ended() {
                return Poll::Ready(None);
            }
            if self.poll_gate(context).is_ready() {
                let _timers = self.0.runtime.enter();
                if let Poll::Ready(output) = future.as_mut().poll(context) {
                    return Poll::Ready(Some(output));
                }
            }
            ending.as_mut().poll(context).map(|()| None)
        })
        .await
    }

    /// Runs long work on another thread, so that it delays no probe. The test network has none.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, crate::Error> {
        if self.0.gate.is_some() {
            return Ok(work());
        }

        // Work goes on if its caller gives up. A repeated backup would copy the state beside it.
        let turn = self.0.computing.clone().lock_owned().await;
        let (done, result) = oneshot::channel();
        let job = move || {
            drop(done.send(work()));
            drop(turn);
        };

        // The pool of tokio would panic if the system refused a thread.
        let thread = std::thread::Builder::new().name("tidings-backup".to_owned());
        thread.spawn(job).map_err(|error| crate::Error::Blocked {
            reason: format!("cannot start a thread, so raise the limit of processes: {error}"),
        })?;
        result.await.map_err(|_| crate::Error::Stopped)
    }

    /// Each thread that has the voter's files holds a receiver of this, also after the tasks' end.
    pub fn file_users(&self) -> &tokio::sync::watch::Sender<()> {
        &self.0.file_users
    }

    /// Ends all tasks at once; none of them is polled again.
    pub fn end(&self) {
        self.0.ended.store(true, Ordering::SeqCst);
        let handles = std::mem::take(&mut locked(&self.0.running).handles);
        handles.values().flatten().for_each(AbortHandle::abort);
        self.0.ending.notify_waiters();
    }

    /// The tasks to which the caller belongs. Openraft's own test suites belong to none.
    fn current() -> Tasks {
        CURRENT.try_with(Tasks::clone).unwrap_or_else(|_| Tasks::new([0; 32], None))
    }

    fn spawn_joinable<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let place = Place::take(self);
        let number = place.number;
        let mut future = Box::pin(CURRENT.scope(self.clone(), future));
        // No lock is held here, because a runtime that shuts down drops the task at once.
        let task = self.0.runtime.spawn(poll_fn(move |context| {
            let Place { tasks, .. } = &place;
            if tasks.has_ended() {
                return Poll::Pending; // until it is aborted
            }
            ready!(tasks.poll_gate(context));
            tasks.0.span.in_scope(|| future.as_mut().poll(context))
        }));
        if let Some(handle) = locked(&self.0.running).handles.get_mut(&number) {
            *handle = Some(task.abort_handle());
        }
        if self.has_ended() {
            task.abort();
        }
        task
    }

    /// A generator of its own for the caller, drawn from the seed.
    fn random(&self) -> ChaCha8Rng {
        ChaCha8Rng::from_rng(&mut *locked(&self.0.random))
    }

    fn has_ended(&self) -> bool {
        self.0.ended.load(Ordering::SeqCst)
    }

    fn poll_gate(&self, context: &mut Context<'_>) -> Poll<()> {
        self.0.gate.as_ref().map_or(Poll::Ready(()), |gate| gate(context))
    }
}

impl Place {
    fn take(tasks: &Tasks) -> Place {
        let mut running = locked(&tasks.0.running);
        running.spawned += 1;
        let number = running.spawned;
        running.handles.insert(number, None);
        Place { tasks: tasks.clone(), number }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let _handle = locked(&self.tasks.0.running).handles.remove(&self.number);
    }
}

#[cfg(test)]
mod tests;
