//! Hidden commands. Two of them end the command when `tidings lock` itself is killed or paused.

use std::ffi::OsString;
use std::io::{self, ErrorKind, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Once, mpsc};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::Signal::{SIGINT, SIGKILL};
use nix::sys::signal::{SigSet, Signal, killpg, raise};
use nix::unistd::{Pid, getpgrp, getpid, getppid};
use tidings_server::failure::{Failure, print_error};
use tokio::time::Instant;

use super::processes::{self, Process};
use super::signals::Interruption;
use super::{CANNOT_RUN, FAILED, NOT_FOUND, SIGNALLED};

#[derive(clap::Subcommand, Debug)]
pub(crate) enum Tether {
    /// Kill the processes of a command when standard input ends, or a time that it names has passed.
    Guard,
    /// Become the command, which then dies with its parent.
    Exec {
        parent: u32,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Die of SIGINT.
    Interrupt {
        /// Send it to the whole process group.
        #[arg(long)]
        group: bool,
    },
}

pub(crate) fn run(tether: &Tether) -> Result<(), Failure> {
    match tether {
        Tether::Guard => guard(),
        Tether::Exec { parent, command } => std::process::exit(exec(*parent, command)),
        Tether::Interrupt { group } => {
            // If the signal is blocked or cannot be sent, the exit code says the same.
            let _ = if *group { killpg(getpgrp(), SIGINT) } else { raise(SIGINT) };
            std::process::exit(SIGNALLED + SIGINT as i32)
        }
    }
}

/// Ends this process by SIGINT, without which a shell goes on with its script. Only a new program
/// loses the handler of that signal. Returns if that cannot be started.
pub(super) fn interrupt(interruption: Interruption) -> io::Error {
    let group = (interruption == Interruption::OfCommandAlone).then_some("--group");
    tether("interrupt").map_or_else(|error| error, |mut command| command.args(group).exec())
}

/// A process that runs [`Tether::Guard`], and gets one order per line.
pub(super) struct Guard {
    id: Pid,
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
        let id = Pid::from_raw(command.spawn()?.id() as i32);
        Ok(Guard { id, orders, warning: Once::new() })
    }

    pub(super) fn id(&self) -> Pid {
        self.id
    }

    /// Once this process is dead, only an inherited variable shows whose the orphans are.
    pub(super) fn mark(&self, command: &mut Command, token: u64) {
        let value = format!("{}:{token}", getpid());
        self.order(&format!("mark {MARK}={value}\n"));
        command.env(MARK, value);
    }

    pub(super) fn watch(&self, group: Pid) {
        self.order(&format!("holder {}\ngroup {group}\n", getpid()));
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
    let mut command = Command::new(tidings_server::os::own_program()?);
    command.arg0("tidings").args(["lock-tether", name]);
    Ok(command)
}

fn guard() -> Result<(), Failure> {
    let (sender, orders) = mpsc::channel();
    let lines = || io::stdin().lines().map_while(Result::ok);
    std::thread::spawn(move || lines().try_for_each(|line| sender.send(line)));
    let mut ward = Ward::default();
    let mut patience = Duration::MAX;
    while let Ok(order) = orders.recv_timeout(patience) {
        let (word, rest) = order.split_once(' ').unwrap_or((&order, ""));
        match (word, rest.parse::<i32>()) {
            ("group", Ok(id @ 2..)) => ward.group = Some(Pid::from_raw(id)),
            ("holder", Ok(id @ 1..)) => ward.holder = Some(Pid::from_raw(id)),
            ("mark", _) => ward.mark = Some(rest.to_owned()),
            ("within", Ok(millis @ 0..)) => patience = Duration::from_millis(millis as u64),
            ("done", _) => return Ok(()),
            _ => break,
        }
    }
    ward.kill().map_err(|error| Failure::Failed(format!("cannot kill the command: {error}")))
}

/// What the guard knows about the processes of the command.
#[derive(Default)]
struct Ward {
    holder: Option<Pid>,
    group: Option<Pid>,
    /// `NAME=VALUE` in their environment.
    mark: Option<String>,
}

impl Ward {
    fn kill(&self) -> nix::Result<()> {
        // This comes first, because the death of a parent hides whose its children were.
        let mut left = self.processes();
        let killed = self.group.map_or(Ok(()), |group| killpg(group, SIGKILL));
        for _ in 0..KILL_ROUNDS {
            if left.is_empty() {
                break;
            }
            left.iter().for_each(|process| process.signal(SIGKILL));
            std::thread::sleep(Duration::from_millis(10));
            left = self.processes();
        }
        killed.or_else(|error| if error == Errno::ESRCH { Ok(()) } else { Err(error) })
    }

    fn processes(&self) -> Vec<Process> {
        // A holder that has died is no longer the parent, and another process may have its id.
        let (own, holder) = (getpid(), self.holder.filter(|&holder| holder == getppid()));
        processes::families(|it| {
            let is_child = Some(it.parent) == holder && it.id != own;
            let is_marked = || self.mark.as_ref().is_some_and(|mark| it.has_variable(mark));
            is_child || Some(it.group) == self.group || is_marked()
        })
    }
}

/// Returns an exit code, and only if the command cannot be run.
fn exec(parent: u32, command: &[OsString]) -> i32 {
    // On Linux this outlasts `exec`, and works even if the guard is killed too.
    if !tidings_server::os::die_with_parent(parent) {
        return FAILED;
    }
    let error = match SigSet::from(Signal::SIGTTOU).thread_unblock() {
        Ok(()) => Command::new(&command[0]).args(&command[1..]).exec(),
        Err(error) => error.into(),
    };
    print_error(&format!("cannot run {:?}: {error}", command[0]));
    if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
}

/// The underscore keeps it apart from the variables of settings.
const MARK: &str = "_TIDINGS_LOCK_HOLDER";
/// A killed process may have started another one just before.
const KILL_ROUNDS: usize = 500;
