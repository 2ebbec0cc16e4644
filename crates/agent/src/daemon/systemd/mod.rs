//! Reports to systemd that the agent is ready, alive or stopping. Without systemd this does nothing.

pub(crate) mod reload;

use std::io;
use std::time::Duration;

use sd_notify::NotifyState;
use tidings::Node;
use tidings_http::ready;
use tokio::time::sleep;

/// A node whose seeds do not answer retries forever. Other units do not wait longer than this.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Reports that the agent is ready, and then that it is alive for as long as its node answers.
pub(crate) async fn supervise(node: Node) {
    if let Err(reason) = ready(&node, READY_WITHIN).await {
        notify(&[NotifyState::Status(&reason)]);
    }
    notify(&[NotifyState::Ready]);
    let Some(limit) = sd_notify::watchdog_enabled() else { return };
    while node.query(|_, _| ()).await.is_ok() {
        notify(&[NotifyState::Watchdog]);
        sleep(limit / 3).await;
    }
}

pub(crate) fn stopping() {
    notify(&[NotifyState::Stopping]);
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
