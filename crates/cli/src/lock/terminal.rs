//! Lends the terminal to a command, because only the process group in the foreground may read it.

use std::fs::File;
use std::io::{IsTerminal, stdin};

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};

/// The terminal of this process, if it has one. Dropping this takes it back.
pub(super) struct Terminal {
    file: Option<File>,
    lent: bool,
}

impl Terminal {
    pub(super) fn open() -> nix::Result<Terminal> {
        // This lets the thread write to the terminal, and take it back, from the background.
        SigSet::from(Signal::SIGTTOU).thread_block()?;
        Ok(Terminal { file: File::open("/dev/tty").ok(), lent: false })
    }

    pub(super) fn is_lent(&self) -> bool {
        self.lent
    }

    /// Whether Ctrl-C reaches this process.
    pub(super) fn is_in_foreground(&self) -> bool {
        self.file.as_ref().is_some_and(|file| tcgetpgrp(file) == Ok(getpgrp()))
    }

    pub(super) fn may_be_needed(&self) -> bool {
        self.file.is_some() && !self.lent && stdin().is_terminal()
    }

    /// Returns false unless this process was in the foreground.
    pub(super) fn lend(&mut self, group: Pid) -> bool {
        let Some(file) = &self.file else { return false };
        let done = tcgetpgrp(file) == Ok(getpgrp()) && tcsetpgrp(file, group).is_ok();
        self.lent |= done;
        done
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let (Some(file), true) = (&self.file, self.lent) {
            let _ = tcsetpgrp(file, getpgrp()); // the terminal may have hung up
        }
    }
}
