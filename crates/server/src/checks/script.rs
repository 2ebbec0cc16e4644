//! Runs a program as a check.

use std::io;

use tidings::services::Health;

use super::OUTPUT_BYTES_MAX;
use crate::children::{self, Background, End, OutputLimit};
use crate::launcher;

const OUTPUT: OutputLimit = OutputLimit { kept: OUTPUT_BYTES_MAX, allowed: 1024 * 1024 };

/// Exit code 0 is passing, 1 is a warning, and all others are critical. The caller limits the time.
pub(super) async fn run(args: &[String]) -> io::Result<(Health, String)> {
    let (command, never) = (launcher::command(args), std::future::pending());
    let finished = children::run(command, &[], [OUTPUT; 2], never, Background::Killed).await?;
    let mut text = String::from_utf8_lossy(&finished.stdout.head).into_owned();
    text += &String::from_utf8_lossy(&finished.stderr.head);
    let End::Exited(status) = finished.end else {
        return Ok((Health::Critical, format!("killed: it wrote more than 1 MiB. {text}")));
    };
    Ok(match status.code() {
        Some(0) => (Health::Passing, text),
        Some(1) => (Health::Warning, text),
        _ => (Health::Critical, format!("{status}. {text}")),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
