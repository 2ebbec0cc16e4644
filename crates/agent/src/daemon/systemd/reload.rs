//! Answers the requests that arrive on the [`reload_socket`].

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use tidings_http::ReloadRequest;
use tidings_server::failure::Failure;
use tidings_server::reload_socket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

const REQUEST_WITHIN: Duration = Duration::from_secs(5);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

/// Passes requests to the agent's main loop. Does nothing if no socket is named.
pub(crate) fn serve(reloads: mpsc::Sender<ReloadRequest>) -> Result<(), Failure> {
    let Some(path) = reload_socket::path() else { return Ok(()) };
    let listener = listen(&path).map_err(|error| reload_socket::failure(&path, &error))?;
    tokio::spawn(async move {
        loop {
            if let Err(error) = answer_next(&listener, &reloads).await {
                tracing::warn!("a request for a reload got no answer: {error}");
                sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    });
    Ok(())
}

/// Replaces the socket of an agent that has ended, and no other file.
fn listen(path: &Path) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err_and(refused) {
        fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn answer_next(
    listener: &UnixListener,
    reloads: &mpsc::Sender<ReloadRequest>,
) -> io::Result<()> {
    let (mut stream, _) = listener.accept().await?;
    let force = timeout(REQUEST_WITHIN, stream.read_u8()).await?? == 1;
    let (answer, answered) = oneshot::channel();
    reloads.send(ReloadRequest { force, answer }).await.map_err(io::Error::other)?;
    let result = match answered.await {
        Ok(Ok(reloaded)) => Ok(reloaded),
        Ok(Err(Failure::Misuse(text) | Failure::Failed(text) | Failure::Refused(_, text))) => {
            Err(text)
        }
        Ok(Err(Failure::PipeClosed)) | Err(_) => Err("the agent is shutting down".to_owned()),
    };
    stream.write_all(&serde_json::to_vec(&result)?).await
}
