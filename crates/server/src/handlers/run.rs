//! Runs a handler's program once, and reports the result to the log and to the asker of a query.

use std::sync::atomic::Ordering;

use tidings::queries::ANSWER_BYTES_MAX;
use tidings_settings::duration;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::job::Job;
use super::{FAILURES, RUNS, input};
use crate::children::{self, Background, End, Finished, Group, OutputLimit};
use crate::config::handlers::Handler;
use crate::config::program;
use crate::text::escaped;

/// `variables` describe the agent. Returns the reason for a failure, which is in the log already.
pub(super) async fn run(
    handler: &Handler,
    job: Job,
    variables: Vec<(String, String)>,
) -> Option<String> {
    RUNS.fetch_add(1, Ordering::Relaxed);
    let result = execute(handler, &job, variables).await;
    if let Err(reason) = &result {
        FAILURES.fetch_add(1, Ordering::Relaxed);
        tracing::warn!("handler {:?} failed for {}: {reason}", handler.run[0], job.describe());
    }
    let failure = result.as_ref().err().cloned();
    match (job, result) {
        (Job::Query(request), Ok(answer)) => request.answer(answer),
        (Job::Query(request), Err(reason)) => request.fail(reason),
        (Job::Event(_) | Job::Members(_) | Job::Watch { .. }, _) => {}
    }
    failure
}

/// Returns the standard output, or one line that says what went wrong.
async fn execute(
    handler: &Handler,
    job: &Job,
    variables: Vec<(String, String)>,
) -> Result<Vec<u8>, String> {
    let mut command = crate::launcher::command(&handler.run);
    // After `env_clear`, a program in PATH would start by `fork`, which is slow in a large agent.
    for (name, _) in std::env::vars_os().filter(|(name, _)| !input::is_inherited(name)) {
        command.env_remove(name);
    }
    command.envs(variables).envs(input::job_variables(job));
    let is_query = matches!(job, Job::Query(_));
    let kept = [if is_query { ANSWER_BYTES_MAX } else { LOGGED_BYTES_MAX }, LOGGED_BYTES_MAX];
    let limits = kept.map(|kept| OutputLimit { kept, allowed: handler.output_bytes });
    let (stdin, deadline) = (input::standard_input(job), Instant::now() + handler.timeout);
    let running = children::run(command, &stdin, limits, sleep_until(deadline), Background::Spared);
    let Finished { end, stdout, stderr, background } = match running.await {
        Ok(finished) => finished,
        Err(error) => {
            return Err(explained(handler, escaped(&format!("cannot run {error}"))).await);
        }
    };
    if let Some(group) = background {
        tokio::spawn(kill_at(deadline, group, handler.run[0].clone()));
    }
    tracing::debug!(
        stdout = excerpt(&stdout.head, LOGGED_BYTES_MAX),
        stderr = excerpt(&stderr.head, LOGGED_BYTES_MAX),
        "handler {:?} ran for {}",
        handler.run[0],
        job.describe()
    );
    let said = stderr.last_line().or_else(|| stdout.last_line());
    let said = said.map_or(String::new(), |line| format!(": {line}"));
    Err(match end {
        End::Exited(status) if !status.success() => {
            explained(handler, format!("{status}{said}")).await
        }
        End::Exited(_) if is_query && stdout.total > ANSWER_BYTES_MAX => {
            format!("answer of {} bytes: expected at most {ANSWER_BYTES_MAX}", stdout.total)
        }
        End::Exited(_) => return Ok(stdout.head),
        End::TimedOut => {
            format!("killed after its timeout of {}{said}", duration::show(handler.timeout))
        }
        End::Flooded(bytes) => format!("killed: it wrote more than {bytes} bytes"),
    })
}

/// What a program leaves in the background gets the rest of its time. A daemon needs some to leave
/// the group.
async fn kill_at(deadline: Instant, group: Group, program: String) {
    if timeout_at(deadline, group.emptied()).await.is_err() {
        tracing::warn!("handler {program:?} left processes behind: killed them at its timeout");
    }
}

/// Adds the mistake in the handler's script to the reason for a failure, if it has one.
async fn explained(handler: &Handler, reason: String) -> String {
    let name = handler.run[0].clone();
    let fault = tidings::threads::run(move || program::script_fault(&name));
    match tokio::time::timeout(handler.timeout, fault).await {
        Ok(Some(fault)) => format!("{reason}; {fault}"),
        _ => reason,
    }
}

fn excerpt(output: &[u8], bytes_max: usize) -> String {
    escaped(&String::from_utf8_lossy(&output[..output.len().min(bytes_max)]))
}

/// Bytes of each output that are kept for the log.
const LOGGED_BYTES_MAX: usize = 8192;
