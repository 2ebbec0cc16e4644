//! What each decoder must do for any bytes: return, and encode each accepted value back to the same
//! value.

use std::time::Duration;

use tidings_proto::anti_entropy::bloom::Filter;
use tidings_proto::anti_entropy::digest::{
    DeltaEnd, DeltaRequest, MemberDigest, MembersEnd, Vectors,
};
use tidings_proto::anti_entropy::merkle::{self, HashRange, MerkleTree, Page, TreeWalk};
use tidings_proto::anti_entropy::messages::{Compare, Compared, Exchanged, SymbolRequest, Symbols};
use tidings_proto::anti_entropy::ranges::message::{RangesRequest, RangesResponse};
use tidings_proto::anti_entropy::sketch::{Decoder, Symbol};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::id::NodeId;
use tidings_proto::base::time::{Now, Time};
use tidings_proto::convergence::message::{Answer, ReceiptRequest};
use tidings_proto::detection::coordinates::Coordinate;
use tidings_proto::detection::message::{
    Accusation, Ack, Beats, Ping, PingReq, Refutation, decode_answer, put_accusation, put_answer,
};
use tidings_proto::dissemination::event_parts::{EventPart, IncompleteEvents, PartOutcome};
use tidings_proto::dissemination::events::StoredEvent;
use tidings_proto::dissemination::trail::Provenance;
use tidings_proto::dissemination::tree::{Handover, TreeAck};
use tidings_proto::membership::call::{self, Call};
use tidings_proto::membership::facts::Facts;
use tidings_proto::membership::introduction::Introduction;
use tidings_proto::membership::record::{Accusers, Record, put_record};
use tidings_proto::membership::roll::Register;
use tidings_proto::state::conflict::{decode_conflict, put_conflict};
use tidings_proto::state::crdt::Merged;
use tidings_proto::state::delta::EntryDelta;
use tidings_proto::state::disk::{self, Recovered};
use tidings_proto::state::entry::{Advert, Entry};
use tidings_proto::state::epochs::Epochs;
use tidings_proto::state::expiry::TtlAnswer;
use tidings_proto::state::garbage::{CUT_MAX, CollectRequest, CollectResponse};
use tidings_proto::state::store::Store;
use tidings_proto::state::write_set::WriteSet;
use tidings_proto::wire::batch::{PackedFrames, unpack};
use tidings_proto::wire::codec::Reader;
use tidings_proto::wire::compression::{compress, decompress};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet::{self, HEADER_BYTES};
use tidings_proto::wire::pieces::{Assembled, Assembly, Piece, PieceRequest};

use super::choices::Choices;
use super::reseal;

/// The cluster that all fuzz targets use.
pub const CLUSTER: &str = "fuzz";
/// The time at which events are decoded.
const NOW: Time = Time::from_secs(1_000_000);
const AT: Now = Now { mono: NOW, wall_ms: 1_700_000_000_000 };

pub fn key() -> HashKey {
    HashKey::for_cluster(CLUSTER)
}

/// The body of the single frame that `write` appends.
pub fn body(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    let mut frames = Frames::new(&out);
    let (_, body) = frames.next().expect("a frame").expect("a whole one");
    assert!(frames.next().is_none(), "more than one frame was written");
    body.to_vec()
}

pub fn packet(data: &[u8]) {
    let key = key();
    if let Ok((sender, frames)) = packet::open(data, &key) {
        let mut again = Vec::new();
        let start = packet::begin(&mut again, &key, sender);
        again.extend_from_slice(frames);
        packet::seal(&mut again, start, &key);
        assert_eq!(again, data);
    }
    if data.len() >= HEADER_BYTES {
        let mut sealed = data.to_vec();
        sealed[0] = packet::VERSION;
        sealed[1..4].copy_from_slice(&key.cluster_tag());
        packet::seal(&mut sealed, 0, &key);
        let (sender, frames) = packet::open(&sealed, &key).expect("a valid checksum");
        assert_eq!((&sender.0[..], frames), (&data[8..HEADER_BYTES], &data[HEADER_BYTES..]));
        let other = HashKey::for_cluster("another");
        assert!(packet::open(&sealed, &other).is_err(), "accepted by another cluster");
    }
}

pub fn frames(data: &[u8]) {
    let read: Vec<_> = Frames::new(data).flatten().collect();
    let mut again = Vec::new();
    for (kind, body) in &read {
        put_frame(&mut again, *kind, |out| out.extend_from_slice(body));
    }
    assert!(again.len() <= data.len(), "the encoder's form is not the shortest");
    let reread: Vec<_> = Frames::new(&again).map(|f| f.expect("whole")).collect();
    assert_eq!(reread, read);
}

pub fn facts(data: &[u8]) {
    let Ok(f) = Facts::decode(data) else { return };
    assert_eq!(&f.bytes[..], data, "the bytes changed");
    let again = Facts::new(f.id, &f.name, f.addr, f.boot, f.accepted, f.replaces, &f.tags)
        .expect("accepted facts can be encoded");
    let (bytes, proof) = (f.bytes.clone(), f.proof.clone());
    let same = Facts { bytes, content: f.content, protocol: f.protocol, proof, ..again };
    assert_eq!(same, f);
}

pub fn member(data: &[u8]) {
    for data in [data.to_vec(), reseal::record(&key(), data).unwrap_or_default()] {
        let Ok(r) = Record::decode(&data) else { continue };
        let again = body(|out| put_record(out, r.precedence(), r.facts, &r.accusers));
        let read = Record::decode(&again).expect("an accepted record");
        assert_eq!((read.id, read.precedence()), (r.id, r.precedence()));
        assert_eq!((read.facts, &read.accusers), (r.facts, &r.accusers));
        assert_eq!(read.has_valid_checksum(&key()), r.has_valid_checksum(&key()));
    }
}

pub fn accusation(data: &[u8]) {
    if let Ok(rebuttal) = Refutation::decode(data) {
        assert_eq!(Refutation::decode(&body(|out| rebuttal.put(out))), Ok(rebuttal));
    }
    let Ok(charge) = Accusation::decode(data) else { return };
    let mut accusers = Accusers::default();
    for (at, &(accuser, cause)) in charge.accusers.iter().enumerate() {
        let signature = charge.signatures.get(at).copied().flatten();
        accusers.add_signed(NodeId::first_with_short(accuser), cause, signature);
    }
    let subject = NodeId::first_with_short(charge.subject);
    let again = body(|out| put_accusation(out, subject, charge.incarnation, &accusers));
    let read = Accusation::decode(&again).expect("an accepted charge");
    assert!(accusers.len() < charge.accusers.len() || read == charge);
}

pub fn probe(data: &[u8]) {
    if let Ok(ping) = Ping::decode(data) {
        assert_eq!(Ping::decode(&body(|out| ping.put(out))), Ok(ping));
    }
    let receiver = Default::default();
    if let Ok(ping) = Ping::decode_short(data, receiver) {
        assert_eq!(Ping::decode_short(&body(|out| ping.put_short(out)), receiver), Ok(ping));
    }
    if let Ok(ack) = Ack::decode(data) {
        assert_eq!(Ack::decode(&body(|out| ack.put(out))), Ok(ack));
    }
    if let Ok(request) = PingReq::decode(data) {
        assert_eq!(PingReq::decode(&body(|out| request.put(out))), Ok(request));
    }
    if let Ok(place) = Coordinate::decode(data) {
        assert!(place.round_trip(&place).estimate < Duration::from_secs(60), "{place:?}");
    }
    if let Ok(seq) = decode_answer(data) {
        assert_eq!(decode_answer(&body(|out| put_answer(out, kind::NACK, seq))), Ok(seq));
    }
}

pub fn heartbeats(data: &[u8]) {
    let read: Vec<_> = Beats::new(data).flatten().collect();
    let mut again = Vec::new();
    read.iter().for_each(|beat| beat.put(&mut again));
    assert!(again.len() <= data.len(), "the encoder's form is not the shortest");
    let reread: Result<Vec<_>, _> = Beats::new(&again).collect();
    assert_eq!(reread, Ok(read));
}

pub fn entry(data: &[u8]) {
    let key = key();
    let structure = Entry::decode(data, &key, AT);
    let resealed = reseal::entry(&key, data).unwrap_or_default();
    let accepted = match (structure, Entry::decode(&resealed, &key, AT)) {
        (Ok(_), Ok(Some(entry))) => entry,
        (Ok(_), broken) => panic!("a resealed entry: {broken:?}"),
        (Err(_), _) => return,
    };
    let mut again = Vec::new();
    accepted.put_body(&mut again, &key, NOW, None);
    assert_eq!(Entry::decode(&again, &key, AT), Ok(Some(accepted)));
}

pub fn entry_delta(data: &[u8]) {
    let key = key();
    let Ok(resealed) = reseal::entry_delta(&key, data) else { return };
    let Ok(accepted) = EntryDelta::decode(&resealed, &key) else { return };
    let accepted = accepted.expect("a delta with a valid checksum");
    let again = body(|out| accepted.put(out, &key));
    assert_eq!(EntryDelta::decode(&again, &key).as_ref(), Ok(&Some(accepted.clone())));
    let mut value = Merged::new(accepted.change.kind());
    value.apply_delta(&accepted.change);
    assert!(value.size() <= 2 * data.len() + 64, "the value is much larger than the input");
}

pub fn advert(data: &[u8]) {
    // A request for TTLs consists of adverts, and each gets such an answer.
    if let Ok(answer) = TtlAnswer::decode(data) {
        let mut again = Vec::new();
        answer.put(&mut again);
        assert_eq!(TtlAnswer::decode(&again), Ok(answer));
    }

    let Ok(advert) = Advert::decode(data) else { return };
    assert_eq!(Advert::decode(&body(|out| advert.put(out, kind::FETCH))), Ok(advert));
}

pub fn event(data: &[u8]) {
    let key = key();
    let structure = StoredEvent::decode(data, &key, NOW);
    let resealed = reseal::event(&key, data).unwrap_or_default();
    let accepted = match (structure, StoredEvent::decode(&resealed, &key, NOW)) {
        (Ok(_), Ok(Some(event))) => event,
        (Ok(_), broken) => panic!("a resealed event: {broken:?}"),
        (Err(_), _) => return,
    };
    let again = body(|out| accepted.put(out, &key, NOW));
    assert_eq!(StoredEvent::decode(&again, &key, NOW), Ok(Some(accepted)));
}

pub fn event_part(data: &[u8]) {
    let Ok(part) = EventPart::decode(data) else { return };
    assert_eq!(EventPart::decode(&body(|out| part.put(out))), Ok(part));

    let mut incomplete = IncompleteEvents::default();
    for index in (0..part.count).filter(|&index| index != part.index) {
        assert_eq!(incomplete.add(&EventPart { index, ..part }, NOW), PartOutcome::Kept);
    }
    let whole = part.bytes.repeat(usize::from(part.count));
    assert_eq!(incomplete.add(&part, NOW), PartOutcome::Completes(whole));
}

pub fn member_digest(data: &[u8]) {
    if let Ok(digest) = MemberDigest::decode(data) {
        assert_eq!(MemberDigest::decode(&body(|out| digest.put(out))), Ok(digest));
    }
    if let Ok(end) = MembersEnd::decode(data) {
        assert!(!end.differs(end.differing.len() * 8));
        assert_eq!(MembersEnd::decode(&body(|out| end.put(out))), Ok(end));
    }
    if let Ok(shown) = Introduction::decode(data) {
        assert_eq!(Introduction::decode(&body(|out| shown.put(out))), Ok(shown));
    }
}

pub fn roll(data: &[u8]) {
    if let Ok(call) = Call::decode(data) {
        assert_eq!(Call::decode(&body(|out| call.put(out))), Ok(call));
    }
    if let Ok(answer) = call::RollAnswer::decode(data) {
        assert_eq!(call::RollAnswer::decode(&body(|out| answer.put(out))), Ok(answer));
    }
    if let Ok(register) = Register::read(&mut Reader::new(data)) {
        let mut again = Vec::new();
        register.put(&mut again);
        assert_eq!(Register::read(&mut Reader::new(&again)), Ok(register));
    }
}

pub fn batch(data: &[u8]) {
    const BYTES_MAX: usize = 8 * 1024;
    let Ok(frames) = unpack(data, BYTES_MAX) else { return };
    assert!(frames.len() <= BYTES_MAX);

    let repack = |frames: &[u8]| {
        let packed = PackedFrames::new(frames).expect("a batch holds whole frames");
        unpack(&body(|out| packed.put(out)), BYTES_MAX).expect("what was packed unpacks")
    };
    // The first pass may shorten numbers that were padded.
    let again = repack(&frames);
    assert_eq!(Frames::new(&again).count(), Frames::new(&frames).count());
    assert_eq!(repack(&again), again);
}

pub fn compressed(data: &[u8]) {
    const BYTES_MAX: usize = 128 * 1024;
    let Ok(plain) = decompress(data, BYTES_MAX) else { return };
    assert!(plain.len() <= BYTES_MAX);

    if let Some(again) = compress(&plain) {
        assert_eq!(decompress(&again, BYTES_MAX), Ok(plain));
    }
}

pub fn conflict(data: &[u8]) {
    let Ok(conflict) = decode_conflict(data) else { return };
    assert_eq!(decode_conflict(&body(|out| put_conflict(out, &conflict))), Ok(conflict));
}

/// The input has the frames of one transfer.
pub fn pieces(data: &[u8]) {
    let mut begun = None;
    for (_, frame) in Frames::new(data).flatten() {
        if let Ok(request) = PieceRequest::decode(frame) {
            assert_eq!(PieceRequest::decode(&body(|out| request.put(out))), Ok(request));
        }

        let Ok(piece) = Piece::decode(frame) else { return };
        assert_eq!(Piece::decode(&body(|out| piece.put(out))), Ok(piece));

        let assembly = begun.take().unwrap_or_else(|| Assembly::of(&piece));
        let total_bytes = assembly.total_bytes();
        match assembly.add(&piece, 4) {
            Ok(Assembled::Partial(assembly)) => begun = Some(assembly),
            Ok(Assembled::Whole(response)) => assert_eq!(response.len() as u64, total_bytes),
            Err(_) => return,
        }
    }
}

pub fn vectors(data: &[u8]) {
    let Ok(vectors) = Vectors::decode(data) else { return };
    assert_eq!(Vectors::decode(&body(|out| vectors.put(out))), Ok(vectors));
}

pub fn delta(data: &[u8]) {
    if let Ok(request) = DeltaRequest::decode(data) {
        assert_eq!(DeltaRequest::decode(&body(|out| request.put(out))), Ok(request));
    }
    if let Ok(end) = DeltaEnd::decode(data) {
        assert_eq!(DeltaEnd::decode(&body(|out| end.put(out))), Ok(end));
    }
}

/// Requests and answers of state comparisons.
pub fn comparison(data: &[u8]) {
    if let Ok(request) = RangesRequest::decode(data) {
        assert_eq!(RangesRequest::decode(&body(|out| request.put(out))), Ok(request));
    }
    if let Ok(response) = RangesResponse::decode(data) {
        assert_eq!(RangesResponse::decode(&body(|out| response.put(out))), Ok(response));
    }
    if let Ok(compare) = Compare::decode(data) {
        assert_eq!(Compare::decode(&body(|out| compare.put(out))), Ok(compare));
    }
    if let Ok(compared) = Compared::decode(data) {
        assert_eq!(Compared::decode(&body(|out| compared.put(out))), Ok(compared));
    }
    if let Ok(exchange) = SymbolRequest::decode(data) {
        assert_eq!(SymbolRequest::decode(&body(|out| exchange.put(out))), Ok(exchange));
    }
    if let Ok(exchanged) = Exchanged::decode(data) {
        assert_eq!(Exchanged::decode(&body(|out| exchanged.put(out))), Ok(exchanged));
    }
    let Ok(symbols) = Symbols::decode(data) else { return };
    let mut decoder = Decoder::new(key());
    symbols.symbols.iter().for_each(|&symbol| decoder.push(symbol, Symbol::default()));
    assert!(decoder.found().len() <= symbols.symbols.len());
    assert_eq!(Symbols::decode(&body(|out| symbols.put(out))), Ok(symbols));
}

/// Receipt requests, their answers, and the provenance of updates.
pub fn receipt(data: &[u8]) {
    if let Ok(ask) = ReceiptRequest::decode(data) {
        assert_eq!(ReceiptRequest::decode(&body(|out| ask.put(out))), Ok(ask));
    }
    if let Ok(answer) = Answer::decode(data) {
        assert_eq!(Answer::decode(&body(|out| answer.put(out))), Ok(answer));
    }
    if let Ok(trail) = Provenance::decode(data, NOW, Duration::ZERO) {
        let (hops, _) = trail.hops_and_age(NOW).expect("a decoded trail");
        let on = Provenance::decode(&body(|out| trail.put(out, NOW)), NOW, Duration::ZERO);
        let (further, _) =
            on.expect("an encoded trail").hops_and_age(NOW).expect("a forwarded trail");
        assert!(further == hops + 1 || further == hops && hops == u8::MAX - 1);
    }
}

/// Frames of the broadcast tree.
pub fn handover(data: &[u8]) {
    if let Ok(handover) = Handover::decode(data) {
        assert_eq!(Handover::decode(&body(|out| handover.put(out))), Ok(handover));
    }
    if let Ok(ack) = TreeAck::decode(data) {
        assert_eq!(TreeAck::decode(&body(|out| ack.put(out))), Ok(ack));
    }
}

/// Messages of garbage collection.
pub fn forgetting(data: &[u8]) {
    if let Ok(question) = CollectRequest::decode(data) {
        assert_eq!(CollectRequest::decode(&body(|out| question.put(out))), Ok(question));
    }
    if let Ok(consent) = CollectResponse::decode(data) {
        assert_eq!(CollectResponse::decode(&body(|out| consent.put(out))), Ok(consent));
    }
    if let Ok(cut) = WriteSet::read(&mut Reader::new(data), CUT_MAX) {
        let mut bytes = Vec::new();
        cut.put(&mut bytes);
        assert_eq!(WriteSet::read(&mut Reader::new(&bytes), CUT_MAX), Ok(cut));
    }
    if let Ok((epochs, knows_us)) = Epochs::read_from_peer(data) {
        let mut all = Epochs::default();
        all.join(&epochs, knows_us);
        assert!(all.knows(epochs.head()));
        assert_eq!(Epochs::read_from_peer(&body(|out| epochs.put(0, out))), Ok((epochs, true)));
    }
}

/// Any tree page, handled by a small tree as a request and as an answer.
pub fn tree_page(data: &[u8]) {
    let Ok(page) = Page::read(&mut Reader::new(data)) else { return };
    let mut again = Vec::new();
    page.put(&mut again);
    assert_eq!(Page::read(&mut Reader::new(&again)).as_ref(), Ok(&page));
    let mut tree = MerkleTree::new();
    for n in 0..100u32 {
        tree.insert(key().wide(0, &[&n.to_le_bytes()]), n);
    }
    let answer = merkle::answer(&mut tree, &page, 4096);
    assert!(answer.handled <= page.items.len() && answer.items.len() <= 16 * answer.handled);
    let mut walk = TreeWalk::new(&tree, HashRange::ALL);
    walk.request(&mut tree, 4096);
    let _ = walk.answered(&mut tree, &page);
    assert!(walk.ours().len() <= 100);
}

pub fn filter(data: &[u8]) {
    let Ok(filter) = Filter::read(&mut Reader::new(data)) else { return };
    let mut again = Vec::new();
    filter.put(&mut again);
    assert_eq!(Filter::read(&mut Reader::new(&again)).as_ref(), Ok(&filter));
    filter.may_hold(filter.size() as u64, &key());
}

/// Pairs in the format of [`Choices::bytes`]: key, value, key, value, ...
pub fn disk(data: &[u8]) {
    let pairs = pairs(data);
    let resealed: Vec<_> =
        pairs.iter().map(|(at, value)| (at.clone(), reseal::pair(&key(), at, value))).collect();
    for pairs in [pairs, resealed] {
        let mut store = Store::new(key(), true);
        let recovered = disk::recover(&pairs, &mut store, &key(), AT);
        assert!(recovered.unreadable <= pairs.len());
        assert!(!store.is_dirty(), "recovered entries are already on disk");
        recovered_again(&store, &recovered);
    }
}

pub fn pairs(data: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut choices = Choices::new(data);
    let mut pairs = Vec::new();
    while !choices.is_empty() {
        pairs.push((choices.bytes().to_vec(), choices.bytes().to_vec()));
    }
    pairs
}

/// Recovers a store, writes it again, and recovers the same store from that.
fn recovered_again(store: &Store, recovered: &Recovered) {
    let mut changes: Vec<_> = recovered.reserved.map(disk::reserved_change).into_iter().collect();
    changes.extend(store.since(0).map(|kept| disk::entry_change(&kept.entry, &key(), AT)));
    let origins = store.vector().prefixes();
    changes.extend(origins.map(|(id, _)| disk::origin_change(store.vector(), id)));
    changes.extend(recovered.members.iter().map(|facts| disk::member_change(facts, true)));
    let pairs: Vec<_> =
        changes.into_iter().map(|(at, value)| (at, value.expect("a value is set"))).collect();
    let mut other = Store::new(key(), true);
    let again = disk::recover(&pairs, &mut other, &key(), AT);
    assert_eq!((again.unreadable, again.reserved), (0, recovered.reserved));
    assert_eq!(again.members, recovered.members);
    assert_eq!(other.fingerprint(), store.fingerprint());
    assert_eq!(other.counts(), store.counts());
    for (origin, upto) in store.vector().prefixes() {
        assert_eq!(other.vector().upto(origin), upto);
        assert_eq!(other.vector().beyond(origin), store.vector().beyond(origin));
    }
}
