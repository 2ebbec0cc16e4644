//! Runs the selected command and sets the exit code: 0 done, 1 failed, 2 misuse.

mod api;
mod backup;
mod checks;
mod children;
mod cli;
mod config;
mod connections;
mod daemon;
#[cfg(feature = "dns")]
mod dns;
mod failure;
mod handlers;
mod http;
mod journal;
mod launcher;
mod log;
mod name_service;
mod open_files;
mod os;
mod outbound;
#[cfg(feature = "store")]
mod redis;
mod text;

use std::process::ExitCode;

use failure::{Failure, print_error};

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
