//! The process group of the command: starts it, passes signals on to it, and stops it.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::rc::Rc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rustix::process::{WaitOptions, wait};
use tokio::signal::unix;
use tokio::time::{Instant, sleep};

use super::SIGNALLED;
use super::signals::{Signals, catch};
use super::terminal::Terminal;
use super::tether::{self, Guard};
use crate::failure::print_error;

pub(super) struct Group {
    /// The id of the command, and so of its group.
    id: Pid,
    guard: Rc<Guard>,
    child_changed: unix::Signal,
    /// The exit code of the command, once it has ended.
    code: Option<i32>,
    /// The command was stopped because it used the terminal.
    needs_terminal: bool,
    terminal: Terminal,
}

impl Group {
    pub(super) fn start(command: &[OsString], name: &str, token: u64) -> io::Result<Group> {
        // The orphans of the command stay in its group as zombies if nobody waits for them.
        #[cfg(target_os = "linux")]
        nix::sys::prctl::set_child_subreaper(true)?;
        // A suspended holder could not stop its command in time.
        drop((catch(Signal::SIGTSTP)?, catch(Signal::SIGTTIN)?));
        let terminal = Terminal::open()?;
        let child_changed = catch(Signal::SIGCHLD)?;
        let guard = Rc::new(Guard::start()?);
        let mut command = tether::bound_to_this_process(command)?;
        command.env("TIDINGS_LOCK_NAME", name).env("TIDINGS_LOCK_TOKEN", token.to_string());
        let id = Pid::from_raw(command.process_group(0).spawn()?.id() as i32);
        guard.watch(id);
        Ok(Group { id, guard, child_changed, code: None, needs_terminal: false, terminal })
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
                signal = signals.next() => {
                    self.signal(signal);
                    if self.needs_terminal {
                        self.resume();
                    }
                }
            }
        }
    }

    /// Asks all processes of the group to end.
    pub(super) fn terminate(&mut self) {
        self.signal(Signal::SIGTERM);
        self.resume();
    }

    /// Waits until the group is empty, and kills it at `deadline`. Returns false if that fails.
    pub(super) async fn finish(mut self, deadline: Instant) -> bool {
        let mut empty = self.is_empty_by(deadline).await;
        if !empty {
            self.signal(Signal::SIGKILL);
            empty = self.is_empty_by(Instant::now() + KILL_WAIT).await;
        }
        self.guard.dismiss();
        empty
    }

    async fn is_empty_by(&mut self, deadline: Instant) -> bool {
        loop {
            self.reap();
            if killpg(self.id, None) == Err(Errno::ESRCH) {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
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

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long killed processes may take to disappear.
const KILL_WAIT: Duration = Duration::from_secs(5);
