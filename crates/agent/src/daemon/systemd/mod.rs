//! Reports to systemd that the agent is ready, alive or stopping. Without systemd this does nothing.

pub(crate) mod reload;

use std::io;
use std::time::Duration;

use sd_notify::NotifyState;
use tidings::Node;
use tidings_server::health::readiness::ready;
use tokio::time::{Instant, sleep, sleep_until};

/// A node whose seeds do not answer retries forever. Other units do not wait longer than this.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Reports the progress of one start.
pub(crate) struct Supervisor {
    ready_by: Instant,
}

impl Supervisor {
    pub(crate) fn new() -> Supervisor {
        Supervisor { ready_by: Instant::now() + READY_WITHIN }
    }

    /// Keeps systemd from ending an agent that waits for its certificate.
    pub(crate) async fn report_enrolling(&self) -> ! {
        notify(&[NotifyState::Status("waiting for a voter to enrol this host")]);
        sleep_until(self.ready_by).await;
        notify(&[NotifyState::Ready]);

        report_alive(|| async { true }).await;
        std::future::pending().await
    }

    /// Reports that the agent is ready, and that it is alive for as long as its node answers.
    pub(crate) async fn supervise(self, node: Node) {
        // After a long enrolment, the watchdog runs before the node has joined.
        let alive = report_alive(|| async { node.query(|_, _| ()).await.is_ok() });
        tokio::join!(biased; self.report_ready(&node), alive);
    }

    async fn report_ready(&self, node: &Node) {
        let patience = self.ready_by.saturating_duration_since(Instant::now());
        if let Err(reason) = ready(node, patience).await {
            notify(&[NotifyState::Status(&reason), NotifyState::Ready]);
            if node.joined().await.is_err() {
                return;
            }
        }
        notify(&[NotifyState::Status(""), NotifyState::Ready]);
    }
}

pub(crate) fn stopping() {
    notify(&[NotifyState::Stopping]);
}

async fn report_alive<F: Future<Output = bool>>(is_alive: impl Fn() -> F) {
    let Some(limit) = sd_notify::watchdog_enabled() else { return };
    while is_alive().await {
        notify(&[NotifyState::Watchdog]);
        sleep(limit / 3).await;
    }
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = send(states) {
        tracing::warn!("systemd cannot be notified: {error}");
    }
}

fn send(states: &[NotifyState<'_>]) -> io::Result<()> {
    // The library takes the name of an abstract socket for a path.
    #[cfg(target_os = "linux")]
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@")
    {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::net::{SocketAddr, UnixDatagram};

        let message: String = states.iter().map(|state| format!("{state}\n")).collect();
        let addr = SocketAddr::from_abstract_name(name)?;
        return UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &addr).map(drop);
    }
    sd_notify::notify(states)
}
