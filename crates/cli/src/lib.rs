//! The commands, each with its flags in its own file, and the function that calls them.

mod acl;
mod agents;
mod aggregate;
mod aliases;
mod anomalies;
mod args;
mod authority;
mod backup;
mod can_stop;
mod certificates;
mod client;
mod config;
mod consensus;
mod daemon;
mod demo;
mod event;
mod examples;
mod flag;
mod flags;
mod force_leave;
mod help;
mod input;
mod join;
mod keygen;
mod keyring;
mod keys;
mod keyspace;
mod kubernetes;
mod kv;
mod lab;
mod leave;
mod lock;
mod maintenance;
mod manual;
mod members;
mod monitor;
mod origin;
mod output;
mod progress;
mod publish;
mod query;
mod readiness;
mod receipt;
mod reload;
mod ring;
mod rtt;
mod running;
mod selector;
mod service;
mod services;
mod setup;
mod sites;
mod status;
mod store;
mod tags;
mod token;
mod validate;
mod value;
mod why;

use tidings_server::failure::Failure;

use self::args::Command;
use self::client::Client;

pub use self::args::{Args, definition, parse};
pub use self::daemon::Daemon;
pub use self::help::groups;

/// Runs the command of a command line.
pub fn run(args: Args, daemon: &Daemon) -> Result<(), Failure> {
    match agents::choose(&args) {
        Ok(agent) => {
            let reader = agent.clone().if_hidden(readiness::if_hidden(&args.command));
            let done = readiness::noted(&agent, args.command, |it| call(Ok(reader), it, daemon));
            done.map_err(|failure| agent.with_advice(failure))
        }
        wrong => call(wrong, args.command, daemon),
    }
}

/// Calls the function of each command. A wrong address fails only those that need the agent.
fn call(agent: Result<Client, Failure>, command: Command, daemon: &Daemon) -> Result<(), Failure> {
    match command {
        Command::Agent(flags) => (daemon.run)(&flags),
        Command::Demo(flags) => demo::run(&flags),
        Command::Config(flags) => config::run(&flags),
        Command::Validate(flags) => validate::run(&flags, daemon, setup::check_file),
        Command::Members(flags) => members::run(&agent?, &flags),
        Command::Services(flags) => services::run(&agent?, &flags),
        Command::Service(command) => service::run(&agent?, &command),
        Command::Maintenance(command) => maintenance::run(&agent?, &command),
        Command::Status(flags) => status::run(&agent?, &flags),
        Command::Trace(flags) => kv::trace(&agent?, &flags),
        Command::Anomalies(flags) => anomalies::run(&agent?, &flags),
        Command::Why(flags) => why::run(&agent?, &flags),
        Command::Sites(flags) => sites::run(&agent?, &flags),
        Command::Rtt(flags) => rtt::run(&agent?, &flags),
        Command::Join(flags) => join::run(&agent?, &flags),
        Command::CanStop(flags) => can_stop::run(&agent?, &flags),
        Command::Leave(flags) => leave::run(&agent?, &flags),
        Command::ForceLeave(flags) => force_leave::run(&agent?, &flags),
        Command::Reload(flags) => reload::run(&agent?, &flags),
        Command::Setup(command) => setup::run(command, daemon),
        Command::Acl(command) => acl::run(&agent?, command),
        Command::TokenFile(command) => token::run(&command),
        Command::Keyring(command) => keyring::run(agent, &command),
        Command::Authority(command) => authority::run(&command),
        Command::Certificates(flags) => certificates::run(&agent?, &flags),
        Command::Publish(flags) => publish::run(&agent?, &flags),
        Command::Keyspace(command) => keyspace::run(&agent?, command),
        Command::Kv(flags) => kv::run(&agent?, flags),
        Command::Lock(flags) => lock::run(&agent?, &flags),
        Command::LockTether(tether) => lock::tether::run(&tether),
        Command::Backup(flags) => backup::cluster::save(&agent?, &flags),
        Command::Restore(flags) => backup::cluster::restore(&agent?, &flags),
        Command::Consensus(command) => consensus::run(&agent?, command),
        Command::Ring(command) => ring::run(&agent?, command),
        Command::Store(command) => store::run(&agent?, command),
        Command::Aggregate(command) => aggregate::run(&agent?, command),
        Command::Flag(command) => flag::run(&agent?, command),
        Command::Tags(flags) => tags::run(&agent?, &flags),
        Command::Event(command) => event::run(&agent?, command),
        Command::Query(flags) => query::run(&agent?, &flags),
        Command::Monitor(flags) => monitor::run(&agent?, &flags),
        Command::KubernetesReporter(flags) => kubernetes::run(&agent?, &flags),
        Command::Completions(flags) => manual::completions(&flags, definition()),
        Command::Version => help::version(),
        Command::Man(flags) => manual::pages(&flags, definition()),
        Command::Plan(flags) => lab::plan::run(agent, &flags),
        Command::Advise(flags) => lab::advise::run(&flags),
        Command::Sim(command) => lab::sim::run(command),
    }
}
