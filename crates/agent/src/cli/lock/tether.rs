//! Two hidden commands, which end the command when `tidings lock` itself is killed or paused.

use std::ffi::OsString;
use std::io::{self, ErrorKind, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Once, mpsc};
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::Pid;
use tokio::time::Instant;

use super::{CANNOT_RUN, FAILED, NOT_FOUND};
use crate::failure::{Failure, print_error};

#[derive(clap::Subcommand, Debug)]
pub(crate) enum Tether {
    /// Kill a process group when standard input ends, or a time that it names has passed.
    Guard,
    /// Become the command, which then dies with its parent.
    Exec {
        parent: u32,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
}

pub(crate) fn run(tether: &Tether) -> Result<(), Failure> {
    match tether {
        Tether::Guard => guard(),
        Tether::Exec { parent, command } => std::process::exit(exec(*parent, command)),
    }
}

/// A process that runs [`Tether::Guard`], and gets one order per line.
pub(super) struct Guard {
    orders: PipeWriter,
    warning: Once,
}

impl Guard {
    pub(super) fn start() -> io::Result<Guard> {
        let (input, orders) = io::pipe()?;
        rustix::io::ioctl_fionbio(&orders, true)?;
        let mut command = tether("guard")?;
        // In a group of its own, it survives signals for the job that `tidings lock` belongs to.
        command.process_group(0).stdin(input).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn()?;
        Ok(Guard { orders, warning: Once::new() })
    }

    pub(super) fn watch(&self, group: Pid) {
        self.order(&format!("group {group}\n"));
    }

    /// Replaces the earlier deadline.
    pub(super) fn kill_at(&self, deadline: Instant) {
        let left = deadline.saturating_duration_since(Instant::now());
        self.order(&format!("within {}\n", left.as_millis()));
    }

    pub(super) fn dismiss(&self) {
        let _ = (&self.orders).write_all(b"done\n"); // it may have killed the group and ended
    }

    fn order(&self, line: &str) {
        if let Err(error) = (&self.orders).write_all(line.as_bytes()) {
            self.warning.call_once(|| print_error(&format!("the guard process is gone: {error}")));
        }
    }
}

/// Runs `command` through [`Tether::Exec`].
pub(super) fn bound_to_this_process(command: &[OsString]) -> io::Result<Command> {
    let mut bound = tether("exec")?;
    bound.args([&std::process::id().to_string(), "--"]).args(command);
    Ok(bound)
}

fn tether(name: &str) -> io::Result<Command> {
    // This path still works if an upgrade has replaced the program during the wait for the lock.
    let running = std::path::Path::new("/proc/self/exe");
    let program = if running.exists() { running.to_owned() } else { std::env::current_exe()? };
    let mut command = Command::new(program);
    command.arg0("tidings").args(["lock-tether", name]);
    Ok(command)
}

fn guard() -> Result<(), Failure> {
    let (sender, orders) = mpsc::channel();
    let lines = || io::stdin().lines().map_while(Result::ok);
    std::thread::spawn(move || lines().try_for_each(|line| sender.send(line)));
    let (mut group, mut patience) = (None, Duration::MAX);
    while let Ok(order) = orders.recv_timeout(patience) {
        match order.split_once(' ').map(|(word, number)| (word, number.parse::<i32>())) {
            Some(("group", Ok(id @ 2..))) => group = Some(Pid::from_raw(id)),
            Some(("within", Ok(millis @ 0..))) => patience = Duration::from_millis(millis as u64),
            _ if order == "done" => return Ok(()),
            _ => break,
        }
    }
    let killed = group.map_or(Ok(()), |group| killpg(group, Signal::SIGKILL));
    killed.map_err(|error| Failure::Failed(format!("cannot kill the command: {error}")))
}

/// Returns an exit code, and only if the command cannot be run.
fn exec(parent: u32, command: &[OsString]) -> i32 {
    // On Linux this outlasts `exec`, and works even if the guard is killed too.
    if !crate::os::die_with_parent(parent) {
        return FAILED;
    }
    let error = match SigSet::from(Signal::SIGTTOU).thread_unblock() {
        Ok(()) => Command::new(&command[0]).args(&command[1..]).exec(),
        Err(error) => error.into(),
    };
    print_error(&format!("cannot run {:?}: {error}", command[0]));
    if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
}
