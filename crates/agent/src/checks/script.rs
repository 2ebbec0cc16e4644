//! Runs a program as a check. Its process group is killed when it ends, when it takes too long, and
//! when it writes without end. A child that has left the group survives, but delays nothing.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tidings::services::Health;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

use super::OUTPUT_BYTES_MAX;
use super::children::Program;

/// Bytes of output after which a program is killed.
const FLOOD_BYTES: usize = 1024 * 1024;
/// How long the output is read after the end. A child outside the group can keep the pipes open.
const PIPES_WAIT: Duration = Duration::from_millis(100);

/// Exit code 0 is passing, 1 is a warning, and all others are critical.
pub(super) async fn run(args: &[String]) -> io::Result<(Health, String)> {
    let mut command = Command::new(&args[0]);
    command.args(&args[1..]).process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let started = Program::start(&mut command);
    let mut program = started.map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", args[0])))?;
    let child = &mut program.child;
    let group = child.id().and_then(|id| Pid::from_raw(id as i32)).map(Group);
    let (mut stdout, mut stderr) = (child.stdout.take(), child.stderr.take());
    let mut output = (Vec::new(), Vec::new());
    let ended = tokio::select! {
        status = program.wait() => Some(status?),
        () = flood(&mut stdout, &mut output.0) => None,
        () = flood(&mut stderr, &mut output.1) => None,
    };
    drop(group);
    // What the program wrote last can still be in the pipes.
    let rest =
        async { tokio::join!(read(&mut stdout, &mut output.0), read(&mut stderr, &mut output.1)) };
    let _ = tokio::time::timeout(PIPES_WAIT, rest).await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_child_in_a_session_of_its_own_does_not_delay_the_result() {
        // The child keeps standard error open, and ends when nobody reads it any more.
        let script = "setsid -f sh -c 'echo up; while echo >&2; do sleep 0.1; done' | head -n 1";
        let args = ["sh", "-c", script].map(str::to_owned);
        let result = tokio::time::timeout(Duration::from_secs(10), run(&args)).await;
        let (health, output) = result.unwrap().unwrap();
        assert_eq!((health, output.trim()), (Health::Passing, "up"));
    }
}
