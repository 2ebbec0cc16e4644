//! Gives the agent's programs the limit of open files with which the agent was started.
//!
//! Programs that use `select` fail above 1,023. To lower the limit between `fork` and `exec` would
//! copy a large agent, so this program starts anew, lowers it, and becomes the other one.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::process::Command;

use crate::config::program::script_fault;
use crate::failure::print_error;
use crate::os;

/// `args` begins with the program.
pub(crate) fn command(args: &[String]) -> Command {
    let Some((limit, launcher)) = os::original_file_limit().zip(os::own_program().ok()) else {
        let mut command = Command::new(&args[0]);
        command.args(&args[1..]);
        return command;
    };
    let mut command = Command::new(launcher);
    command.arg0(NAME).arg(limit.to_string()).args(args);
    command
}

/// Returns unless this process was started by [`command`].
pub fn run_if_asked() {
    let mut args = std::env::args_os();
    if args.next().as_deref() != Some(OsStr::new(NAME)) {
        return;
    }
    let current = args.next().and_then(|limit| limit.to_str()?.parse().ok());
    let program = args.next().unwrap_or_default();
    let error = match setrlimit(Resource::Nofile, Rlimit { current, ..getrlimit(Resource::Nofile) })
    {
        // Some systems would give a broken script to a shell here, which a direct start never does.
        Ok(()) if program.to_str().and_then(script_fault).is_some() => Errno::NOEXEC.into(),
        Ok(()) => std::process::Command::new(&program).args(args).exec(),
        Err(error) => error.into(),
    };
    print_error(&format!("cannot run {}: {error}", program.display()));
    std::process::exit(CANNOT_RUN)
}

const NAME: &str = "tidings-launcher";
/// As in shells.
const CANNOT_RUN: i32 = 126;
