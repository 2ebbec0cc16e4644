//! `tidings agent`: runs the agent in the foreground.

use crate::config::flags::Agent;
use crate::daemon;
use crate::failure::Failure;

pub(crate) fn run(flags: &Agent) -> Result<(), Failure> {
    daemon::run(flags)
}
