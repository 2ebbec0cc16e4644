//! Says so if a command has its answer from an agent that is not ready.

use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use tidings_server::failure::{ErrorCode, Failure};

use super::args::Command;
use super::client::{Client, IfHidden};
use super::flag::Flag;
use super::keyring::Keyring;
use super::keyspace::Keyspace;
use super::kv::Kv;
use super::output::{plain, warn};
use super::running::block_on;

/// Runs a command. The note joins its error, so that an error stays one line.
pub(crate) fn noted(
    agent: &Client,
    command: Command,
    run: impl FnOnce(Command) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if matches!(command, Command::Status(_)) {
        return run(command).map_err(|failure| explain_unknown_token(agent, failure));
    }

    let note = || {
        let why = why_not_ready(agent)?;
        Some(format!("this agent is not ready, so it may not know the cluster: {why}"))
    };
    if is_endless(&command) {
        note().iter().for_each(|note| warn(note));
        return run(command);
    }

    let (relies_on_gossip, is_local) = (relies_on_gossip(&command), is_local(&command));
    match run(command) {
        Ok(()) if relies_on_gossip => {
            note().iter().for_each(|note| warn(note));
            Ok(())
        }
        Err(failure) if is_local && let Some(note) = note() => {
            Err(failure.after(&format!("{note}. Its answer")))
        }
        done => done,
    }
}

/// A joining agent refuses all other commands by itself, and says why.
fn is_local(command: &Command) -> bool {
    matches!(command, Command::Service(_) | Command::ForceLeave(_) | Command::Certificates(_))
}

/// A list that ACLs have emptied looks like an empty cluster too.
pub(crate) fn if_hidden(command: &Command) -> IfHidden {
    match command {
        _ if relies_on_gossip(command) => IfHidden::Fail,
        _ if is_endless(command) => IfHidden::Warn,
        Command::Kv(_) => IfHidden::Warn,
        _ => IfHidden::GoOn,
    }
}

/// An agent that is still joining lacks the tokens, so it refuses even `status`.
fn explain_unknown_token(agent: &Client, failure: Failure) -> Failure {
    if let Failure::Refused(ErrorCode::UnknownToken, text) = &failure
        && let Some(why) = why_not_ready(agent)
    {
        let note = "this agent is not ready, so it may not know the token";
        return Failure::Failed(format!("{note}: {why}. Its answer: {text}"));
    }
    failure
}

fn is_endless(command: &Command) -> bool {
    matches!(
        command,
        Command::Monitor(_) | Command::Kv(Kv::Watch { .. }) | Command::Flag(Flag::Watch { .. })
    )
}

/// An agent also finds the Raft log and the store by gossip. It refuses writes of `kv` by itself.
fn relies_on_gossip(command: &Command) -> bool {
    match command {
        Command::Members(_)
        | Command::Services(_)
        | Command::Service(_)
        | Command::Maintenance(_)
        | Command::Why(_)
        | Command::Rtt(_)
        | Command::Sites(_)
        | Command::Trace(_)
        | Command::ForceLeave(_)
        | Command::Keyring(Keyring::List(_))
        | Command::Certificates(_)
        | Command::Aggregate(_)
        | Command::Event(_)
        | Command::Query(_)
        | Command::Keyspace(Keyspace::List { .. })
        | Command::Flag(Flag::Get { .. } | Flag::List { .. })
        | Command::Kv(Kv::Get { .. } | Kv::List { .. } | Kv::Conflicts { .. }) => true,
        Command::Store(super::store::Store::Restore { dry_run, .. }) => !dry_run,
        Command::Ring(_) | Command::Store(_) => true,
        Command::Consensus(_) => true,
        Command::Plan(flags) => flags.agent,
        _ => false,
    }
}

/// If the agent does not answer, the command itself reports that.
fn why_not_ready(agent: &Client) -> Option<String> {
    let asked = agent.answer(Method::GET, "/readyz", Bytes::new());
    let answer = block_on(async {
        tokio::time::timeout(WAIT, asked).await.map_err(|it| agent.failed(&it))?
    });
    let refusal = answer.ok().filter(|it| it.status == StatusCode::SERVICE_UNAVAILABLE)?;
    Some(plain(String::from_utf8_lossy(&refusal.body).trim()))
}

const WAIT: Duration = Duration::from_secs(5);
