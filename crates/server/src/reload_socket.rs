//! A Unix socket through which `systemctl reload` waits for the result of a reload.
//!
//! A signal has no answer, and HTTP needs an address and a token that the unit does not know. The
//! request is one byte, which is 1 for `--force`. The answer is JSON.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::failure::Failure;

const VARIABLE: &str = "TIDINGS_RELOAD_SOCKET";
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// The path that the unit gives to both the agent and `tidings reload`.
pub fn path() -> Option<PathBuf> {
    std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Returns the same JSON as a reload over HTTP.
pub async fn request(path: &Path, force: bool) -> Result<String, Failure> {
    let answer = exchange(path, force).await.map_err(|error| failure(path, &error))?;
    answer.map(|reloaded| reloaded.to_string()).map_err(Failure::Failed)
}

/// The inner error is the agent's refusal. After the outer one, the outcome is unknown.
pub async fn exchange(path: &Path, force: bool) -> io::Result<Result<Value, String>> {
    let mut stream = UnixStream::connect(path).await?;
    stream.write_u8(force.into()).await?;

    let mut answer = Vec::new();
    timeout(ANSWER_WITHIN, stream.read_to_end(&mut answer)).await??;
    Ok(serde_json::from_slice(&answer)?)
}

pub fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("{VARIABLE} {path:?}: {error}"))
}
