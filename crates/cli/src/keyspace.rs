//! `tidings keyspace`: declares and lists keyspaces.

use std::time::Duration;

use clap::Subcommand;
use hyper::Method;
use tidings_server::api::keyspace::{self as api, Declaration};
use tidings_server::failure::Failure;
use tidings_server::memory::in_units;
use tidings_settings::duration;

use super::client::{Client, segment};
use super::flags::word;
use super::input::read_json;
use super::output::{plain, print_json, print_line, table, to_json};
use super::running::block_on;

const PATH: &str = "/v1/tidings/keyspace";

#[derive(Subcommand, Debug)]
pub(crate) enum Keyspace {
    /// Declare a keyspace for all nodes. Options that you omit keep their value.
    Set {
        /// The name of the keyspace.
        name: String,
        /// any, lww, register, counter, set, flag, map, max or min.
        #[arg(long, value_name = "KIND", value_parser = word)]
        kind: Option<String>,
        /// eventual or causal. Stronger guarantees need consensus, see `tidings advise`.
        #[arg(long, value_name = "PROMISE", value_parser = word)]
        consistency: Option<String>,
        /// The default TTL of plain values, such as 60s. With 0s, they do not expire.
        #[arg(long = "ttl", value_name = "TIME", value_parser = word)]
        lifetime: Option<String>,
        /// How updates travel with broadcast = "gossip": push, pull (for updates that can wait) or push-pull.
        #[arg(long, value_name = "MODE", value_parser = word)]
        mode: Option<String>,
        /// on: members that read a key often receive its updates first.
        #[arg(long, value_name = "on|off", value_parser = word)]
        hot: Option<String>,
    },
    /// List the keyspaces with their declarations, sizes and busiest writers.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

pub(crate) fn run(agent: &Client, command: Keyspace) -> Result<(), Failure> {
    match command {
        Keyspace::List { json } => list(agent, json),
        Keyspace::Set { name, kind, consistency, lifetime, mode, hot } => {
            let declaration = Declaration { kind, consistency, lifetime, mode, hot };
            let (url, body) = (format!("{PATH}/{}", segment(&name)), to_json(&declaration)?);
            let answer = block_on(agent.answer(Method::PUT, &url, body.into()))?;
            match answer.status.is_success() {
                true => Ok(()),
                false => {
                    let text = String::from_utf8_lossy(&answer.body).into_owned();
                    // A consistency that Tidings cannot give is misuse, like a misspelt one.
                    if answer.status == hyper::StatusCode::NOT_IMPLEMENTED {
                        return Err(Failure::Misuse(text));
                    }
                    Err(answer.refusal())
                }
            }
        }
    }
}

fn list(agent: &Client, json: bool) -> Result<(), Failure> {
    let answer = block_on(agent.get(PATH))?;
    if json {
        return print_json(&answer);
    }
    let records: Vec<api::Keyspace> = read_json(&answer)?;
    let shown = |ms| duration::show(Duration::from_millis(ms));
    let lifetime = |r: &api::Keyspace| r.lifetime_ms.map_or("-".to_owned(), shown);
    let rows = records.iter().map(|r| {
        let declared = if r.declared { "yes" } else { "no" }.to_owned();
        let hot = if r.hot { "on" } else { "off" }.to_owned();
        let words =
            [r.kind.clone(), r.consistency.clone(), r.mode.clone(), hot, lifetime(r), declared];
        let usage = r.usage.as_ref().map_or(vec!["-".to_owned(); 3], |usage| {
            vec![in_units(usage.bytes), in_units(usage.memory_bytes), plain(&usage.busiest())]
        });
        [vec![plain(&r.name)], words.to_vec(), usage].concat()
    });
    print_line(&table(
        &[
            "NAME",
            "KIND",
            "CONSISTENCY",
            "MODE",
            "HOT",
            "TTL",
            "DECLARED",
            "SIZE",
            "MEMORY",
            "WRITERS",
        ],
        rows.collect(),
    ))
}
