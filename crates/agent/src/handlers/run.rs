//! Runs a handler's program once, and reports the result to the log and to the asker of a query.

use std::sync::atomic::Ordering;

use tidings::queries::ANSWER_BYTES_MAX;
use tidings_settings::duration;
use tokio::process::Command;

use super::job::Job;
use super::{FAILURES, RUNS, input};
use crate::children::{self, End, Finished, OutputLimit};
use crate::config::handlers::Handler;

/// `variables` describe the agent.
pub(super) async fn run(handler: &Handler, job: Job, variables: Vec<(String, String)>) {
    RUNS.fetch_add(1, Ordering::Relaxed);
    let result = execute(handler, &job, variables).await;
    if let Err(reason) = &result {
        FAILURES.fetch_add(1, Ordering::Relaxed);
        tracing::warn!("handler {:?} failed for {}: {reason}", handler.run[0], job.describe());
    }
    match (job, result) {
        (Job::Query(request), Ok(answer)) => request.answer(answer),
        (Job::Query(request), Err(reason)) => request.fail(reason),
        (Job::Event(_) | Job::Members(_), _) => {}
    }
}

/// Returns the standard output, or one line that says what went wrong.
async fn execute(
    handler: &Handler,
    job: &Job,
    variables: Vec<(String, String)>,
) -> Result<Vec<u8>, String> {
    let mut command = Command::new(&handler.run[0]);
    // After `env_clear`, a program in PATH would start by `fork`, which is slow in a large agent.
    for (name, _) in std::env::vars_os().filter(|(name, _)| !input::is_inherited(name)) {
        command.env_remove(name);
    }
    command.args(&handler.run[1..]).envs(variables).envs(input::job_variables(job));
    let logged = OutputLimit { kept: LOGGED_BYTES_MAX, allowed: handler.output_bytes };
    let answer =
        OutputLimit { kept: ANSWER_BYTES_MAX, allowed: logged.allowed.min(ANSWER_BYTES_MAX) };
    let limits = [if matches!(job, Job::Query(_)) { answer } else { logged }, logged];
    let (stdin, timeout) = (input::standard_input(job), tokio::time::sleep(handler.timeout));
    let finished = children::run(command, &stdin, limits, timeout).await;
    let Finished { end, stdout, stderr } =
        finished.map_err(|error| input::escaped(&format!("cannot run {error}")))?;
    tracing::debug!(
        stdout = excerpt(&stdout, LOGGED_BYTES_MAX),
        stderr = excerpt(&stderr, LOGGED_BYTES_MAX),
        "handler {:?} ran for {}",
        handler.run[0],
        job.describe()
    );
    let reason = match end {
        End::Exited(status) if status.success() => return Ok(stdout),
        End::Exited(status) => status.to_string(),
        End::TimedOut => format!("killed after its timeout of {}", duration::show(handler.timeout)),
        End::Flooded(bytes) => return Err(format!("killed: it wrote more than {bytes} bytes")),
    };
    // A program usually says last why it gives up.
    let said = if stderr.trim_ascii().is_empty() { stdout } else { stderr };
    match said.trim_ascii().rsplit(|&byte| byte == b'\n').next().unwrap_or_default() {
        [] => Err(reason),
        last_line => Err(format!("{reason}: {}", excerpt(last_line, REASON_BYTES_MAX))),
    }
}

fn excerpt(output: &[u8], bytes_max: usize) -> String {
    input::escaped(&String::from_utf8_lossy(&output[..output.len().min(bytes_max)]))
}

/// Bytes of each output that are kept for the log.
const LOGGED_BYTES_MAX: usize = 8192;
/// Bytes of the output that the reason for a failure quotes.
const REASON_BYTES_MAX: usize = 300;
