//! `tidings force-leave`: declares a failed member as left.

use super::client::{Client, segment};
use super::{block_on, confirm, plain};
use crate::failure::Failure;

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
    confirm(&format!("{} is marked as having left", plain(&flags.name)))
}
