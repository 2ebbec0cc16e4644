//! `tidings lock`: runs a command while it holds a lock.

mod claim;
mod group;
mod processes;
mod signals;
mod terminal;
pub(super) mod tether;

use std::cell::Cell;
use std::ffi::OsString;
use std::time::Duration;

use nix::sys::signal::Signal;
use tidings_proto::limits::KEY_BYTES_MAX;
use tidings_server::failure::{Failure, print_error};
use tidings_settings::duration;
use tokio::time::Instant;

use self::claim::{Claim, Held, Trouble};
use self::group::Group;
use self::signals::{Interruption, Signals};
use super::client::{self, Client};

#[derive(clap::Args, Debug)]
#[command(after_help = "\
The command finds the fencing token in TIDINGS_LOCK_TOKEN, and the name in TIDINGS_LOCK_NAME.

The exit code is that of the command, or: 123 the lock was lost, 124 timeout, 125 the lock cannot \
be requested, 126 the command cannot be run, 127 it does not exist, 128+N ended by signal N.")]
pub(crate) struct Flags {
    /// A key under a strong prefix, such as locks/backup.
    #[arg(value_parser = name)]
    name: String,
    /// Give up if the lock is not free within this time; 0 tries once [default: wait forever].
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    timeout: Option<Duration>,
    /// The time between SIGTERM and SIGKILL when the command has to be stopped.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = grace)]
    grace: Duration,
    /// The program and its arguments. No shell reads them.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Ends the process with the exit code of the command, or with one of those below.
pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let runtime = client::runtime()?;
    let code = runtime.block_on(lock_and_run(agent, flags)).unwrap_or_else(|text| {
        print_error(&text);
        FAILED
    });
    std::process::exit(code)
}

// From 124 on, these are the codes of `timeout` and of shells.
const LOST: i32 = 123;
const TIMED_OUT: i32 = 124;
const FAILED: i32 = 125;
const CANNOT_RUN: i32 = 126;
const NOT_FOUND: i32 = 127;
/// Plus the number of the signal.
const SIGNALLED: i32 = 128;

/// With this, the lock delay stays below its limit of a minute in every profile.
const GRACE_MAX: Duration = Duration::from_secs(30);

async fn lock_and_run(agent: &Client, flags: &Flags) -> Result<i32, String> {
    let mut claim = Claim::new(agent, &flags.name, &flags.command[0], flags.grace).await?;
    let mut signals = Signals::listen()?;
    let acquired = tokio::select! {
        acquired = claim.acquire(flags.timeout) => acquired,
        signal = signals.next_ending() => {
            claim.abandon().await;
            end_by((signal == Signal::SIGINT).then_some(Interruption::OfThisProcess));
            return Ok(SIGNALLED + signal as i32);
        }
    };
    let held = match acquired {
        Ok(held) => held,
        Err(trouble) => {
            claim.abandon().await;
            return match trouble {
                Trouble::Lasting(text) => Err(text),
                Trouble::Passing(text) => {
                    let waited = duration::show(flags.timeout.unwrap_or_default());
                    print_error(&format!("no lock within {waited}: {text}"));
                    Ok(TIMED_OUT)
                }
            };
        }
    };
    let group = match Group::start(&flags.command, &flags.name, held.token) {
        Ok(group) => group,
        Err(error) => {
            claim.release().await;
            return Err(format!("cannot start the command: {error}"));
        }
    };
    let ending = tokio::select! {
        ending = supervise(&claim, held, group, &mut signals, flags) => ending,
        never = claim.renew_forever() => match never {},
    };
    match (ending.all_ended, ending.code) {
        (true, Some(_)) => claim.release().await,
        (true, None) => claim.abandon().await,
        (false, _) => print_error("a process has outlived SIGKILL, so the lock is left to expire"),
    }
    end_by(ending.interruption);
    Ok(ending.code.unwrap_or(LOST))
}

/// Returns only without an interruption, or if this process cannot die of it.
fn end_by(interruption: Option<Interruption>) {
    if let Some(error) = interruption.map(tether::interrupt) {
        print_error(&format!("cannot pass the interruption on: {error}"));
    }
}

struct Ending {
    /// The exit code of the command; `None` if the lock was lost first.
    code: Option<i32>,
    interruption: Option<Interruption>,
    all_ended: bool,
}

/// Waits until the command ends or the lock is lost, and then stops all its processes.
async fn supervise(
    claim: &Claim,
    held: Held,
    mut group: Group,
    signals: &mut Signals,
    flags: &Flags,
) -> Ending {
    let guard = group.guard();
    let kill_by = Cell::new(Instant::now());
    let confirmed = |until: Instant| {
        kill_by.set(until + flags.grace);
        guard.kill_at(kill_by.get());
    };
    let mut lost = std::pin::pin!(claim.watch(held, confirmed));
    let ended = tokio::select! {
        // After a pause of this process, the guard may have killed the command because of the loss.
        biased;
        reason = &mut lost => Err(reason),
        code = group.wait(signals) => Ok(code),
    };
    let deadline = kill_by.get().min(Instant::now() + flags.grace);
    let (code, interruption) = (ended.as_ref().ok().copied(), group.interruption());
    group.terminate(code.is_none());
    if let Err(reason) = &ended {
        print_error(&format!("lost the lock {:?}, stopping the command: {reason}", flags.name));
    }
    Ending { code, interruption, all_ended: group.finish(deadline).await }
}

fn name(text: &str) -> Result<String, String> {
    match text.len() {
        1..=KEY_BYTES_MAX => Ok(text.to_owned()),
        _ => Err(format!("expected a key of 1 to {KEY_BYTES_MAX} bytes, such as locks/backup")),
    }
}

fn timeout(text: &str) -> Result<Duration, String> {
    duration::parse(text).ok_or_else(|| "expected a duration such as 30s".to_owned())
}

fn grace(text: &str) -> Result<Duration, String> {
    let parsed = duration::parse(text).filter(|grace| *grace <= GRACE_MAX);
    parsed.ok_or_else(|| format!("expected a duration up to {}", duration::show(GRACE_MAX)))
}
