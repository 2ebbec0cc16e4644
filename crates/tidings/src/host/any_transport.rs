//! Holds a transport of any type, so that no type of the library needs a parameter for it.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::runtime;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::network::{Listening, Transport};
use super::rate_limited::RateLimitedLog;
use super::stream::Stream;

#[derive(Clone)]
pub(crate) struct AnyTransport {
    transport: Arc<dyn BoxedTransport>,
    /// Where it connects; `None` for the task of the caller.
    runtime: Option<runtime::Handle>,
    log: Arc<RateLimitedLog>,
}

impl AnyTransport {
    pub(crate) fn new(transport: impl Transport) -> AnyTransport {
        AnyTransport { transport: Arc::new(transport), runtime: None, log: Arc::default() }
    }

    /// The store connects from a thread of its own. The tasks that a program's transport spawns
    /// must not land there, where they would wait for the disk and end with the store.
    pub(crate) fn on_current_runtime(self) -> AnyTransport {
        AnyTransport { runtime: Some(runtime::Handle::current()), ..self }
    }

    pub(crate) async fn listen(&self) -> io::Result<Listening> {
        self.transport.listen_boxed().await
    }

    pub(crate) async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let Some(runtime) = &self.runtime else { return self.transport.connect_boxed(to).await };

        // The set ends the task if the caller gives up.
        let mut task = JoinSet::new();
        let transport = self.transport.clone();
        let connecting = async move { transport.connect_boxed(to).await };
        task.spawn_on(connecting.in_current_span(), runtime);
        let connected = task.join_next().await.expect("one task was spawned")?;

        // The protocol learns only that the stream has failed, so a cause such as an expired
        // certificate would show nowhere else.
        if let Err(error) = &connected
            && !matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::TimedOut)
        {
            self.log.warn(format_args!("the transport cannot connect to {to}: {error}"));
        }
        connected
    }
}

type Boxed<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

trait BoxedTransport: Send + Sync {
    fn listen_boxed(&self) -> Boxed<'_, Listening>;
    fn connect_boxed(&self, to: SocketAddr) -> Boxed<'_, Stream>;
}

impl<T: Transport> BoxedTransport for T {
    fn listen_boxed(&self) -> Boxed<'_, Listening> {
        Box::pin(self.listen())
    }

    fn connect_boxed(&self, to: SocketAddr) -> Boxed<'_, Stream> {
        Box::pin(self.connect(to))
    }
}
