//! Tests of the messages, and of what a sender makes of absurd replies.

use std::sync::Arc;

use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::message::{Append, Candidacy, Part, Reply, Request};
use super::*;
use crate::model::VoterId;
use crate::raft::format::{
    Entry, EntryId, Format, Membership, Payload, SnapshotMeta, StoredMembership, Vote,
};

const SENDER: VoterId = VoterId(1);
const RECEIVER: VoterId = VoterId(0);

fn id(term: u64, position: u64) -> Option<EntryId> {
    Some(EntryId::new_term_index(term, position))
}

fn blanks(ids: &[(u64, u64)]) -> Vec<Entry> {
    let log_ids = ids.iter().filter_map(|&(term, position)| id(term, position));
    log_ids.map(|log_id| Entry { log_id, payload: Payload::Blank }).collect()
}

fn append() -> Append {
    let (vote, entries) = (Vote::new_committed(3, SENDER), blanks(&[(2, 6), (3, 7)]));
    Append { vote, previous: id(2, 5), committed: id(2, 6), entries, ..Append::empty(vote) }
}

fn candidacy() -> Candidacy {
    Candidacy { vote: Vote::new(3, SENDER), last: id(2, 5), invited: false }
}

fn meta(last_log_id: Option<EntryId>) -> SnapshotMeta {
    let voters = Membership::new_with_defaults(vec![[SENDER].into()], []);
    SnapshotMeta { last_log_id, last_membership: StoredMembership::new(id(1, 2), voters) }
}

fn part() -> Part {
    let (vote, bytes) = (append().vote, [1, 2].into());
    Part { vote, meta: meta(id(2, 5)), checksum: [9; 32], length: 6, offset: 4, bytes }
}

fn requests() -> [Request; 5] {
    [
        Request::Append(append()),
        Request::PreVote(candidacy()),
        Request::Vote(candidacy()),
        Request::Snapshot(part()),
        Request::HandOver { vote: append().vote, to: RECEIVER, last: id(3, 7) },
    ]
}

#[test]
fn messages_keep_their_encoding() {
    let hex = |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let [append, _, vote, ..] = requests().map(|request| hex(request.encode()));
    assert_eq!(append, "011b1a0a03010000000000000001010205010206020206010003070100");
    assert_eq!(vote, "03100f0a0301000000000000000001020500");
    assert_eq!([Reply::Accepted, Reply::Conflict].map(|it| hex(it.encode())), ["0100", "0200"]);
}

#[test]
fn a_whole_request_is_received_and_a_cut_one_is_not() {
    for request in requests() {
        let bytes = request.encode();
        assert!((0..bytes.len()).all(|end| Request::receive(&bytes[..end], RECEIVER).is_none()));
        assert_eq!(Request::receive(&bytes, SENDER), None, "nobody writes to itself");
        assert_eq!(Request::receive(&bytes, RECEIVER), Some(request));
    }
}

#[test]
fn requests_that_no_replica_would_send_are_refused() {
    let appends = [
        Append { vote: candidacy().vote, ..append() },
        Append { vote: Vote::new_committed(2, SENDER), ..append() },
        Append { vote: Vote::new_committed(u64::MAX, SENDER), ..append() },
        Append { previous: None, ..append() },
        Append { previous: id(3, 5), ..append() },
        Append { entries: blanks(&[(2, 6), (2, 8)]), ..append() },
        Append { entries: blanks(&[(2, 6), (1, 7)]), ..append() },
        Append { committed: id(1, 1000), ..append() },
        Append { committed: id(3, 6), ..append() },
        Append { committed: id(4, 9), ..append() },
    ];
    let candidacies = [
        Candidacy { vote: append().vote, ..candidacy() },
        Candidacy { last: id(3, 5), ..candidacy() },
    ];
    let parts = [
        Part { meta: meta(None), ..part() },
        Part { meta: meta(id(4, 5)), ..part() },
        Part { meta: meta(id(2, 1)), ..part() },
        Part { offset: 5, ..part() },
        Part { offset: u64::MAX, ..part() },
        Part { length: 1 << 40, ..part() },
    ];
    let requests = appends.map(Request::Append).into_iter().chain(candidacies.map(Request::Vote));
    for request in requests.chain(parts.map(Request::Snapshot)) {
        assert_eq!(Request::receive(&request.encode(), RECEIVER), None);
    }
}

/// Gives the same reply to everything.
struct Stubborn(Vec<u8>);

impl Peers for Stubborn {
    fn call(&self, _: &Voter, _: Lane, _: Vec<u8>, _: Duration) -> Later<'_, Option<Vec<u8>>> {
        Box::pin(async { Some(self.0.clone()) })
    }
}

#[tokio::test]
async fn an_impossible_reply_counts_as_none() {
    let response = async |reply: Vec<u8>| {
        let mut links = Links::new(
            Arc::new(Stubborn(reply)),
            crate::raft::storage::tests::empty_log().await,
            Duration::ZERO,
        );
        let (vote, entries) = (append().vote, vec![]);
        let first = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
        let mut link = links.new_client(RECEIVER, &String::new()).await;
        link.append_entries(first, RPCOption::new(Duration::ZERO)).await.ok()
    };
    let superseded = |term, id| Reply::Superseded { vote: Vote::new_committed(term, id) }.encode();
    let voted = Reply::Voted { vote: append().vote, granted: true, last: None }.encode();
    let conflict = Reply::Conflict.encode();
    let early = Reply::Flushing { stalled_for: Duration::ZERO }.encode();
    assert_eq!(response(early).await, None, "only a heartbeat may be answered before the flush");
    for reply in
        [vec![], vec![9, 0], conflict, voted, superseded(3, RECEIVER), superseded(4, SENDER)]
    {
        assert_eq!(response(reply).await, None);
    }
    let higher = Err(AppendError::HigherVote(Vote::new_committed(4, RECEIVER)));
    assert_eq!(response(superseded(4, RECEIVER)).await, Some(higher));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_bytes_are_refused_or_survive_a_round_trip(bytes in vec(0..12_u8, 0..40)) {
        decode_message(&bytes);
    }

    #[test]
    fn a_damaged_request_is_refused_or_survives_a_round_trip(
        kind in 0..5_usize,
        damage in vec(any::<(usize, u8)>(), 0..4),
    ) {
        let mut bytes = requests()[kind].encode();
        let length = bytes.len();
        damage.iter().for_each(|&(at, byte)| bytes[at % length] = byte);
        prop_assert!(decode_message(&bytes) || !damage.is_empty());
    }
}
