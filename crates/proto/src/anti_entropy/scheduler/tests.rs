//! Tests the scheduler alone: the usual courses, and then all short sequences of inputs.

use super::*;
use crate::anti_entropy::comparison::tests::paused_comparison;

const ME: NodeId = NodeId([5; 16]);
const LOWER: NodeId = NodeId([1; 16]);
const HIGHER: NodeId = NodeId([9; 16]);

const SPREAD: Duration = Duration::from_secs(2);
const PERIOD: Duration = Duration::from_secs(1);

const THEIRS: Fingerprints = Fingerprints { members: 0, state: 77 };
const PING: PeerReport = PeerReport::Ping(THEIRS);
const ACK: PeerReport = PeerReport::Ack(THEIRS, None);
const DELEGATION: PeerReport =
    PeerReport::Ack(THEIRS, Some(StateSummary { entries: 0, sketch: [0; 2] }));

fn idle() -> SyncLoad {
    SyncLoad {
        has_free_slot: true,
        has_budget: true,
        is_downloading: false,
        is_receiving_slowly: false,
        is_comparing: false,
        sources: Vec::new(),
    }
}

fn peer(id: NodeId) -> Peer {
    Peer { id, addr: ([10, 0, 0, 1], 7946).into() }
}

/// A scheduler whose state has not changed for a long time, with its surroundings.
struct Rig {
    scheduler: SyncScheduler,
    terms: SyncTerms,
    load: SyncLoad,
    holdings: OwnEntries,
    own_fingerprint: u64,
}

impl Rig {
    fn new() -> Rig {
        let terms = SyncTerms {
            now: Time::from_millis(1_000_000),
            spread: SPREAD,
            probe_period: PERIOD,
            reconciliation: Reconciliation::Auto,
        };
        let scheduler = SyncScheduler::default();
        Rig { scheduler, terms, load: idle(), holdings: OwnEntries::Ordinary, own_fingerprint: 0 }
    }

    fn pass(&mut self, span: Duration) {
        self.terms.now += span;
    }

    fn write(&mut self) {
        self.own_fingerprint += 1000;
        self.scheduler.on_own_fingerprint(self.own_fingerprint, self.terms.now);
        self.scheduler.on_update(self.terms.now);
    }

    /// Steps 2 to 4.
    fn probe(&mut self, from: NodeId, report: PeerReport) -> FirstStep {
        if self.scheduler.on_difference(report, self.terms) == DifferenceAge::Recent {
            return FirstStep::Nothing;
        }

        match self.scheduler.claim_turn(ME, from, report, self.terms.now) {
            Turn::Ours => self.scheduler.start(from, report, self.holdings, &self.load, self.terms),
            Turn::NotYet => FirstStep::Nothing,
        }
    }

    fn repair(&mut self, with: NodeId) -> RepairStep {
        self.scheduler.choose_repair(with, self.holdings, &self.load, self.terms)
    }
}

#[test]
fn gossip_gets_one_spread_time_before_a_repair() {
    let mut rig = Rig::new();
    rig.write();
    assert_eq!(rig.probe(LOWER, ACK), FirstStep::Nothing);

    rig.pass(SPREAD);
    assert_eq!(rig.probe(LOWER, ACK), FirstStep::Repair);
    assert_eq!(rig.repair(LOWER), RepairStep::CompareSums);
    assert_eq!(rig.probe(HIGHER, ACK), FirstStep::Nothing, "one turn in a spread time");
}

#[test]
fn under_constant_writes_only_a_write_that_stays_missing_is_repaired() {
    for has_arrived in [true, false] {
        let mut rig = Rig::new();
        rig.write();
        rig.probe(LOWER, ACK);
        rig.pass(SPREAD);
        rig.write();
        assert_eq!(rig.probe(LOWER, ACK), FirstStep::AskVectors);

        rig.scheduler.on_peer_ahead(peer(LOWER), Vectors::default(), rig.terms);
        assert_eq!(rig.scheduler.deadline(), rig.terms.now + SPREAD);

        match rig.scheduler.on_deadline(&idle(), |_| has_arrived) {
            NextStep::Nothing => assert!(has_arrived),
            NextStep::Repair(with) => assert!(!has_arrived && with.id == LOWER),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_ping_is_answered_with_a_delegation_unless_the_peer_could_not_repair_this_node() {
    assert_eq!(Rig::new().probe(LOWER, PING), FirstStep::Delegate);

    for holdings in [OwnEntries::Empty, OwnEntries::Incomplete] {
        let mut rig = Rig { holdings, ..Rig::new() };
        assert_eq!(rig.probe(LOWER, PING), FirstStep::Repair);
        assert_eq!(rig.repair(LOWER), RepairStep::Download);
    }
}

#[test]
fn of_two_nodes_that_delegate_to_each_other_the_lower_one_repairs() {
    for (other, step) in [(HIGHER, FirstStep::Repair), (LOWER, FirstStep::Nothing)] {
        let mut rig = Rig::new();
        assert_eq!(rig.probe(other, PING), FirstStep::Delegate);
        assert_eq!(rig.probe(other, DELEGATION), step);
    }
}

#[test]
fn every_fourth_repair_without_agreement_is_a_download() {
    let mut rig = Rig::new();
    let steps = [(); 5].map(|()| rig.repair(LOWER) == RepairStep::Download);
    assert_eq!(steps, [false, false, false, true, false]);

    rig.scheduler.on_equal(LOWER);
    assert!((0..3).all(|_| rig.repair(LOWER) == RepairStep::CompareSums));
}

#[test]
fn a_fallback_concerns_one_peer_and_ends_with_its_time_or_with_agreement() {
    let mut rig = Rig::new();
    let methods = |rig: &Rig| [LOWER, HIGHER].map(|id| rig.scheduler.method_with(id, rig.terms));

    rig.scheduler.on_invalid_data(LOWER, Method::Merkle, rig.terms.now);
    assert_eq!(methods(&rig), [Method::Merkle, Method::Sketch]);

    rig.scheduler.on_peer_busy(HIGHER, rig.terms.now);
    assert_eq!(methods(&rig), [Method::Merkle, Method::Digest]);

    rig.pass(BUSY_BACKOFF);
    assert_eq!(methods(&rig), [Method::Merkle, Method::Sketch]);

    rig.scheduler.on_equal(LOWER);
    assert_eq!(methods(&rig), [Method::Sketch, Method::Sketch]);
}

#[test]
fn a_peer_that_is_behind_is_left_alone_unless_it_delegates() {
    let mut rig = Rig::new();
    rig.scheduler.on_peer_behind(LOWER, rig.terms);

    assert_eq!(rig.probe(LOWER, ACK), FirstStep::Nothing);
    assert_eq!(rig.probe(LOWER, DELEGATION), FirstStep::Repair);
}

#[test]
fn a_node_that_serves_a_comparison_starts_none_with_that_peer() {
    let mut rig = Rig::new();
    rig.scheduler.on_served(LOWER, rig.terms);
    assert_eq!(rig.repair(LOWER), RepairStep::Nothing);
    assert_eq!(rig.repair(HIGHER), RepairStep::CompareSums);

    rig.pass(SPREAD);
    assert_eq!(rig.repair(LOWER), RepairStep::CompareSums);
}

#[test]
fn a_difference_is_lasting_after_45_periods() {
    let mut rig = Rig::new();

    for period in 0..=45 {
        let persistence = if period < 45 { Persistence::Passing } else { Persistence::Lasting };
        assert_eq!(
            rig.scheduler.on_difference(ACK, rig.terms),
            DifferenceAge::Overdue(persistence)
        );
        rig.pass(PERIOD);
    }
}

#[test]
fn each_kind_of_load_holds_up_only_the_syncs_that_can_wait_for_it() {
    let loads = [
        SyncLoad { has_free_slot: false, ..idle() },
        SyncLoad { has_budget: false, ..idle() },
        SyncLoad { is_downloading: true, ..idle() },
        SyncLoad { is_receiving_slowly: true, ..idle() },
        SyncLoad { sources: vec![LOWER], ..idle() },
    ];

    // An `x` stands for the load at that place, if it holds the sync up.
    let expected = [
        (Reason::Difference, "xxxx."),
        (Reason::Gap, "...x."),
        (Reason::Repair, "..x.."),
        (Reason::Download(SyncPurpose::Repair), "x.x.."),
        (Reason::Download(SyncPurpose::Full), "x.x.."),
        (Reason::Download(SyncPurpose::Joining), "....."),
        (Reason::Download(SyncPurpose::Reader), "....."),
        (Reason::Resync, "..x.."),
        (Reason::Awaited(LOWER), "....x"),
        (Reason::Awaited(HIGHER), "....."),
        (Reason::Offered(LOWER), "x...x"),
        (Reason::Essentials, "xx..."),
        (Reason::SkippedRecords, "xxx.."),
    ];

    for (reason, marks) in expected {
        let mark = |load| if may_start(reason, load) { '.' } else { 'x' };
        assert_eq!(String::from_iter(loads.iter().map(mark)), marks, "{reason:?}");
        assert!(may_start(reason, &idle()), "{reason:?}");
    }
}

#[derive(Clone, Copy, Debug)]
enum SchedulerInput {
    Probe(NodeId, PeerReport),
    Agree,
    Write,
    Overrun,
    PeerAhead,
    ReaderAhead,
    Served,
    PauseComparison,
    PeerBehind,
    ToggleDownload,
    ToggleRefusals,
    Pass(Duration),
}

const INPUTS: [SchedulerInput; 16] = [
    SchedulerInput::Probe(HIGHER, PING),
    SchedulerInput::Probe(HIGHER, ACK),
    SchedulerInput::Probe(HIGHER, DELEGATION),
    SchedulerInput::Probe(LOWER, DELEGATION),
    SchedulerInput::Agree,
    SchedulerInput::Write,
    SchedulerInput::Overrun,
    SchedulerInput::PeerAhead,
    SchedulerInput::ReaderAhead,
    SchedulerInput::Served,
    SchedulerInput::PauseComparison,
    SchedulerInput::PeerBehind,
    SchedulerInput::ToggleDownload,
    SchedulerInput::ToggleRefusals,
    SchedulerInput::Pass(Duration::from_millis(10)),
    SchedulerInput::Pass(SPREAD),
];

/// Feeds a scheduler as the node does, and checks its steps against what it was told.
struct Observer {
    rig: Rig,
    has_paused_comparison: bool,
    last_start: Option<(Time, FirstStep)>,
    downloads: u32,
}

impl Observer {
    fn take(&mut self, input: SchedulerInput) -> Result<(), &'static str> {
        let Rig { scheduler, terms, load, holdings, .. } = &mut self.rig;

        match input {
            SchedulerInput::Probe(from, report) => return self.probe(from, report),
            SchedulerInput::Pass(span) => return self.pass(span),
            SchedulerInput::Agree => scheduler.on_equal(HIGHER),
            SchedulerInput::Write => self.rig.write(),
            SchedulerInput::Overrun => scheduler.on_overrun(),
            SchedulerInput::PeerAhead => {
                scheduler.on_peer_ahead(peer(HIGHER), Vectors::default(), *terms);
            }
            SchedulerInput::ReaderAhead => {
                scheduler.on_reader_ahead(peer(LOWER), Vectors::default(), *terms);
            }
            SchedulerInput::Served => scheduler.on_served(HIGHER, *terms),
            SchedulerInput::PauseComparison if self.has_paused_comparison => {}
            SchedulerInput::PauseComparison => {
                self.has_paused_comparison = true;
                scheduler.on_comparison_paused(
                    peer(LOWER),
                    paused_comparison(),
                    terms.now + PERIOD,
                );
            }
            SchedulerInput::PeerBehind => scheduler.on_peer_behind(HIGHER, *terms),
            SchedulerInput::ToggleDownload => load.is_downloading = !load.is_downloading,
            SchedulerInput::ToggleRefusals if *holdings == OwnEntries::Ordinary => {
                *holdings = OwnEntries::Incomplete;
            }
            SchedulerInput::ToggleRefusals => *holdings = OwnEntries::Ordinary,
        }
        Ok(())
    }

    fn probe(&mut self, from: NodeId, report: PeerReport) -> Result<(), &'static str> {
        let now = self.rig.terms.now;
        let step = self.rig.probe(from, report);
        if step == FirstStep::Nothing {
            return Ok(());
        }

        if self.rig.load.is_downloading || self.has_paused_comparison {
            return Err("a sync starts beside another");
        }

        if let Some((started, last_step)) = self.last_start.replace((now, step)) {
            let have_crossed = last_step == FirstStep::Delegate && report.delegates() && ME < from;
            if now.since(started) < PERIOD && !have_crossed {
                return Err("two syncs start within a period");
            }
        }

        if step == FirstStep::Repair { self.repair(from) } else { Ok(()) }
    }

    fn repair(&mut self, with: NodeId) -> Result<(), &'static str> {
        match self.rig.repair(with) {
            RepairStep::Download => self.downloads += 1,
            RepairStep::Nothing => {}
            _ if self.rig.holdings == OwnEntries::Ordinary => {}
            _ => return Err("a node that refuses entries compares"),
        }
        Ok(())
    }

    fn pass(&mut self, span: Duration) -> Result<(), &'static str> {
        self.rig.pass(span);
        if self.rig.terms.now < self.rig.scheduler.deadline() {
            return Ok(());
        }

        let step = self.rig.scheduler.on_deadline(&self.rig.load, |_| false);
        if matches!(step, NextStep::Resume(..)) != std::mem::take(&mut self.has_paused_comparison) {
            return Err("a paused comparison is lost");
        }

        match step {
            NextStep::Repair(with) if !self.rig.load.is_downloading => self.repair(with.id),
            _ => Ok(()),
        }
    }

    /// Whatever came before, a difference that stays must lead to the method that always works.
    fn settle(&mut self) -> Result<(), &'static str> {
        self.rig.load = idle();
        self.downloads = 0;

        for _ in 0..40 {
            self.pass(SPREAD)?;
            self.probe(HIGHER, ACK)?;
            if self.downloads > 0 {
                return Ok(());
            }
        }
        Err("a lasting difference leads to no download")
    }
}

#[test]
fn no_sequence_of_four_inputs_breaks_a_rule() {
    const LENGTH: u32 = 4;

    for number in 0..INPUTS.len().pow(LENGTH) {
        let input_at = |place| INPUTS[number / INPUTS.len().pow(place) % INPUTS.len()];
        let inputs = Vec::from_iter((0..LENGTH).map(input_at));

        let mut observer = Observer {
            rig: Rig::new(),
            has_paused_comparison: false,
            last_start: None,
            downloads: 0,
        };
        let taken = inputs.iter().try_for_each(|&input| observer.take(input));
        assert_eq!(taken.and_then(|()| observer.settle()), Ok(()), "{inputs:?}");
    }
}
