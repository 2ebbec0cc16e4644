//! `tidings force-leave`: declares a failed member as left.

use super::{block_on, confirm, plain};
use crate::client::{Client, segment};
use crate::{Failure, args};

pub(crate) fn run(agent: &Client, flags: &args::ForceLeave) -> Result<(), Failure> {
    let prune = if flags.prune { "?prune" } else { "" };
    let path = format!("/v1/agent/force-leave/{}{prune}", segment(&flags.name));
    block_on(agent.put(&path, ""))?;
    confirm(&format!("{} is marked as having left", plain(&flags.name)))
}
