//! The tokio runtime of a node, which is the program's or has a thread of its own.
//!
//! A caller may be on any executor. Channels work there, but timers, sockets and tasks do not. So a
//! public method reaches those only inside [`Runtime::hosted`] or [`Runtime::spawn`], which
//! `crates/tidy/tests/hosting.rs` checks.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak, mpsc};
use std::task::{Context, Poll};
use std::thread::{self, ThreadId};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::{Instrument, Span, dispatcher};

/// It is cheap to clone, and keeps neither the node nor its thread running.
#[derive(Clone)]
pub(crate) struct Runtime {
    handle: Handle,
    /// `None` if the runtime is the program's.
    thread: Option<ThreadId>,
    hold: Weak<Hold>,
    span: Span,
}

/// Keeps a node's own thread running. The start, the loop and each call under way share it, because
/// a timer panics if its runtime shuts down.
pub(crate) struct Hold {
    handle: Handle,
    /// The thread ends when the sender is dropped. `None` if the runtime is the program's.
    thread: Option<(ThreadId, oneshot::Sender<()>)>,
}

/// The future of [`Runtime::hosted`].
#[must_use]
pub(crate) struct Hosted<F> {
    work: Pin<Box<F>>,
    /// `None` if the caller's runtime serves.
    hold: Option<Arc<Hold>>,
    span: Span,
}

impl Runtime {
    /// The caller's task polls `work`, and the node's runtime serves its timers, sockets and tasks.
    /// Pass an async block or function, because `sleep` and `timeout` choose a runtime at once.
    pub(crate) fn hosted<F: Future>(&self, work: F) -> Hosted<F> {
        Hosted { work: Box::pin(work), hold: self.hold_for_caller(), span: self.span.clone() }
    }

    /// The task is cancelled when the node's own thread ends.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        // Tokio compiles its machinery again for each type of task.
        let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
        self.handle.spawn(task.instrument(self.span.clone()))
    }

    /// `None` once the node and all calls to it have ended.
    pub(crate) fn hold(&self) -> Option<Arc<Hold>> {
        self.hold.upgrade()
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// It names the node in the log.
    pub(crate) fn span(&self) -> &Span {
        &self.span
    }

    /// The same runtime, for the second node of a gateway.
    #[cfg(feature = "sites")]
    pub(crate) fn for_node(&self, name: &str) -> Runtime {
        Runtime { span: node_span(name), ..self.clone() }
    }

    fn hold_for_caller(&self) -> Option<Arc<Hold>> {
        let has_runtime = match self.thread {
            // A task of the node that held its own thread could keep it from ending.
            Some(own) => thread::current().id() == own,
            // The program may shut the node's runtime down during a call from another one.
            None => Handle::try_current().is_ok(),
        };
        if has_runtime {
            return None;
        }

        // A method may set a timer before it finds that the node has ended. A thread for the time of
        // that call lets it give the same answer as on the program's runtime.
        self.hold().or_else(|| {
            let refused = |error: &_| tracing::error!("a stopped node gets no thread: {error}");
            Hold::own_thread(&self.span).inspect_err(refused).ok()
        })
    }
}

impl Hold {
    pub(crate) fn program(handle: Handle) -> Arc<Hold> {
        Arc::new(Hold { handle, thread: None })
    }

    pub(crate) fn own_thread(span: &Span) -> io::Result<Arc<Hold>> {
        let (held, released) = oneshot::channel();
        let (handle, thread) = run_on_thread("tidings-node", span, released, ())?;
        Ok(Arc::new(Hold { handle, thread: Some((thread, held)) }))
    }

    pub(crate) fn runtime(self: &Arc<Hold>, span: Span) -> Runtime {
        let thread = self.thread.as_ref().map(|(id, _)| *id);
        Runtime { handle: self.handle.clone(), thread, hold: Arc::downgrade(self), span }
    }
}

impl<F: Future> Future for Hosted<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Hosted { work, hold, span } = self.get_mut();
        let _runtime = hold.as_ref().map(|hold| hold.handle.enter());
        span.in_scope(|| work.as_mut().poll(cx))
    }
}

/// At a lower level, a log of only warnings would lack the name. A parent would stay open for the
/// whole life of the node.
pub(crate) fn node_span(name: &str) -> Span {
    tracing::error_span!(target: "tidings", parent: None, "node", name)
}

/// Starts a runtime that runs until the sender of `released` is dropped. The thread then drops all
/// tasks, and `last` after them.
pub(crate) fn run_on_thread(
    name: &str,
    span: &Span,
    released: oneshot::Receiver<()>,
    last: impl Send + 'static,
) -> io::Result<(Handle, ThreadId)> {
    let (give, given) = mpsc::channel();
    // A test may have set its subscriber only for its own thread.
    let subscriber = span.with_subscriber(|(_, subscriber)| subscriber.clone());
    let subscriber = subscriber.filter(|found| !found.is::<tracing::subscriber::NoSubscriber>());

    let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
        let _logging = subscriber.as_ref().map(dispatcher::set_default);
        match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = give.send(Ok(runtime.handle().clone())); // the caller waits for it
                let _ = runtime.block_on(released); // nothing is ever sent
                runtime.shutdown_background();
            }
            Err(error) => drop(give.send(Err(error))),
        }
        drop(last);
    })?;

    let handle = given.recv().map_err(io::Error::other)??;
    Ok((handle, thread.thread().id()))
}
