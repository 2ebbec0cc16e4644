//! The wire format of the request whether a member has applied some writes, and of its answer.

use std::time::Duration;

use super::signed::SignedReport;
use crate::base::clocks::Run;
use crate::dissemination::trail::{put_age, read_age};
use crate::io::Path;
use crate::wire::codec::{DecodeError, Decoded, Reader, below_max, put_id, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// Runs of writes in one request. With this many, the longest answer fits a datagram.
pub const RUNS_PER_REQUEST: usize = 24;
/// The longest time for which a member keeps a request.
pub const WAIT_MAX: Duration = Duration::from_secs(600);

/// Asks a member whether it has applied these writes. The member confirms each of them as soon as
/// it has, within `wait`. If `now` is set, it also answers at once, yes or no.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptRequest {
    pub now: bool,
    /// The number of the request. Only an immediate answer repeats it.
    pub number: u64,
    pub wait: Duration,
    pub runs: Vec<Run>,
    /// Asks for the signed state as of this cut.
    pub cut_ms: Option<u64>,
}

const NOW: u8 = 1;
/// In the flags of a request and of an answer: the fields for signed state follow at the end.
const HAS_SIGNED: u8 = 2;

impl ReceiptRequest {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::ASK, |out| {
            let signed = if self.cut_ms.is_some() { HAS_SIGNED } else { 0 };
            out.push(signed | if self.now { NOW } else { 0 });
            put_varint(out, self.number);
            put_varint(out, self.wait.as_millis() as u64);
            put_varint(out, self.runs.len() as u64);
            for &run in &self.runs {
                put_run(out, run);
            }
            if let Some(cut_ms) = self.cut_ms {
                put_u64(out, cut_ms);
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<ReceiptRequest> {
        let mut r = Reader::new(body);
        let flags = r.u8("ask flags")?;
        let number = r.varint("ask number")?;
        let wait = Duration::from_millis(r.varint("ask wait")?).min(WAIT_MAX);
        let count = r.count(RUNS_PER_REQUEST, 18, "asked writes")?;
        let mut runs = Vec::with_capacity(count);
        for _ in 0..count {
            runs.push(read_run(&mut r)?);
        }
        let cut_ms = if flags & HAS_SIGNED != 0 { Some(r.u64("cut")?) } else { None };
        Ok(ReceiptRequest { now: flags & NOW != 0, number, wait, runs, cut_ms })
    }
}

/// The answer about one run of writes: whether all of it has been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiptAnswer {
    pub run: Run,
    pub applied: bool,
    /// How the write arrived and after what time, if the member remembers.
    pub way: Option<Delivery>,
}

/// How one write reached one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub path: Path,
    /// The number of nodes that forwarded it, including the last one. Only for gossip, and only if
    /// all of them reported it.
    pub hops: Option<u8>,
    pub delay: Option<Duration>,
}

/// The answer to a [`ReceiptRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Whether the confirmed writes are on its disk.
    pub durable: bool,
    /// The request that this answers immediately; 0 for a later answer.
    pub number: u64,
    /// Fingerprints of members and state at the time of the answer.
    pub members: u64,
    pub state: u64,
    pub answers: Vec<ReceiptAnswer>,
    /// `None` if it was not requested, or the member does not sign.
    pub signed: Option<SignedReport>,
}

const DURABLE: u8 = 1;
const APPLIED: u8 = 1;
const HAS_PATH: u8 = 2;
const HAS_HOPS: u8 = 0x40;
const HAS_DELAY: u8 = 0x80;

impl Answer {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::ANSWER, |out| {
            let signed = if self.signed.is_some() { HAS_SIGNED } else { 0 };
            out.push(signed | if self.durable { DURABLE } else { 0 });
            put_varint(out, self.number);
            put_u64(out, self.members);
            put_u64(out, self.state);
            put_varint(out, self.answers.len() as u64);
            for answer in &self.answers {
                answer.put(out);
            }
            if let Some(report) = self.signed {
                put_u64(out, report.cut_ms);
                put_u64(out, report.sum);
                put_u64(out, report.newest_ms);
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<Answer> {
        let mut r = Reader::new(body);
        let flags = r.u8("answer flags")?;
        let number = r.varint("answer number")?;
        let (members, state) = (r.u64("member fingerprint")?, r.u64("state fingerprint")?);
        let count = r.count(RUNS_PER_REQUEST, 19, "answered writes")?;
        let mut answers = Vec::with_capacity(count);
        for _ in 0..count {
            answers.push(ReceiptAnswer::read(&mut r)?);
        }
        let signed = if flags & HAS_SIGNED != 0 { Some(read_report(&mut r)?) } else { None };
        Ok(Answer { durable: flags & DURABLE != 0, number, members, state, answers, signed })
    }
}

impl ReceiptAnswer {
    fn put(&self, out: &mut Vec<u8>) {
        put_run(out, self.run);
        let applied = if self.applied { APPLIED } else { 0 };
        out.push(applied | if self.way.is_some() { HAS_PATH } else { 0 });
        if let Some(way) = self.way {
            way.put(out);
        }
    }

    fn read(r: &mut Reader<'_>) -> Decoded<ReceiptAnswer> {
        let run = read_run(r)?;
        let flags = r.u8("answer flags")?;
        let way = if flags & HAS_PATH != 0 { Some(Delivery::read(r)?) } else { None };
        Ok(ReceiptAnswer { run, applied: flags & APPLIED != 0, way })
    }
}

impl Delivery {
    fn put(self, out: &mut Vec<u8>) {
        let hops = if self.hops.is_some() { HAS_HOPS } else { 0 };
        let delay = if self.delay.is_some() { HAS_DELAY } else { 0 };
        out.push(self.path.code() | hops | delay);
        out.extend(self.hops);
        if let Some(delay) = self.delay {
            put_age(out, delay);
        }
    }

    fn read(r: &mut Reader<'_>) -> Decoded<Delivery> {
        let code = r.u8("path")?;
        let path = Path::from_code(code & !(HAS_HOPS | HAS_DELAY));
        let hops = if code & HAS_HOPS != 0 { Some(r.u8("hops")?) } else { None };
        let delay = if code & HAS_DELAY != 0 { Some(read_age(r)?) } else { None };
        Ok(Delivery { path: path.ok_or(DecodeError::Invalid("path"))?, hops, delay })
    }
}

fn read_report(r: &mut Reader<'_>) -> Decoded<SignedReport> {
    Ok(SignedReport { cut_ms: r.u64("cut")?, sum: r.u64("sum")?, newest_ms: r.u64("version")? })
}

fn put_run(out: &mut Vec<u8>, run: Run) {
    put_id(out, run.origin);
    put_varint(out, run.from);
    put_varint(out, run.to - run.from);
}

fn read_run(r: &mut Reader<'_>) -> Decoded<Run> {
    let origin = r.id("origin")?;
    let from = r.seq("first write")?;
    let to = below_max(from + r.seq("writes")?, "last write")?;
    if from == 0 { Err(DecodeError::Invalid("first write")) } else { Ok(Run { origin, from, to }) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::wire::codec::SEQ_MAX;
    use crate::wire::frame::Frames;
    use proptest::prelude::*;

    fn run(n: u64) -> Run {
        Run { origin: NodeId::from_u128(u128::from(n % 3)), from: n + 1, to: n + 1 + n % 4 }
    }

    fn body(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out);
        Frames::new(&out).next().unwrap().unwrap().1.to_vec()
    }

    proptest! {
        #[test]
        fn questions_and_answers_round_trip(n in 0u64..24, number: u64, members: u64, state: u64, flag: bool, hops: u8) {
            let ask = ReceiptRequest { now: flag, number, wait: Duration::from_millis(n * 7), runs: (0..n).map(run).collect(), cut_ms: (n % 2 == 0).then_some(state) };
            prop_assert_eq!(ReceiptRequest::decode(&body(|out| ask.put(out))).unwrap(), ask);
            let delay = Duration::from_micros(n * 100);
            let way = Delivery { path: Path::Gossip, hops: flag.then_some(hops), delay: (n > 3).then_some(delay) };
            let answers = (0..n).map(|i| ReceiptAnswer { run: run(i), applied: i % 2 == 0, way: (i % 3 == 0).then_some(way) });
            let signed = (n % 2 == 0).then_some(SignedReport { cut_ms: n, sum: state, newest_ms: number });
            let answer = Answer { durable: flag, number, members, state, answers: answers.collect(), signed };
            prop_assert_eq!(Answer::decode(&body(|out| answer.put(out))).unwrap(), answer);
        }

        #[test]
        fn the_longest_messages_fit_a_datagram(origin: u128, from in 1u64..SEQ_MAX / 2, many in 0u64..SEQ_MAX / 2) {
            let run = Run { origin: NodeId::from_u128(origin), from, to: from + many };
            let way = Delivery { path: Path::Gossip, hops: Some(9), delay: Some(WAIT_MAX) };
            let longest = ReceiptAnswer { run, applied: true, way: Some(way) };
            let signed = Some(SignedReport { cut_ms: 1, sum: 1, newest_ms: 1 });
            let answer = Answer { durable: true, number: 1, members: 1, state: 1, answers: vec![longest; RUNS_PER_REQUEST], signed };
            prop_assert!(body(|out| answer.put(out)).len() < 1150);
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = (ReceiptRequest::decode(&bytes), Answer::decode(&bytes));
        }
    }

    #[test]
    fn a_question_for_too_much_is_refused() {
        let ask = ReceiptRequest {
            now: false,
            number: 1,
            wait: WAIT_MAX,
            runs: (0..25).map(run).collect(),
            cut_ms: None,
        };
        assert!(ReceiptRequest::decode(&body(|out| ask.put(out))).is_err());
    }
}
