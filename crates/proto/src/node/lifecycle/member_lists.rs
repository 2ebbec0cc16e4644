//! Knows whether a joining node has the list of members from a peer that had itself joined.
//!
//! Nodes that restart together admit each other, and their lists then lack those that ran all along.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::MembersEnd;
use crate::base::time::Time;
use crate::wire::frame::{Frames, kind};

#[derive(Debug, Default)]
pub(crate) struct MemberLists {
    /// The addresses from which the pages of a joined peer are arriving.
    arriving: BTreeSet<SocketAddr>,
    has_complete: bool,
    rest_until: Time,
}

impl MemberLists {
    pub(super) fn has_complete(&self) -> bool {
        self.has_complete
    }

    /// On a slow link, each round of the search would otherwise add one more transfer of the list.
    pub(super) fn may_ask_again(&mut self, now: Time) -> bool {
        let is_rested = self.rest_until <= now;
        if is_rested {
            self.rest_until = now + REST;
        }
        is_rested
    }

    /// Only the first page, at cursor 0, says whether its sender has joined.
    pub(super) fn on_page(&mut self, from: SocketAddr, cursor: u64, page: &[u8], end: &MembersEnd) {
        let has_joined = match cursor {
            0 => Frames::new(page).flatten().all(|(frame, _)| frame != kind::STILL_JOINING),
            _ => self.arriving.contains(&from),
        };

        self.arriving.remove(&from);
        match end.next {
            Some(_) if has_joined => drop(self.arriving.insert(from)),
            Some(_) => {}
            None => self.has_complete |= has_joined,
        }
    }
}

const REST: Duration = Duration::from_secs(2);
