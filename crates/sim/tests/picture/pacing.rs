//! Decides when the animation shows each thing, in milliseconds from its start.
//!
//! A packet takes under a millisecond and a verdict takes seconds, so no single speed would do.
//! Instead each packet takes one beat, and waits for those that its sender had received, as with
//! a Lamport clock.

use tidings_proto::Time;

use super::recording::Datagram;
use super::steps::Step;

pub(super) const BEAT: usize = 700;
/// The least length of a step, which leaves time to read its caption.
const STEP_MIN: usize = 5 * BEAT;

pub(super) struct Pacing {
    pub(super) start: usize,
    /// One for each arrow of the step.
    pub(super) departures: Vec<usize>,
    /// One for each change of the step.
    pub(super) changes: Vec<usize>,
    /// When all arrows and changes are there.
    pub(super) complete: usize,
    pub(super) end: usize,
}

impl Pacing {
    /// The first beat shows the still image, for programs that draw only the first frame.
    pub(super) fn of_all(steps: &[Step]) -> Vec<Pacing> {
        let mut pacings: Vec<Pacing> = Vec::new();
        for step in steps {
            let start = pacings.last().map_or(BEAT, |previous| previous.end);
            pacings.push(Pacing::new(step, start));
        }
        pacings
    }

    fn new(step: &Step, start: usize) -> Pacing {
        let mut pacing = Pacing {
            start,
            departures: Vec::new(),
            changes: Vec::new(),
            complete: start,
            end: start,
        };
        for (datagram, _) in &step.arrows {
            pacing.departures.push(pacing.moment(step, datagram.from, datagram.sent));
        }

        let all_arrived = pacing.departures.iter().max().expect("a step has an arrow") + BEAT;
        for change in &step.changes {
            // A death or a timeout follows all arrows. Any other change comes with a packet.
            let coincides = |(datagram, _): &(Datagram, _)| {
                (datagram.from, datagram.sent) == (change.member, change.at)
                    || (datagram.to, datagram.arrived) == (change.member, Some(change.at))
            };
            let moment = match step.arrows.iter().any(coincides) {
                true => pacing.moment(step, change.member, change.at),
                false => all_arrived + BEAT / 2,
            };
            pacing.changes.push(moment);
        }

        pacing.complete = pacing.changes.iter().copied().fold(all_arrived, usize::max);
        pacing.end = (all_arrived + 2 * BEAT).max(start + STEP_MIN);
        pacing
    }

    /// The first moment after the arrows that this member has received by `at`.
    fn moment(&self, step: &Step, member: usize, at: Time) -> usize {
        let placed = step.arrows.iter().zip(&self.departures);
        let received = placed.filter(|((datagram, _), _)| {
            datagram.to == member && datagram.arrived.is_some_and(|arrived| arrived <= at)
        });
        received.map(|(_, departure)| departure).max().unwrap_or(&self.start) + BEAT
    }
}
