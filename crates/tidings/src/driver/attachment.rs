//! How a subsystem takes part in the loop.

use tidings_proto::io::{Alarm, Command, CommandError, Event, Member};
use tidings_proto::{NodeId, View};
use tokio::time::Instant;

use crate::host::Host;
use crate::host::disk::Closing;
use crate::transport::stream::Incoming;

/// The part of a subsystem that runs in the node's loop, so none of its methods may wait.
///
/// The loop calls the attachments in the order of [`Launch::attach`](super::Launch::attach). It
/// drops them when it ends, even if its task is cancelled, so a subsystem stops in `Drop`.
pub(crate) trait Attachment: Send {
    /// Sees each event before the watchers do, with its reserved tags. `me` is this node.
    fn note(&mut self, _event: &Event, _me: NodeId) {}

    /// Sees each change in the core's table of members, before readers of the mirror do. `new`
    /// takes the slot of `old`, which may have moved to another one. Only `new` has reserved tags.
    fn note_slot(&mut self, _view: &View<'_>, _old: Option<&Member>, _new: Option<&Member>) {}

    /// The mode, the certificate or the authorities of this node have changed.
    fn note_trust(&mut self) {}

    /// The core may show anything now, without events: it was started or replaced, or its trust
    /// has changed.
    fn restart(&mut self, _view: &View<'_>) {}

    /// May refuse a command, right before the core takes it.
    fn check(&self, _command: &Command) -> Result<(), CommandError> {
        Ok(())
    }

    /// The content of a peer's request, if that is meant for this subsystem and not for the core.
    fn claim(&self, _view: &View<'_>, _request: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Gets a request that it has claimed, with that content, unless the sender is refused.
    fn serve(&self, _request: Incoming) {}

    /// When the loop has to wake up for [`Attachment::look`].
    fn due(&self) -> Option<Instant> {
        None
    }

    /// Runs at the end of every turn, so it must return at once if there is nothing to do. The last
    /// attachment looks first, so that those below it see its alarm in the same turn.
    fn look(&mut self, _view: &View<'_>, _host: &Host) -> Option<Alarm> {
        None
    }

    /// What the node awaits after it has dropped this, before it frees its data directory.
    fn released(&self) -> Option<Closing> {
        None
    }
}
