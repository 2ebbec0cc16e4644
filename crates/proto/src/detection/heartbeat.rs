//! Heartbeat counters of all members: which increases are accepted, how long a member has been
//! silent, and which counters are forwarded.
//!
//! A counter belongs to one start of one node and only increases. A value that increased faster
//! than time allows is refused until a second value, counting on from it, confirms it. So a corrupt
//! or invented value can neither hide a failure for long nor block the true values for long.

use std::time::Duration;

use super::message::Beat;
use super::phi::{ArrivalModel, Window};
use crate::base::time::Time;
use crate::config::{Config, Detector};
use crate::membership::table::{ME, Slot};

/// A counter may increase by this much at once, and by two for each period since its last increase.
const JUMP_MAX: u64 = 8;
const NO_SLOT: Slot = Slot::MAX;

/// The position in the list of counters up to which one peer has received them.
#[derive(Clone, Copy, Debug)]
pub struct Cursor(Slot);

/// The result of a received counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CounterUpdate {
    /// The value is not higher than the known one.
    Stale,
    /// The first value of this counter. Only the next increase shows that the member is alive.
    Start,
    Rose,
    /// The value is too high to be accepted without confirmation.
    Jump,
}

/// The counters of all members, by slot.
#[derive(Debug)]
pub struct Heartbeats {
    detector: Detector,
    period: Duration,
    rounds: u32,
    threshold: f64,
    window: usize,
    min_deviation: f64,
    pause: f64,
    /// How often each increase is forwarded.
    sends_per_increment: u8,
    places: Vec<PeerCounter>,
    /// First element of the list of counters that still have to be forwarded, the latest increase
    /// first. The list is linked through `places`.
    first: Slot,
    /// Silence before this time does not count, because this process was paused.
    listening_since: Time,
}

#[derive(Debug)]
struct PeerCounter {
    /// Short identity of the member, because slots are reused.
    member: u64,
    generation: u64,
    count: u64,
    /// A value that was too high; the next one may confirm it.
    ahead: u64,
    beats: bool,
    /// Whether the counter has increased since its first value.
    risen: bool,
    suspected: bool,
    sent: u8,
    rose: Time,
    /// The last sign of life of any kind.
    alive: Time,
    before: Slot,
    after: Slot,
    arrivals: Option<Arrivals>,
}

/// The arrivals from which phi is estimated, and the present estimate, which is needed far more
/// often.
#[derive(Debug)]
struct Arrivals {
    window: Box<Window>,
    estimate: ArrivalModel,
}

impl Heartbeats {
    pub fn new(config: &Config) -> Heartbeats {
        Heartbeats {
            detector: config.detector,
            period: config.probe_period,
            rounds: config.heartbeat_rounds,
            threshold: config.phi_threshold,
            window: config.phi_window,
            min_deviation: config.phi_min_deviation.as_secs_f64(),
            pause: config.phi_pause.as_secs_f64(),
            sends_per_increment: config.heartbeat_fanout as u8,
            places: Vec::new(),
            first: NO_SLOT,
            listening_since: Time::ZERO,
        }
    }

    /// Applies new settings. If those of the estimate have changed, it starts again. Without
    /// heartbeats, the counters of all other members are deleted.
    pub fn reconfigure(&mut self, config: &Config) {
        let newer = Heartbeats::new(config);
        let estimated =
            |it: &Heartbeats| (matches!(it.detector, Detector::Phi(_)), it.period, it.window);
        let changed = estimated(&newer) != estimated(self);
        let mut places = std::mem::take(&mut self.places);
        let (mut first, listening_since) = (self.first, self.listening_since);
        if newer.detector == Detector::Swim {
            places.truncate(ME as usize + 1);
            let own = places.iter_mut();
            own.for_each(|own| (own.beats, own.before, own.after) = (false, NO_SLOT, NO_SLOT));
            first = NO_SLOT;
        } else if changed {
            let beating = places.iter_mut().filter(|place| place.beats);
            beating.for_each(|place| place.arrivals = newer.no_arrivals());
        }
        *self = Heartbeats { places, first, listening_since, ..newer };
    }

    /// Starts this node's own counter.
    pub fn begin(&mut self, me: u64, generation: u64) {
        let place = self.place(ME, me);
        (place.beats, place.generation) = (true, generation);
    }

    pub fn raise(&mut self) {
        self.places[ME as usize].count += 1;
    }

    /// Records that this process was paused until now. Silence during the pause proves nothing.
    pub fn listen_from(&mut self, now: Time) {
        self.listening_since = now;
    }

    /// Handles a received counter. `by_owner` says that it came from the member itself.
    pub fn on_counter(
        &mut self,
        slot: Slot,
        beat: &Beat,
        by_owner: bool,
        now: Time,
    ) -> CounterUpdate {
        let (period, listening_since) = (self.period, self.listening_since);
        let place = self.place(slot, beat.member);
        let known = (place.generation, place.count);
        let counts_on = beat.generation == place.generation;
        if !place.beats || beat.generation > place.generation {
            self.start(slot, beat, now);
            return CounterUpdate::Start;
        }
        if (beat.generation, beat.count) <= known {
            // The stored value was false if the member itself sends a lower one, or if it never
            // increased from there.
            let is_false = counts_on && known.1 - beat.count > JUMP_MAX;
            if is_false && (by_owner || place.suspected || !place.risen) {
                place.count = beat.count;
                return CounterUpdate::Start;
            }
            return CounterUpdate::Stale;
        }
        let sends = beat.count - place.count;
        let periods = now.since(place.rose).as_nanos() / period.as_nanos().max(1);
        let in_time = u128::from(sends) <= u128::from(JUMP_MAX) + 2 * periods;
        let beyond = beat.count.checked_sub(place.ahead).filter(|_| place.ahead > 0);
        let confirmed = beyond.is_some_and(|d| (1..=JUMP_MAX).contains(&d));
        if !(by_owner || in_time || confirmed) {
            place.ahead = beat.count;
            return CounterUpdate::Jump;
        }
        // Intervals that contain a pause of this node or a suspicion are not used for the estimate.
        if place.rose >= listening_since
            && !place.suspected
            && let Some(arrivals) = &mut place.arrivals
        {
            arrivals.window.add(now.since(place.rose), sends);
            arrivals.estimate = arrivals.window.estimate().no_faster_than(period);
        }
        (place.count, place.ahead) = (beat.count, 0);
        (place.risen, place.rose) = (true, now);
        self.freshen(slot);
        CounterUpdate::Rose
    }

    /// Records a sign of life: an answer to a probe, a refutation, or an increase. Returns true if
    /// the member was suspected.
    pub fn alive(&mut self, slot: Slot, now: Time) -> bool {
        match self.places.get_mut(slot as usize) {
            Some(place) => {
                place.alive = now;
                std::mem::replace(&mut place.suspected, false)
            }
            None => false,
        }
    }

    pub fn on_suspected(&mut self, slot: Slot) {
        if let Some(place) = self.places.get_mut(slot as usize) {
            place.suspected = true;
        }
    }

    /// Whether this member sends heartbeats. A member that does not is judged by probes.
    pub fn beats(&self, slot: Slot, member: u64) -> bool {
        self.places.get(slot as usize).is_some_and(|p| p.beats && p.member == member)
    }

    /// How long the member has been silent. `since` is the time when it was last declared alive.
    pub fn silence(&self, slot: Slot, since: Time, now: Time) -> Duration {
        let alive = self.places.get(slot as usize).map_or(Time::ZERO, |p| p.alive);
        now.since(alive.max(since).max(self.listening_since))
    }

    /// The suspicion level after this silence: phi, or the number of periods without an increase.
    pub fn level(&self, slot: Slot, silence: Duration) -> f64 {
        let elapsed = silence.as_secs_f64();
        let Detector::Phi(form) = self.detector else {
            return elapsed / self.period.as_secs_f64();
        };
        let place = self.places.get(slot as usize);
        let estimate = place.and_then(|p| p.arrivals.as_ref()).map(|a| a.estimate);
        estimate.map_or(0.0, |e| e.phi(form, elapsed, self.pause, self.min_deviation))
    }

    /// Whether this silence is suspicious. For nearly all members this needs no logarithm.
    pub fn is_suspicious(&self, slot: Slot, silence: Duration) -> bool {
        if let Detector::Phi(form) = self.detector
            && let Some(Some(arrivals)) = self.places.get(slot as usize).map(|p| &p.arrivals)
        {
            let (elapsed, least) = (silence.as_secs_f64(), self.min_deviation);
            let estimate = &arrivals.estimate;
            if estimate.is_surely_below(self.threshold, form, elapsed, self.pause, least) {
                return false;
            }
        }
        self.level(slot, silence) >= self.threshold()
    }

    /// The level from which this node suspects a member.
    pub fn threshold(&self) -> f64 {
        match self.detector {
            Detector::Phi(_) => self.threshold,
            _ => f64::from(self.rounds),
        }
    }

    // Sending.

    /// The start of the list for one peer: the latest increase.
    pub fn freshest(&self) -> Cursor {
        Cursor(self.first)
    }

    /// Appends this node's own counter and then others from the cursor on, until `out` has `end`
    /// bytes. Returns false when there are no more. A counter leaves the list after the configured
    /// number of sends.
    pub fn put(&mut self, cursor: &mut Cursor, out: &mut Vec<u8>, end: usize) -> bool {
        if out.len() + BEAT_BYTES_MAX > end {
            return false;
        }
        self.places[ME as usize].beat().put(out);
        while cursor.0 != NO_SLOT {
            if out.len() + BEAT_BYTES_MAX > end {
                return true;
            }
            let slot = cursor.0;
            let place = &mut self.places[slot as usize];
            cursor.0 = place.after;
            place.beat().put(out);
            place.sent += 1;
            if place.sent >= self.sends_per_increment {
                self.unlink(slot);
            }
        }
        false
    }

    // Private.

    fn place(&mut self, slot: Slot, member: u64) -> &mut PeerCounter {
        while self.places.len() <= slot as usize {
            self.places.push(PeerCounter::new(0));
        }
        if self.places[slot as usize].member != member {
            self.unlink(slot);
            self.places[slot as usize] = PeerCounter::new(member);
        }
        &mut self.places[slot as usize]
    }

    /// An initial estimate, if the detector needs one.
    fn no_arrivals(&self) -> Option<Arrivals> {
        matches!(self.detector, Detector::Phi(_)).then(|| {
            let window = Box::new(Window::new(self.window, self.period));
            Arrivals { estimate: window.estimate(), window }
        })
    }

    fn start(&mut self, slot: Slot, beat: &Beat, now: Time) {
        let arrivals = self.no_arrivals();
        let place = &mut self.places[slot as usize];
        (place.generation, place.count, place.ahead) = (beat.generation, beat.count, 0);
        (place.beats, place.risen, place.rose, place.alive) = (true, false, now, now);
        place.arrivals = arrivals;
        self.freshen(slot);
    }

    fn freshen(&mut self, slot: Slot) {
        self.unlink(slot);
        let first = self.first;
        let place = &mut self.places[slot as usize];
        (place.sent, place.before, place.after) = (0, NO_SLOT, first);
        if first != NO_SLOT {
            self.places[first as usize].before = slot;
        }
        self.first = slot;
    }

    fn unlink(&mut self, slot: Slot) {
        let PeerCounter { before, after, .. } = self.places[slot as usize];
        match before {
            NO_SLOT if self.first != slot => return, // not in the list
            NO_SLOT => self.first = after,
            other => self.places[other as usize].after = after,
        }
        if after != NO_SLOT {
            self.places[after as usize].before = before;
        }
        let place = &mut self.places[slot as usize];
        (place.before, place.after) = (NO_SLOT, NO_SLOT);
    }
}

/// The largest encoded [`Beat`].
const BEAT_BYTES_MAX: usize = 8 + 9 + 9;

impl PeerCounter {
    fn new(member: u64) -> PeerCounter {
        PeerCounter {
            member,
            generation: 0,
            count: 0,
            ahead: 0,
            beats: false,
            risen: false,
            suspected: false,
            sent: 0,
            rose: Time::ZERO,
            alive: Time::ZERO,
            before: NO_SLOT,
            after: NO_SLOT,
            arrivals: None,
        }
    }

    fn beat(&self) -> Beat {
        Beat { member: self.member, generation: self.generation, count: self.count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: u64 = 77;

    fn counters(detector: Detector) -> Heartbeats {
        let mut all = Heartbeats::new(&Config { detector, ..Config::lan() });
        all.begin(1, 1);
        all
    }

    fn beat(count: u64) -> Beat {
        Beat { member: OWNER, generation: 1, count }
    }

    /// A member in slot 3 that sent a heartbeat every second from 100 s to 119 s.
    fn steady() -> Heartbeats {
        let mut all = counters(Detector::Heartbeat);
        for i in 0..20 {
            let heard = all.on_counter(3, &beat(500 + i), false, Time::from_secs(100 + i));
            assert_eq!(heard, if i == 0 { CounterUpdate::Start } else { CounterUpdate::Rose });
            all.alive(3, Time::from_secs(100 + i));
        }
        all
    }

    #[test]
    fn counters_only_rise_and_silence_is_counted_in_rounds() {
        let mut all = steady();
        let at = Time::from_secs(120);
        assert_eq!(all.on_counter(3, &beat(519), false, at), CounterUpdate::Stale);
        assert_eq!(
            all.on_counter(3, &beat(3), true, at),
            CounterUpdate::Start,
            "the owner's value is right"
        );
        let mut all = steady();
        assert_eq!(
            all.on_counter(3, &beat(515), true, at),
            CounterUpdate::Stale,
            "an old datagram of its own"
        );
        let silence = |all: &Heartbeats, s| all.silence(3, Time::ZERO, Time::from_secs(s));
        assert_eq!(all.level(3, silence(&all, 127)), 8.0);
        assert_eq!(all.threshold(), 8.0);
        // Silence during a pause of this process does not count.
        all.listen_from(Time::from_secs(126));
        assert_eq!(all.level(3, silence(&all, 127)), 1.0);
        assert_eq!(all.silence(3, Time::from_secs(127), Time::from_secs(127)), Duration::ZERO);
    }

    /// An absurd value neither hides a failure nor blocks the true values.
    #[test]
    fn a_false_counter_is_refused_and_a_small_error_is_overcome() {
        let mut all = steady();
        let at = Time::from_secs;
        for value in [1 << 61, 519 + 400, 519 + 11] {
            assert_eq!(
                all.on_counter(3, &beat(value), false, at(120)),
                CounterUpdate::Jump,
                "{value}"
            );
        }
        assert_eq!(all.on_counter(3, &beat(520), false, at(120)), CounterUpdate::Rose);
        // A slightly too high value blocks the true ones until they reach it or the member is
        // suspected.
        assert_eq!(all.on_counter(3, &beat(530), false, at(121)), CounterUpdate::Rose);
        assert_eq!(all.on_counter(3, &beat(522), false, at(122)), CounterUpdate::Stale);
        all.on_suspected(3);
        assert_eq!(all.on_counter(3, &beat(521), false, at(123)), CounterUpdate::Start);
        assert_eq!(all.on_counter(3, &beat(523), false, at(124)), CounterUpdate::Rose);
        assert!(all.alive(3, at(124)), "it ends the suspicion");
        // Two values that follow each other are accepted: this node was paused, or the member's
        // counter jumped.
        assert_eq!(all.on_counter(3, &beat(90_000), false, at(125)), CounterUpdate::Jump);
        assert_eq!(
            all.on_counter(3, &beat(90_000), false, at(125)),
            CounterUpdate::Jump,
            "the same, repeated"
        );
        assert_eq!(all.on_counter(3, &beat(90_001), false, at(126)), CounterUpdate::Rose);
    }

    #[test]
    fn a_new_start_and_a_new_member_begin_anew() {
        let mut all = steady();
        let restarted = Beat { generation: 2, count: 1, ..beat(1) };
        assert_eq!(
            all.on_counter(3, &restarted, false, Time::from_secs(200)),
            CounterUpdate::Start
        );
        assert_eq!(
            all.on_counter(3, &beat(900), false, Time::from_secs(200)),
            CounterUpdate::Stale
        );
        let other = Beat { member: 5, ..beat(9) };
        assert!(all.beats(3, OWNER) && !all.beats(3, 5));
        assert_eq!(all.on_counter(3, &other, false, Time::from_secs(201)), CounterUpdate::Start);
        assert!(!all.beats(3, OWNER) && all.beats(3, 5));
    }

    #[test]
    fn the_latest_increase_is_sent_first_and_each_as_often_as_configured() {
        let mut all = counters(Detector::Heartbeat);
        for slot in 1..=50u32 {
            let beat = Beat { member: u64::from(slot) + 100, ..beat(7) };
            all.on_counter(slot, &beat, false, Time::from_secs(u64::from(slot)));
        }
        let sent = |all: &mut Heartbeats, bytes: usize| {
            let (mut out, mut cursor) = (Vec::new(), all.freshest());
            all.put(&mut cursor, &mut out, bytes);
            assert!(out.len() <= bytes);
            let read: Result<Vec<Beat>, _> = super::super::message::Beats::new(&out).collect();
            read.expect("whole").into_iter().map(|b| b.member).collect::<Vec<u64>>()
        };
        assert_eq!(sent(&mut all, 60), [1, 150, 149, 148]);
        let mut count = 3;
        for _ in 0..100 {
            count += sent(&mut all, 600).len() - 1;
        }
        assert_eq!(count, 50 * Config::lan().heartbeat_fanout);
        assert_eq!(sent(&mut all, 600), [1], "the own counter is always sent");
        assert!(sent(&mut all, 10).is_empty(), "nothing fits");
    }
}
