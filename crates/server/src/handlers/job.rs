//! What one run of a handler is for.

use std::sync::Arc;

use tidings::Member;
use tidings::members::MemberChange;
use tidings::queries::Request;
use tidings::watch::UserEvent;
use tokio::time::Instant;

pub(super) enum Job {
    Query(Request),
    Event(Arc<UserEvent>),
    Members(Batch),
    Watch { watch: String, index: u64, input: String },
}

/// Changes of one kind that followed each other.
pub(super) struct Batch {
    pub(super) change: MemberChange,
    pub(super) members: Vec<Arc<Member>>,
    /// The run does not begin earlier, so that the rest of a burst can join it.
    pub(super) due: Instant,
}

impl Job {
    /// How many queries, events or member changes this stands for.
    pub(super) fn count(&self) -> usize {
        match self {
            Job::Members(batch) => batch.members.len(),
            Job::Query(_) | Job::Event(_) | Job::Watch { .. } => 1,
        }
    }

    /// A few words for the log.
    pub(super) fn describe(&self) -> String {
        match self {
            Job::Query(request) => format!("query {:?} from {:?}", request.name(), request.from()),
            Job::Event(event) => format!("event {:?} from {:?}", event.name, event.from),
            Job::Members(batch) => format!("member-{}", batch.change),
            Job::Watch { watch, .. } => format!("the watch of {watch}"),
        }
    }
}
