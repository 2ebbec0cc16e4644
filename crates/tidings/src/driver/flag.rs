//! A flag as the mirror holds it. The module `flags` exports these types.

use std::sync::Arc;

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::flag::{Share, ValueType};
use tidings_proto::node::FlagView;

/// A flag as one node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Flag {
    /// The name of the flag.
    pub name: String,
    /// The type of its values.
    pub kind: ValueType,
    /// The value for this node, as text: the staged value if the stage includes it.
    pub value: Arc<str>,
    /// The value for members outside the stage.
    pub base: Arc<str>,
    /// The rollout of another value, if there is one.
    pub stage: Option<Stage>,
    /// Rises with each change.
    pub revision: u64,
    /// The number of concurrent changes that lost against this one.
    pub concurrent: usize,
    /// The identity of the last write.
    pub dot: Dot,
    /// The time of the last write.
    pub timestamp: Hlc,
}

/// The rollout of a value to a share of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stage {
    /// The new value, as text.
    pub value: Arc<str>,
    /// The members that get it.
    pub share: Share,
    /// Whether this node has the new value.
    pub here: bool,
    /// Why the stage was stopped. Empty while it runs.
    pub stops: Vec<Arc<str>>,
    /// It stays the same while the share changes. This exists for the agent, so any release may
    /// change it.
    #[doc(hidden)]
    pub id: (u64, u64),
}

impl Flag {
    pub(super) fn new(view: FlagView) -> Arc<Flag> {
        let value = view.value().clone();
        let (document, stops, here) = (view.flag.document, view.flag.stops, view.staged_here);
        Arc::new(Flag {
            name: view.name,
            kind: document.kind,
            value,
            base: document.value,
            stage: document.stage.map(|it| {
                let id = (it.id.writer, it.id.seq);
                Stage { value: it.value, share: it.share, here, stops, id }
            }),
            revision: document.revision,
            concurrent: view.flag.rivals,
            dot: view.dot,
            timestamp: view.timestamp,
        })
    }
}
