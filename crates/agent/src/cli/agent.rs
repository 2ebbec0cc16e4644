//! `tidings agent`: runs the agent in the foreground.

use tidings_server::config::flags::Agent;
use tidings_server::failure::Failure;

use crate::daemon;

pub(crate) fn run(flags: &Agent) -> Result<(), Failure> {
    daemon::run(flags)
}
