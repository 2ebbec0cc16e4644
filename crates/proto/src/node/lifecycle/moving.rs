//! Announces that the address of this node has changed.

use std::net::SocketAddr;

use crate::base::time::Now;
use crate::io::{CommandError, Outbox};
use crate::node::{Node, Phase};

impl Node {
    /// Announces that other nodes reach this one at `addr` from now on. Call [`Node::handle`] with
    /// [`Input::Tick`](crate::io::Input::Tick) afterwards. This fails while the node waits for its
    /// disk, and once it leaves.
    pub fn set_address(
        &mut self,
        now: Now,
        addr: SocketAddr,
        out: &mut Outbox,
    ) -> Result<(), CommandError> {
        match self.env.phase {
            Phase::Running => {}
            Phase::Starting => return Err(CommandError::NotSynced),
            Phase::Leaving(_) | Phase::Left => return Err(CommandError::Left),
        }
        self.env.now = now;
        std::mem::swap(&mut self.env.out, out);
        let moved = self.swim().set_address(addr);
        std::mem::swap(&mut self.env.out, out);
        moved
    }
}
