//! `tidings force-leave`: declares a failed member as left.

use serde_json::Value;
use tidings_server::failure::{Failure, print_error};

use super::client::{Client, segment};
use super::{block_on, confirm, plain, read_json};

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Name of the failed member.
    name: String,
    /// Also retire its identity forever; writes that only this member had are lost.
    #[arg(long)]
    prune: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let prune = if flags.prune { "?prune" } else { "" };
    let path = format!("/v1/agent/force-leave/{}{prune}", segment(&flags.name));
    block_on(agent.put(&path, ""))?;
    // An agent without a log has no such status.
    let log = block_on(agent.get("/v1/tidings/consensus?brief")).and_then(|body| read_json(&body));
    if log.is_ok_and(|log| is_voter(&log, &flags.name)) {
        print_error(&format!(
            "warning: {} stays one of the voters until a spare takes its place: see `tidings \
             consensus status`, and start one with --voter before the next voter stops",
            plain(&flags.name)
        ));
    }
    confirm(&format!("{} is marked as having left", plain(&flags.name)))
}

fn is_voter(log: &Value, name: &str) -> bool {
    let mut rows = log["voters"].as_array().into_iter().flatten();
    rows.any(|row| row["name"] == name && row["role"] == "follower")
}
