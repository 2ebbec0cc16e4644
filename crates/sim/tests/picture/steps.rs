//! Finds the steps of the story in a recording. The captions take their names and figures from it.

use std::ops::RangeInclusive;

use tidings_proto::wire::frame::kind;
use tidings_proto::{Config, Time};

use super::recording::{Change, Datagram, NAMES, Recording, State, VICTIM, WRITER};

pub(super) struct Step {
    pub(super) title: String,
    /// The time of the run at which it happens.
    pub(super) when: String,
    pub(super) caption: [String; 2],
    /// The last line of the caption, which is true only at the end of the step.
    pub(super) result: String,
    pub(super) arrows: Vec<(Datagram, Stroke)>,
    /// What the members know or are as the step begins.
    pub(super) before: Vec<Change>,
    pub(super) changes: Vec<Change>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stroke {
    Update,
    Probe,
    Suspicion,
    /// It tells the receiver nothing new.
    Duplicate,
}

const PINGS: [u8; 2] = [kind::PING, kind::SHORT_PING];
const SURVIVORS: usize = NAMES.len() - 1;

/// Panics if the run lacks a step.
pub(super) fn steps(run: &Recording) -> [Step; 6] {
    let suspicions = changes(run, State::Suspects, SURVIVORS);
    let accuser = suspicions[0];
    let probe = failed_probe(run, accuser);

    [
        update(run),
        pings(run),
        direct_probe(run, probe),
        indirect_probe(run, probe, accuser),
        gossip(run, &suspicions),
        verdict(run, &suspicions),
    ]
}

fn update(run: &Recording) -> Step {
    let changes = changes(run, State::HasUpdate, NAMES.len());
    let end = changes[changes.len() - 1].at;
    let copies = carrying(run, &[kind::ENTRY], run.written..=end);
    let took = end.since(run.written).as_secs_f64() * 1000.0;

    Step {
        title: "An update spreads".to_owned(),
        when: seconds(run, run.written),
        caption: [
            format!("{} writes a key, and sends it to some", NAMES[WRITER]),
            "members, which pass it on.".to_owned(),
        ],
        result: format!("All {} members have it after {took:.1} ms.", changes.len()),
        arrows: arrows(copies, |copy| news_or_duplicate(copy, &changes, Stroke::Update)),
        before: Vec::new(),
        changes,
    }
}

fn pings(run: &Recording) -> Step {
    let last_period = Time(run.died.0 - Config::lan().probe_period.as_nanos() as u64)..=run.died;
    let pings = arrows(carrying(run, &PINGS, last_period), |_| Stroke::Probe);
    assert_eq!(pings.len(), NAMES.len(), "the caption promises one ping of each member");

    let distance = |ping: &Datagram| (ping.to + NAMES.len() - ping.from) % NAMES.len();
    let first = &pings[0].0;
    assert!(pings.iter().all(|(ping, _)| distance(ping) == distance(first)), "equal distances");

    Step {
        title: "Members ping".to_owned(),
        when: seconds(run, first.sent),
        caption: [
            "Each second, all ping the member that".to_owned(),
            "is k places on, with a new k each time.".to_owned(),
        ],
        result: "So everyone is pinged exactly once.".to_owned(),
        arrows: pings,
        before: Vec::new(),
        changes: Vec::new(),
    }
}

fn direct_probe(run: &Recording, probe: &Datagram) -> Step {
    let (prober, victim) = (NAMES[probe.from], NAMES[VICTIM]);

    Step {
        title: "A probe fails".to_owned(),
        when: seconds(run, probe.sent),
        caption: [
            format!("{victim} has lost power at {}.", seconds(run, run.died)),
            format!("{prober} pings it, and gets no answer."),
        ],
        result: "But that could be one lost packet.".to_owned(),
        arrows: vec![(probe.clone(), Stroke::Probe)],
        before: changes(run, State::Dead, 1),
        changes: Vec::new(),
    }
}

fn indirect_probe(run: &Recording, probe: &Datagram, accuser: Change) -> Step {
    let during = || probe.sent..=accuser.at;
    let requests = carrying(run, &[kind::PING_REQ], during());
    let requests = Vec::from_iter(requests.filter(|request| request.from == probe.from));
    assert_eq!(requests.len(), Config::lan().indirect_probes, "requests for a ping");

    let mut datagrams = requests.clone();
    for request in &requests {
        let asked = request.arrived.expect("a request arrives");
        let mut pings = carrying(run, &PINGS, asked..=accuser.at);
        let ping = pings.find(|ping| (ping.from, ping.to) == (request.to, VICTIM));
        datagrams.push(ping.expect("a member that is asked pings the victim"));
    }

    let (prober, victim) = (NAMES[probe.from], NAMES[VICTIM]);
    Step {
        title: "Others are asked".to_owned(),
        when: seconds(run, requests[0].sent),
        caption: [
            format!("{prober} asks {} members to ping {victim},", requests.len()),
            "in case only its own path is broken.".to_owned(),
        ],
        result: format!("They fail too, so {prober} suspects {victim}."),
        arrows: arrows(datagrams.into_iter(), |_| Stroke::Probe),
        before: changes(run, State::Dead, 1),
        changes: vec![accuser],
    }
}

fn gossip(run: &Recording, suspicions: &[Change]) -> Step {
    let (first, last) = (suspicions[0], suspicions[SURVIVORS - 1]);
    let accusations = carrying(run, &[kind::ACCUSATION], first.at..=last.at);
    let to_survivors = accusations.filter(|accusation| accusation.to != VICTIM);

    Step {
        title: "The suspicion spreads".to_owned(),
        when: seconds(run, first.at),
        caption: [
            "Whoever hears it tells a few others.".to_owned(),
            "The faint lines are duplicates.".to_owned(),
        ],
        result: format!("Now all {SURVIVORS} suspect {}.", NAMES[VICTIM]),
        arrows: arrows(to_survivors, |copy| news_or_duplicate(copy, suspicions, Stroke::Suspicion)),
        before: [&changes(run, State::Dead, 1), &suspicions[..1]].concat(),
        changes: suspicions[1..].to_vec(),
    }
}

/// No message brings the verdict: each member decides at its own deadline, after a last ping.
fn verdict(run: &Recording, suspicions: &[Change]) -> Step {
    let verdicts = changes(run, State::HasVerdict, SURVIVORS);
    let last_pings = verdicts.iter().map(|verdict| {
        let pings = carrying(run, &PINGS, suspicions[0].at..=verdict.at);
        let own = pings.filter(|ping| (ping.from, ping.to) == (verdict.member, VICTIM));
        own.last().expect("each member pings the victim before its verdict")
    });

    let end = verdicts[SURVIVORS - 1].at;
    let took = end.since(run.died).as_secs_f64();
    Step {
        title: "All reach the verdict".to_owned(),
        when: seconds(run, end),
        caption: [
            format!("Each waits for {} to object, pings it", NAMES[VICTIM]),
            "a last time, and declares it failed.".to_owned(),
        ],
        result: format!("All have done so {took:.1} s after its death."),
        arrows: arrows(last_pings, |_| Stroke::Probe),
        before: [&changes(run, State::Dead, 1), suspicions].concat(),
        changes: verdicts,
    }
}

/// The ping with which the first accuser began its probe.
fn failed_probe(run: &Recording, accuser: Change) -> &Datagram {
    let mut pings = carrying(run, &PINGS, run.written..=accuser.at);
    let lost = pings.find(|ping| ping.from == accuser.member && ping.arrived.is_none());
    lost.filter(|ping| ping.to == VICTIM).expect("the accuser has pinged the victim in vain")
}

/// The changes to this state, which must happen at exactly `count` members.
fn changes(run: &Recording, state: State, count: usize) -> Vec<Change> {
    let found = Vec::from_iter(run.changes.iter().copied().filter(|change| change.state == state));
    assert_eq!(found.len(), count, "members that reach the state {state:?}");
    found
}

/// The datagrams that were sent in this time, and have a frame of one of these kinds.
fn carrying<'a>(
    run: &'a Recording,
    kinds: &'static [u8],
    time: RangeInclusive<Time>,
) -> impl Iterator<Item = &'a Datagram> {
    run.datagrams.iter().filter(move |datagram| {
        time.contains(&datagram.sent) && datagram.kinds.iter().any(|kind| kinds.contains(kind))
    })
}

fn arrows<'a>(
    datagrams: impl Iterator<Item = &'a Datagram>,
    stroke: impl Fn(&Datagram) -> Stroke,
) -> Vec<(Datagram, Stroke)> {
    let mut arrows = Vec::from_iter(datagrams.map(|datagram| (datagram.clone(), stroke(datagram))));
    arrows.sort_by_key(|(datagram, _)| datagram.sent);
    arrows
}

fn news_or_duplicate(datagram: &Datagram, changes: &[Change], news: Stroke) -> Stroke {
    let caused =
        |change: &Change| (change.member, Some(change.at)) == (datagram.to, datagram.arrived);
    if changes.iter().any(caused) { news } else { Stroke::Duplicate }
}

fn seconds(run: &Recording, at: Time) -> String {
    format!("{:.1} s", at.since(run.written).as_secs_f64())
}
