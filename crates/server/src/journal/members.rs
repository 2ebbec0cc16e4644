//! Keeps when this agent saw members join, fail, recover and leave.

use std::collections::{BTreeMap, VecDeque};

use tidings::members::MemberChange;
use tidings::{Member, Members, NodeId, Status};

/// Changes of all members together. A further one replaces the oldest.
const CHANGES_MAX: usize = 4096;
/// The latest changes under one name that are listed.
const LISTED_MAX: usize = 32;

#[derive(Default)]
pub(super) struct MemberChanges(VecDeque<Noted>);

struct Noted {
    at_ms: u64,
    id: NodeId,
    name: Box<str>,
    change: MemberChange,
}

impl MemberChanges {
    pub(super) fn note(&mut self, at_ms: u64, member: &Member, change: MemberChange) {
        if !matches!(change, MemberChange::Join | MemberChange::Failed | MemberChange::Leave) {
            return;
        }
        if self.0.len() == CHANGES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Noted { at_ms, id: member.id, name: member.name.as_str().into(), change });
    }

    /// Notes what happened before the first event, or while events were lost.
    pub(super) fn catch_up(&mut self, at_ms: u64, members: &Members) {
        let last: BTreeMap<_, _> = self.0.iter().map(|noted| (noted.id, noted.change)).collect();
        let has_dropped = self.0.len() == CHANGES_MAX;
        for member in members.iter() {
            let change = match member.status {
                Status::Failed => MemberChange::Failed,
                Status::Leaving | Status::Left => MemberChange::Leave,
                _ => MemberChange::Join,
            };
            if last.get(&member.id).map_or(!has_dropped, |last| *last != change) {
                self.note(at_ms, member, change);
            }
        }
    }

    /// The changes of all identities with this name, oldest first.
    pub(super) fn of(&self, name: &str) -> Vec<(u64, &'static str)> {
        let (mut listed, mut failed) = (Vec::new(), None);
        for noted in self.0.iter().filter(|noted| *noted.name == *name) {
            let word = match noted.change {
                MemberChange::Failed => "failed",
                MemberChange::Leave => "left",
                _ if failed == Some(noted.id) => "recovered",
                _ => "joined",
            };
            failed = (noted.change == MemberChange::Failed).then_some(noted.id);
            listed.push((noted.at_ms, word));
        }
        listed.split_off(listed.len().saturating_sub(LISTED_MAX))
    }
}
