//! Runs the selected command and sets the exit code: 0 done, 1 failed, 2 misuse.

mod args;
mod backup;
mod checks;
mod client;
mod cmd;
mod config;
mod connections;
mod daemon;
mod deprecated;
#[cfg(feature = "dns")]
mod dns;
mod http;
mod journal;
mod log;
mod name_service;
mod os;
mod systemd;

use std::process::ExitCode;

use args::Command;

/// Why a command ended early.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The user asked for something impossible or misspelt: exit 2.
    Misuse(String),
    /// The operation failed: exit 1.
    Failed(String),
    /// The reader of our output closed it: exit 0.
    PipeClosed,
}

impl Failure {
    /// The same failure with a text in front.
    fn after(self, came_to: &str) -> Failure {
        match self {
            Failure::Misuse(text) => Failure::Misuse(format!("{came_to}: {text}")),
            Failure::Failed(text) => Failure::Failed(format!("{came_to}: {text}")),
            Failure::PipeClosed => Failure::PipeClosed,
        }
    }
}

fn main() -> ExitCode {
    let args = match args::parse() {
        Ok(args) => args,
        Err(code) => return code,
    };
    match run(args) {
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

/// Calls the function of each command.
fn run(args: args::Args) -> Result<(), Failure> {
    name_service::use_built_in().map_err(Failure::Failed)?;
    let agent = client::Client::new(&args.http_addr);
    match args.command {
        Command::Agent(flags) => cmd::agent::run(&flags),
        Command::Demo(flags) => cmd::demo::run(&flags),
        Command::Config(flags) => cmd::config::run(&flags),
        Command::Members(flags) => cmd::members::run(&agent?, &flags),
        Command::Services(flags) => cmd::services::run(&agent?, &flags),
        Command::Status(flags) => cmd::status::run(&agent?, &flags),
        Command::Trace(flags) => cmd::receipt::trace(&agent?, &flags),
        Command::Anomalies(flags) => cmd::anomalies::run(&agent?, &flags),
        Command::Why(flags) => cmd::why::run(&agent?, &flags),
        Command::Rtt(flags) => cmd::rtt::run(&agent?, &flags),
        Command::Join(flags) => cmd::join::run(&agent?, &flags),
        Command::Leave => cmd::leave::run(&agent?),
        Command::ForceLeave(flags) => cmd::force_leave::run(&agent?, &flags),
        Command::Reload(flags) => cmd::reload::run(&agent?, &flags),
        Command::Keygen(flags) => cmd::keygen::run(&flags),
        Command::Keys(flags) => cmd::keys::run(&agent?, &flags),
        Command::Keyspace(command) => cmd::keyspace::run(&agent?, &command),
        Command::Kv(flags) => cmd::kv::run(&agent?, flags),
        Command::Snapshot(command) => cmd::backup::run(&agent?, command),
        Command::Aggregate(command) => cmd::aggregate::run(&agent?, command),
        Command::Flag(command) => cmd::flag::run(&agent?, command),
        Command::Tags(flags) => cmd::tags::run(&agent?, &flags),
        Command::Event(command) => cmd::event::run(&agent?, command),
        Command::Monitor(flags) => cmd::monitor::run(&agent?, &flags),
        Command::Completions(flags) => cmd::manual::completions(&flags),
        Command::Version => cmd::help::version(),
        Command::Man(flags) => cmd::manual::pages(&flags),
        #[cfg(feature = "lab")]
        Command::Plan(flags) => cmd::plan::run(agent, &flags),
        #[cfg(feature = "lab")]
        Command::Advise(flags) => cmd::advise::run(&flags),
        #[cfg(feature = "lab")]
        Command::Sim(command) => cmd::sim::run(command),
        #[cfg(not(feature = "lab"))]
        Command::WithoutLab { .. } => Err(Failure::Misuse(
            "`sim`, `plan` and `advise` are not in this build: run `make build`, then use \
             target/release/tidings"
                .to_owned(),
        )),
    }
}

/// Prints a text as one line on standard error.
fn print_error(text: &str) {
    use std::io::Write;
    let line: Vec<&str> = text.lines().map(str::trim).filter(|l| !l.is_empty()).collect();
    let _ = writeln!(std::io::stderr(), "tidings: {}", line.join("; "));
}
