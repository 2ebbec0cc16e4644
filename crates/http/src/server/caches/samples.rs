//! Samples the node every few seconds: its traffic, the delays of updates, and round trips.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tidings::stats::Stats;
use tidings::{Node, NodeId};
use tidings_proto::convergence::delay::Histogram;
use tidings_proto::node::Measurement;
use tidings_proto::{Now, Time, View};
use tidings_server::api::members::MeasuredRoundTrip;
use tidings_server::api::overview::History;
use tidings_server::api::status::Rates;
use tidings_server::os;
use tokio::time::Instant;

use crate::server::millis;

const STEP: Duration = Duration::from_secs(5);
/// Those of 15 minutes. A further one replaces the oldest.
const STEPS_MAX: usize = 180;
/// The steps over which the status averages its rates: those of one minute.
const STEPS_FOR_RATES: usize = 12;
/// Round trips to all members together. A further one replaces the oldest.
const ROUND_TRIPS_MAX: usize = 4096;
/// The latest round trips to one member that an answer lists.
const ROUND_TRIPS_LISTED_MAX: usize = 120;

#[derive(Default)]
pub(crate) struct Samples(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    last: Option<Sample>,
    steps: VecDeque<Step>,
    /// When a sample was taken, and the datagrams sent and received until then.
    datagrams: VecDeque<(Instant, u64, u64)>,
    /// The member, the time of the wall clock, and microseconds.
    round_trips: VecDeque<(NodeId, u64, u32)>,
    last_round_trip: Time,
}

/// Counters since the start.
struct Sample {
    taken: Instant,
    sent_bytes: u64,
    received_bytes: u64,
    delays: Histogram,
}

/// The difference between two samples.
struct Step {
    at_ms: u64,
    sent_bytes_per_s: u64,
    received_bytes_per_s: u64,
    updates: u64,
    spread_p50_ms: Option<f64>,
    spread_p99_ms: Option<f64>,
}

/// The last few round trips, which the core keeps until a sample fetches them.
pub(crate) struct Probed {
    now: Now,
    measurements: Vec<Measurement>,
}

impl Probed {
    pub(crate) fn read(view: &View<'_>) -> Probed {
        Probed { now: view.now(), measurements: view.measurements().collect() }
    }
}

impl Samples {
    /// Runs until the node stops.
    pub(crate) async fn take(&self, node: &Node) {
        let read = |view: &View<'_>, stats: &Stats| {
            let datagrams = (stats.datagrams_sent, stats.datagrams_received);
            (Sample::read(view, stats), datagrams, Probed::read(view))
        };
        while let Ok((sample, (sent, received), probed)) = node.query(read).await {
            {
                let mut kept = self.0.lock();
                push(&mut kept.datagrams, (sample.taken, sent, received), STEPS_FOR_RATES);
                kept.add(sample, os::unix_ms());
                kept.add_round_trips(&probed);
            }
            tokio::time::sleep(STEP).await;
        }
    }

    /// Datagrams sent and received per second over the last minute, given the counters of now.
    pub(crate) fn datagrams_per_second(&self, sent: u64, received: u64) -> (f64, f64) {
        let kept = self.0.lock();
        let Some(&(at, sent_then, received_then)) = kept.datagrams.front() else {
            return (0.0, 0.0);
        };
        let seconds = at.elapsed().as_secs_f64().max(0.001);
        let rate =
            |now: u64, then: u64| (now.saturating_sub(then) as f64 / seconds * 10.0).round() / 10.0;
        (rate(sent, sent_then), rate(received, received_then))
    }

    /// Over the last minute. `None` until the first step has ended.
    pub(crate) fn bytes_per_second(&self) -> Option<Rates> {
        let steps = &self.0.lock().steps;
        let last = || steps.iter().rev().take(STEPS_FOR_RATES);
        let mean = |of: fn(&Step) -> u64| {
            Some(last().map(of).sum::<u64>().checked_div(last().len() as u64)? as f64)
        };
        Some(Rates {
            sent: mean(|it| it.sent_bytes_per_s)?,
            received: mean(|it| it.received_bytes_per_s)?,
        })
    }

    pub(crate) fn history(&self) -> History {
        let steps = &self.0.lock().steps;
        History {
            step_ms: STEP.as_millis() as u64,
            at_ms: steps.iter().map(|step| step.at_ms).collect(),
            sent_bytes_per_s: steps.iter().map(|step| step.sent_bytes_per_s).collect(),
            received_bytes_per_s: steps.iter().map(|step| step.received_bytes_per_s).collect(),
            updates: steps.iter().map(|step| step.updates).collect(),
            spread_p50_ms: steps.iter().map(|step| step.spread_p50_ms).collect(),
            spread_p99_ms: steps.iter().map(|step| step.spread_p99_ms).collect(),
        }
    }

    /// The round trips to a member, oldest first. `probed` has those since the last sample.
    pub(crate) fn round_trips(&self, member: NodeId, probed: &Probed) -> Vec<MeasuredRoundTrip> {
        let mut kept = self.0.lock();
        kept.add_round_trips(probed);
        let own = kept.round_trips.iter().rev().filter(|(id, ..)| *id == member);
        let shown = |&(_, at_ms, micros): &(NodeId, u64, u32)| MeasuredRoundTrip {
            at_ms,
            ms: f64::from(micros) / 1000.0,
        };
        let mut latest: Vec<_> = own.take(ROUND_TRIPS_LISTED_MAX).map(shown).collect();
        latest.reverse();
        latest
    }
}

impl Kept {
    fn add(&mut self, sample: Sample, at_ms: u64) {
        if let Some(last) = &self.last {
            push(&mut self.steps, sample.since(last, at_ms), STEPS_MAX);
        }
        self.last = Some(sample);
    }

    fn add_round_trips(&mut self, Probed { now, measurements }: &Probed) {
        let known = self.last_round_trip;
        for new in measurements.iter().filter(|measurement| measurement.at > known) {
            let at_ms = now.wall_ms.saturating_sub(now.mono.since(new.at).as_millis() as u64);
            push(&mut self.round_trips, (new.member, at_ms, new.micros), ROUND_TRIPS_MAX);
            self.last_round_trip = new.at;
        }
    }
}

impl Sample {
    /// Leaves out updates that syncs bring: a node that joins would count the age of all entries.
    fn read(view: &View<'_>, stats: &Stats) -> Sample {
        let (all, mut delays) = (view.delays(), Histogram::default());
        let keyspaces = all.keyspaces().map(|(_, topic)| topic);
        for topic in keyspaces.chain([&*all.members, &*all.events]) {
            delays.buckets.iter_mut().zip(topic.gossip.buckets).for_each(|(sum, n)| *sum += n);
        }
        Sample {
            taken: Instant::now(),
            sent_bytes: stats.datagram_bytes_sent + stats.stream_bytes_sent,
            received_bytes: stats.datagram_bytes_received + stats.stream_bytes_received,
            delays,
        }
    }

    /// Counters can fall, because they start again when the node takes a new identity.
    fn since(&self, last: &Sample, at_ms: u64) -> Step {
        let seconds = self.taken.duration_since(last.taken).as_secs_f64().max(0.001);
        let rate = |now: u64, then: u64| (now.saturating_sub(then) as f64 / seconds).round() as u64;
        let buckets = std::array::from_fn(|at| {
            self.delays.buckets[at].saturating_sub(last.delays.buckets[at])
        });
        let delays = Histogram { buckets, count: buckets.iter().sum(), sum: Duration::ZERO };
        Step {
            at_ms,
            sent_bytes_per_s: rate(self.sent_bytes, last.sent_bytes),
            received_bytes_per_s: rate(self.received_bytes, last.received_bytes),
            updates: delays.count,
            spread_p50_ms: delays.quantile(0.5).map(millis),
            spread_p99_ms: delays.quantile(0.99).map(millis),
        }
    }
}

fn push<T>(ring: &mut VecDeque<T>, new: T, max: usize) {
    if ring.len() == max {
        ring.pop_front();
    }
    ring.push_back(new);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_shows_only_what_happened_in_it() {
        let (samples, start, mut delays) =
            (Samples::default(), Instant::now(), Histogram::default());
        for n in 0..200 {
            if n != 199 {
                delays.add(Duration::from_millis(if n == 198 { 64 } else { 1 }));
            }
            let (sent_bytes, received_bytes) = (u64::from(n) * 500, u64::from(n) * 50);
            let (taken, delays) = (start + STEP * n, delays.clone());
            samples.0.lock().add(Sample { taken, sent_bytes, received_bytes, delays }, n.into());
        }
        let history = samples.history();
        assert_eq!(history.at_ms, Vec::from_iter(20..200));
        assert_eq!(history.sent_bytes_per_s, [100; STEPS_MAX]);
        assert_eq!(history.received_bytes_per_s, [10; STEPS_MAX]);
        assert_eq!(history.updates[177..], [1, 1, 0]);
        assert_eq!(history.spread_p50_ms[177..], [Some(1.0), Some(64.0), None]);
    }

    #[test]
    fn a_round_trip_is_kept_once_however_often_it_is_read() {
        let (samples, member) = (Samples::default(), NodeId::from_u128(1));
        let probed = |seconds: &[u64]| Probed {
            now: Now { mono: Time::from_secs(10), wall_ms: 110_000 },
            measurements: Vec::from_iter(seconds.iter().map(|s| Measurement {
                member,
                at: Time::from_secs(*s),
                micros: 1500,
            })),
        };
        assert!(samples.round_trips(NodeId::from_u128(2), &probed(&[1, 2])).is_empty());
        let listed = samples.round_trips(member, &probed(&[2, 3]));
        let listed = Vec::from_iter(listed.iter().map(|it| (it.at_ms, it.ms)));
        assert_eq!(listed, [(101_000, 1.5), (102_000, 1.5), (103_000, 1.5)]);
    }
}
