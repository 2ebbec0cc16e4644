//! `tidings event`: sends and lists user events.

use std::ffi::{OsStr, OsString};

use clap::Subcommand;
use tidings_server::api::events::UserEvent;
use tidings_server::failure::Failure;

use super::client::{Client, segment};
use super::flags::Site;
use super::input::read_json;
use super::monitor::decoded;
use super::output::{confirm, plain, print_json, print_line, table, timestamp};
use super::running::block_on;

#[derive(Subcommand, Debug)]
pub(crate) enum Event {
    /// Send an event to all nodes.
    Send {
        /// The name of the event, by which handlers select it.
        name: String,
        /// At most 8 KiB; "-" reads standard input.
        #[arg(default_value = "")]
        payload: OsString,
        #[command(flatten)]
        site: Site,
    },
    /// List the recent events, oldest first. The agent keeps them for five minutes by default.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

pub(crate) fn run(agent: &Client, command: Event) -> Result<(), Failure> {
    match command {
        Event::Send { name, payload, site } => {
            send(&agent.in_site(site.dc.as_deref(), false), &name, &payload)
        }
        Event::List { json } => list(agent, json),
    }
}

fn send(agent: &Client, name: &str, payload: &OsStr) -> Result<(), Failure> {
    if name.is_empty() {
        return Err(Failure::Misuse("NAME \"\": expected the name of an event".to_owned()));
    }
    let payload = super::flags::payload(payload)?;
    block_on(agent.put(&format!("/v1/event/fire/{}", segment(name)), payload))?;
    confirm(if agent.has_site() {
        "sent to the live members of that site"
    } else {
        "sent to the live members"
    })
}

fn list(agent: &Client, json: bool) -> Result<(), Failure> {
    let answer = block_on(agent.get("/v1/tidings/events"))?;
    if json {
        return print_json(&answer);
    }
    let events: Vec<UserEvent> = read_json(&answer)?;
    let rows = events.iter().map(|event| {
        let time = format!("{:.3}", timestamp(event.at_ms));
        vec![time, plain(&event.from), plain(&event.name), decoded(&event.payload)]
    });
    print_line(&table(&["TIME", "FROM", "NAME", "PAYLOAD"], rows.collect()))
}
