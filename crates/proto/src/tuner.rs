//! Adapts the pace of gossip to `spread_target`, and says whether `bytes_per_second` suffices, from
//! outside the node.

use crate::base::time::Time;
use crate::flow::pace::{Counted, Governor};
use crate::node::{Node, PaceStatus};

/// Reads the traffic counters of one node about once a second, and sets its pace of gossip.
///
/// Without a tuner, a node keeps the pace of its settings. It still obeys the byte budget.
#[derive(Debug, Default)]
pub struct Tuner(Option<Box<Tuning>>);

#[derive(Debug)]
struct Tuning {
    governor: Governor,
    /// The time of the last step, and the counters of the node at that time.
    since: Time,
    counted: Counted,
}

impl Tuner {
    /// Call this after each [`Node::handle`]. The tuner needs no timer, because even an idle node
    /// runs once per probe period.
    pub fn run(&mut self, node: &mut Node, now: Time) {
        let view = node.view();
        let settings = view.settings();
        if !settings.adapts() {
            self.0 = None;
            return;
        }
        if self.0.as_ref().is_some_and(|tuning| now < tuning.since + Governor::STEP) {
            return;
        }
        let Tuning { governor, since, counted } = &mut **self.0.get_or_insert_with(|| {
            let governor = Governor::new(settings);
            Box::new(Tuning { governor, since: now, counted: view.traffic() })
        });
        let (total, (nodes, round_trip)) = (view.traffic(), view.size_and_round_trip());
        governor.step(settings, nodes, round_trip, total.since(counted), now.since(*since));
        (*since, *counted) = (now, total);
        let (pace, load, outlook) = (governor.pace(), *governor.load(), governor.outlook());
        node.set_pace(PaceStatus { pace, load, outlook });
    }
}
