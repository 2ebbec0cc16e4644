//! Runs the selected command and sets the exit code: 0 done, 1 failed, 2 misuse.

mod daemon;
mod name_service;
mod open_files;

use std::process::ExitCode;

use tidings_cli::Daemon;
use tidings_server::failure::Failure;
use tidings_server::{launcher, log};

fn main() -> ExitCode {
    launcher::run_if_asked();
    let args = match tidings_cli::parse() {
        Ok(args) => args,
        Err(code) => return code,
    };
    let daemon = Daemon {
        run: daemon::run,
        check_http: daemon::check_http,
        check_users: tidings_redis::check_users,
    };
    let prepared = name_service::use_built_in().map_err(Failure::Failed);
    match prepared.and_then(|()| tidings_cli::run(args, &daemon)) {
        Ok(()) | Err(Failure::PipeClosed) => ExitCode::SUCCESS,
        Err(Failure::Failed(text) | Failure::Refused(_, text)) => {
            log::print_failure(&text);
            ExitCode::from(1)
        }
        Err(Failure::Misuse(text)) => {
            log::print_failure(&text);
            ExitCode::from(2)
        }
    }
}
