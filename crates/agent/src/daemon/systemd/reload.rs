//! A Unix socket through which `systemctl reload` waits for the result of a reload.
//!
//! A signal has no answer, and HTTP needs an address and a token that the unit does not know. The
//! request is one byte, which is 1 for `--force`. The answer is JSON.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tidings_http::ReloadRequest;
use tidings_server::failure::Failure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

const VARIABLE: &str = "TIDINGS_RELOAD_SOCKET";
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

/// The path that the unit gives to both the agent and `tidings reload`.
pub(crate) fn socket() -> Option<PathBuf> {
    std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Passes requests to the agent's main loop. Does nothing if no socket is named.
pub(crate) fn serve(reloads: mpsc::Sender<ReloadRequest>) -> Result<(), Failure> {
    let Some(path) = socket() else { return Ok(()) };
    let listener = listen(&path).map_err(|error| failure(&path, &error))?;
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

/// Returns the same JSON as a reload over HTTP.
pub(crate) async fn request(path: &Path, force: bool) -> Result<String, Failure> {
    let exchange = async {
        let mut stream = UnixStream::connect(path).await?;
        stream.write_u8(force.into()).await?;
        let mut answer = Vec::new();
        timeout(ANSWER_WITHIN, stream.read_to_end(&mut answer)).await??;
        io::Result::Ok(serde_json::from_slice::<Result<Value, String>>(&answer)?)
    };
    let answer = exchange.await.map_err(|error| failure(path, &error))?;
    answer.map(|reloaded| reloaded.to_string()).map_err(Failure::Failed)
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
        Ok(Err(Failure::Misuse(text) | Failure::Failed(text))) => Err(text),
        Ok(Err(Failure::PipeClosed)) | Err(_) => Err("the agent is shutting down".to_owned()),
    };
    stream.write_all(&serde_json::to_vec(&result)?).await
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("{VARIABLE} {path:?}: {error}"))
}
