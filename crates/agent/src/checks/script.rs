//! Runs a program as a check. The program is killed together with everything that it has started:
//! when it ends, when it takes too long, and when it writes without end.

use std::io;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tidings::services::Health;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

use super::OUTPUT_BYTES_MAX;

/// Bytes of output after which a program is killed.
const FLOOD_BYTES: usize = 1024 * 1024;

/// Exit code 0 is passing, 1 is a warning, and all others are critical.
pub(super) async fn run(args: &[String]) -> io::Result<(Health, String)> {
    let mut command = Command::new(&args[0]);
    command.args(&args[1..]).process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let started = command.spawn();
    let mut child = started.map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", args[0])))?;
    let group = child.id().and_then(|id| Pid::from_raw(id as i32)).map(Group);
    let (mut stdout, mut stderr) = (child.stdout.take(), child.stderr.take());
    let mut output = (Vec::new(), Vec::new());
    let ended = tokio::select! {
        status = child.wait() => Some(status?),
        () = flood(&mut stdout, &mut output.0) => None,
        () = flood(&mut stderr, &mut output.1) => None,
    };
    drop(group);
    // What the program wrote last can still be in the pipes, which are closed now.
    read(&mut stdout, &mut output.0).await;
    read(&mut stderr, &mut output.1).await;
    let mut text = String::from_utf8_lossy(&output.0).into_owned();
    text += &String::from_utf8_lossy(&output.1);
    Ok(match ended {
        None => (Health::Critical, format!("killed: it wrote more than 1 MiB. {text}")),
        Some(status) => match status.code() {
            Some(0) => (Health::Passing, text),
            Some(1) => (Health::Warning, text),
            _ => (Health::Critical, format!("{status}. {text}")),
        },
    })
}

/// Completes only if the output seems to have no end.
async fn flood(source: &mut Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    if !read(source, kept).await {
        std::future::pending::<()>().await; // the program may close its output and continue
    }
}

/// Reads to the end and keeps the beginning. Returns true if the output seems to have no end.
async fn read(source: &mut Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) -> bool {
    let Some(source) = source else { return false };
    let (mut part, mut total) = ([0; 4096], 0);
    while total < FLOOD_BYTES {
        match source.read(&mut part).await {
            Ok(0) | Err(_) => return false,
            Ok(bytes) => {
                let room = OUTPUT_BYTES_MAX.saturating_sub(kept.len());
                kept.extend_from_slice(&part[..bytes.min(room)]);
                total += bytes;
            }
        }
    }
    true
}

/// A process group that is killed when this is dropped.
struct Group(Pid);

impl Drop for Group {
    fn drop(&mut self) {
        let _ = kill_process_group(self.0, Signal::KILL); // it has ended already
    }
}
