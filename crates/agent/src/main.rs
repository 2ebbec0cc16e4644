//! Runs the selected command and sets the exit code: 0 done, 1 failed, 2 misuse.

mod cli;
mod daemon;
mod name_service;
mod open_files;

use std::process::ExitCode;

use tidings_server::failure::{Failure, print_error};
use tidings_server::launcher;

fn main() -> ExitCode {
    launcher::run_if_asked();
    let args = match cli::args::parse() {
        Ok(args) => args,
        Err(code) => return code,
    };
    match cli::run(args) {
        Ok(()) | Err(Failure::PipeClosed) => ExitCode::SUCCESS,
        Err(Failure::Failed(text)) => {
            print_error(&text);
            ExitCode::from(1)
        }
        Err(Failure::Misuse(text)) => {
            print_error(&text);
            ExitCode::from(2)
        }
    }
}
