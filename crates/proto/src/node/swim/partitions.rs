//! Reports members that were lost together as one event.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::{Event, Member, MemberChange, Partition};
use crate::node::swim::SwimCx;

/// The event waits for further losses, but no longer than this many quiet periods.
const CUT_WAITS_MAX: u32 = 10;

#[derive(Debug)]
pub(crate) struct Partitions {
    /// Members that were lost since the last event and have not come back.
    gone: BTreeMap<NodeId, Arc<Member>>,
    first: Time,
    last: Time,
    next: Time,
}

impl Partitions {
    pub(crate) fn new() -> Partitions {
        Partitions { gone: BTreeMap::new(), first: Time::ZERO, last: Time::ZERO, next: Time::NEVER }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.next
    }

    /// Records a change of a member.
    pub(crate) fn note(&mut self, change: MemberChange, member: &Arc<Member>, now: Time) {
        match change {
            MemberChange::Failed | MemberChange::Leave => {
                if self.gone.is_empty() {
                    self.first = now;
                }
                self.last = now;
                self.gone.insert(member.id, Arc::clone(member));
            }
            MemberChange::Join => drop(self.gone.remove(&member.id)),
            _ => return,
        }
        self.next = now;
    }
}

impl SwimCx<'_> {
    pub(crate) fn run_partitions(&mut self) {
        let now = self.env.now.mono;
        if self.swim.partitions.next > now {
            return;
        }
        if self.report_at() <= now {
            let gone: Vec<Arc<Member>> =
                std::mem::take(&mut self.swim.partitions.gone).into_values().collect();
            self.env.stats.cuts += 1;
            let cut = Partition { gone, alive: self.swim.table.size() };
            self.env.out.event(Event::Cut(Arc::new(cut)));
        }
        self.swim.partitions.next = self.report_at();
    }

    /// When to report the lost members: after a quiet period without further losses or open
    /// suspicions, or when the maximum wait is over.
    fn report_at(&self) -> Time {
        if self.swim.partitions.gone.is_empty() {
            return Time::NEVER;
        }
        let quiet = self.env.config.cut_quiet;
        let at_most = self.swim.partitions.first + quiet * CUT_WAITS_MAX;
        let since = if self.swim.judge.suspects() == 0 {
            self.swim.partitions.last
        } else {
            self.env.now.mono
        };
        (since + quiet).min(at_most)
    }
}
