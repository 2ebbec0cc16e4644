//! Warns while a node may own nothing for lack of a majority. Ending that may need an operator.

use std::time::Duration;

use tidings_proto::View;
use tidings_proto::io::Ownership;
use tokio::time::Instant;

#[derive(Default)]
pub(in crate::driver) struct MajorityLog {
    /// `None` while the node may own things.
    due: Option<Instant>,
}

impl MajorityLog {
    /// It needs no timer, because the probes of the core wake the loop.
    pub(in crate::driver) fn look(&mut self, view: &View<'_>) {
        if view.owning() != Ownership::No || view.left() {
            self.due = None;
            return;
        }

        let now = Instant::now();
        if now < *self.due.get_or_insert(now + WARN_EVERY) {
            return;
        }
        self.due = Some(now + WARN_EVERY);

        // A node also says `no` for other reasons, such as an expired certificate.
        let majority = view.majority();
        if !majority.is_held {
            tracing::warn!(
                "this node may own nothing, because it has no majority: it reaches {} of the {} \
                 members that count. A member that has returned with a new identity, as without \
                 its data directory, counts as missing. Start the missing members. If all of them \
                 are down for good, call `Node::force_leave_failed` on one node, or run \
                 `tidings force-leave --failed`",
                majority.present,
                majority.counted,
            );
        }
    }
}

/// The first warning waits this long too, because a restart or a short partition ends by itself.
const WARN_EVERY: Duration = Duration::from_secs(60);
