//! The processes of the command: starts it, passes signals on to its group, and stops them all.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::rc::Rc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, getpid, getsid};
use rustix::process::{WaitOptions, wait};
use tidings_server::failure::print_error;
use tokio::signal::unix;
use tokio::time::{Instant, sleep};

use super::SIGNALLED;
use super::processes::{self, Process};
use super::signals::{Interruption, Signals, catch};
use super::terminal::Terminal;
use super::tether::{self, Guard};

pub(super) struct Group {
    /// The id of the command, and so of its group.
    id: Pid,
    guard: Rc<Guard>,
    child_changed: unix::Signal,
    /// The exit code of the command, once it has ended.
    code: Option<i32>,
    /// The last signal that asked the command to end, and came through this process.
    passed_on: Option<Signal>,
    spares_daemons: bool,
    /// The command was stopped because it used the terminal.
    needs_terminal: bool,
    terminal: Terminal,
}

impl Group {
    pub(super) fn start(command: &[OsString], name: &str, token: u64) -> io::Result<Group> {
        #[cfg(target_os = "linux")]
        adopt_orphans()?;
        // A suspended holder could not stop its command in time.
        drop((catch(Signal::SIGTSTP)?, catch(Signal::SIGTTIN)?));
        let terminal = Terminal::open()?;
        let child_changed = catch(Signal::SIGCHLD)?;
        let guard = Rc::new(Guard::start()?);
        let mut command = tether::bound_to_this_process(command)?;
        command.env("TIDINGS_LOCK_NAME", name).env("TIDINGS_LOCK_TOKEN", token.to_string());
        guard.mark(&mut command, token);
        let id = Pid::from_raw(command.process_group(0).spawn()?.id() as i32);
        guard.watch(id);
        Ok(Group {
            id,
            guard,
            child_changed,
            code: None,
            passed_on: None,
            spares_daemons: false,
            needs_terminal: false,
            terminal,
        })
    }

    pub(super) fn guard(&self) -> Rc<Guard> {
        Rc::clone(&self.guard)
    }

    /// Returns the exit code of the command, and passes signals on until then.
    pub(super) async fn wait(&mut self, signals: &mut Signals) -> i32 {
        loop {
            self.reap();
            if let Some(code) = self.code {
                return code;
            }
            if self.needs_terminal && self.terminal.lend(self.id) {
                self.resume();
            }
            tokio::select! {
                _ = self.child_changed.recv() => {}
                // No signal says that a shell has brought this process to the foreground.
                () = sleep(10 * POLL_INTERVAL), if self.needs_terminal => {}
                // Only the stop of a child raises a signal here.
                () = sleep(SEARCH_INTERVAL), if self.terminal.may_be_needed() => {
                    let is_reader = |it: &Process| it.is_stopped && it.group == self.id;
                    self.needs_terminal |= self.descendants().iter().any(is_reader);
                }
                signal = signals.next() => {
                    if ENDING.contains(&signal) {
                        self.passed_on = Some(signal);
                    }
                    self.signal(signal);
                    if self.needs_terminal {
                        self.resume();
                    }
                }
            }
        }
    }

    /// Whether Ctrl-C has ended the command, and who has seen it.
    pub(super) fn interruption(&self) -> Option<Interruption> {
        match self.passed_on {
            // Otherwise a program has sent it, and expects the exit code of the command.
            Some(Signal::SIGINT) if self.terminal.is_in_foreground() => {
                Some(Interruption::OfThisProcess)
            }
            _ if self.code != Some(SIGNALLED + Signal::SIGINT as i32) => None,
            Some(Signal::SIGINT) => Some(Interruption::OfThisProcess),
            _ => self.terminal.is_lent().then_some(Interruption::OfCommandAlone),
        }
    }

    /// Asks all processes to end.
    pub(super) fn terminate(&mut self, is_lock_lost: bool) {
        // A command that ends by itself may leave a daemon on purpose.
        let is_done = self.passed_on.is_none() && self.code.is_some_and(|code| code < SIGNALLED);
        self.spares_daemons = is_done && !is_lock_lost;
        self.signal_all(&[Signal::SIGTERM, Signal::SIGCONT]);
    }

    /// Waits until they have, and kills them at `deadline`. Returns false if that fails.
    pub(super) async fn finish(mut self, deadline: Instant) -> bool {
        let give_up = deadline.max(Instant::now()) + KILL_WAIT;
        let has_ended = loop {
            self.reap();
            let is_empty = killpg(self.id, None) == Err(Errno::ESRCH);
            if is_empty && self.outside_group().is_empty() {
                break true;
            } else if Instant::now() >= give_up {
                break false;
            } else if Instant::now() >= deadline {
                self.signal_all(&[Signal::SIGKILL]);
            }
            sleep(POLL_INTERVAL).await;
        };
        if let (true, [first, ..]) = (has_ended, &self.descendants()[..]) {
            print_error(&format!(
                "the daemon {} goes on without the lock: to keep the lock for it, run it in the \
                 foreground, or with `setsid -w`",
                first.id
            ));
        }
        // The last processes may have ended since the last look.
        self.reap();
        self.guard.dismiss();
        has_ended
    }

    fn descendants(&self) -> Vec<Process> {
        let own = getpid();
        processes::families(|it| it.parent == own && it.id != self.guard.id())
    }

    /// A daemon is a process in another session.
    fn outside_group(&self) -> Vec<Process> {
        let (mut found, session) = (self.descendants(), getsid(None).ok());
        let is_spared = |it: &Process| self.spares_daemons && Some(it.session) != session;
        found.retain(|it| it.group != self.id && !is_spared(it));
        found
    }

    fn signal_all(&self, signals: &[Signal]) {
        signals.iter().for_each(|&signal| self.signal(signal));
        for process in self.outside_group() {
            signals.iter().for_each(|&signal| process.signal(signal));
        }
    }

    /// Collects all children that have ended, and notes what became of the command.
    fn reap(&mut self) {
        // An error means that there are no children.
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            if child.as_raw_nonzero().get() != self.id.as_raw() {
                continue;
            }
            let killed = status.terminating_signal().map(|signal| SIGNALLED + signal);
            self.code = status.exit_status().or(killed);
            match status.stopping_signal().and_then(|signal| Signal::try_from(signal).ok()) {
                Some(Signal::SIGTTIN | Signal::SIGTTOU) => self.needs_terminal = true,
                Some(Signal::SIGTSTP) => {
                    self.resume();
                    print_error("a command cannot be suspended while it holds a lock");
                }
                _ => {}
            }
        }
    }

    fn resume(&mut self) {
        self.needs_terminal = false;
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) {
        let _ = killpg(self.id, signal); // the group may be empty; `finish` finds survivors
    }
}

/// The orphans of the command then become children of this process, which can find them.
#[cfg(target_os = "linux")]
fn adopt_orphans() -> io::Result<()> {
    match nix::sys::prctl::set_child_subreaper(true) {
        // Emulators such as qemu-user lack this.
        Err(Errno::EINVAL) => {
            print_error("warning: on this system, a daemon of the command may outlive the lock");
            Ok(())
        }
        result => Ok(result?),
    }
}

const ENDING: [Signal; 4] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// How long killed processes may take to disappear.
const KILL_WAIT: Duration = Duration::from_secs(5);
