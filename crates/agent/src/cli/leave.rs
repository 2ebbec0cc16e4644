//! `tidings leave`: returns when the other members know that the node leaves.

use super::client::Client;
use super::{block_on, confirm};
use crate::failure::Failure;

pub(crate) fn run(agent: &Client) -> Result<(), Failure> {
    block_on(agent.put("/v1/agent/leave", ""))?;
    confirm("the agent has left the cluster and is stopping")
}
