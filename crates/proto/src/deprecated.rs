//! Former names of methods and variants, so that programs for earlier releases still compile.
#![allow(non_upper_case_globals)]

use crate::base::session::Session;
use crate::config::Broadcast;
use crate::io::{CommandError, Path};
use crate::node::{EntryView, PaceStatus, Usage, View};
use crate::state::crdt::{Delta, DeltaResult, Merged};

#[doc(hidden)]
impl Path {
    #[deprecated = "use `Path::Gossip`"]
    pub const Rumour: Path = Path::Gossip;
    #[deprecated = "use `Path::Sync`"]
    pub const Session: Path = Path::Sync;
}

#[doc(hidden)]
impl Broadcast {
    #[deprecated = "use `Broadcast::Gossip`"]
    pub const Rumours: Broadcast = Broadcast::Gossip;
}

#[doc(hidden)]
impl Merged {
    #[deprecated = "use `apply_delta`"]
    pub fn meet(&mut self, delta: &Delta) -> DeltaResult {
        self.apply_delta(delta)
    }
}

#[doc(hidden)]
impl View<'_> {
    #[deprecated = "use `usage`"]
    pub fn holdings(&self) -> Vec<Usage> {
        self.usage()
    }

    #[deprecated = "use `pace_status`"]
    pub fn paced(&self) -> Option<PaceStatus> {
        self.pace_status()
    }

    #[deprecated = "use `add_to_session`"]
    pub fn remember(&self, entry: &EntryView, session: &mut Session) -> Result<(), CommandError> {
        self.add_to_session(entry, session)
    }

    #[deprecated = "use `queued_updates`"]
    pub fn rumours_waiting(&self) -> usize {
        self.queued_updates()
    }

    #[deprecated = "use `members_blocking_gc`"]
    pub fn waited_for(&self) -> Vec<String> {
        self.members_blocking_gc()
    }
}
