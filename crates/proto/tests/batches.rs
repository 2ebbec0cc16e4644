//! A batch gives back exactly the frames that went in, keeps its limits, and hides what it should.

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::rng::Rng;
use tidings_proto::dissemination::trail::Provenance;
use tidings_proto::limits::{BATCH_BYTES_MAX, BATCH_UPDATES_MAX};
use tidings_proto::state::entry::Entry;
use tidings_proto::wire::batch::{PackedFrames, unpack, unpacked_frames};
use tidings_proto::wire::codec::{SEQ_MAX, put_bytes};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::{NodeId, Time};
use tidings_sweep::{seeds, sized};

fn entry(keyspace: &str, value: &[u8]) -> Entry {
    Entry {
        keyspace: keyspace.into(),
        key: b"key"[..].into(),
        value: Some(value.into()),
        merged: None,
        timestamp: Hlc(1),
        dot: Dot { origin: NodeId::from_u128(1), seq: 1 },
        group: (1, 1),
        superseded: Default::default(),
        fields: Default::default(),
    }
}

fn encoded(entry: &Entry) -> Vec<u8> {
    let mut frame = Vec::new();
    entry.put(&mut frame, &HashKey::for_cluster("c"), Time::ZERO);
    frame
}

fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    put_frame(&mut frame, kind, |out| out.extend_from_slice(body));
    frame
}

fn noise(rng: &mut Rng, bytes_max: usize) -> Vec<u8> {
    (0..rng.index(bytes_max)).map(|_| rng.u64() as u8).collect()
}

fn any_dot(rng: &mut Rng) -> Dot {
    let seq = 5 + (rng.below(SEQ_MAX - 10) >> rng.index(56));
    Dot { origin: NodeId::from_u128(rng.below(3).into()), seq }
}

fn any_entry(rng: &mut Rng) -> Entry {
    let keyspace = ["kv", "kv", "other", ".acl"][rng.index(4)];
    let mut entry = entry(keyspace, &noise(rng, 8).repeat(rng.index(60)));
    entry.key = noise(rng, 20).into();
    entry.value.take_if(|_| rng.chance(0.2));
    entry.timestamp = Hlc(rng.u64() >> rng.index(64));
    entry.dot = any_dot(rng);
    entry.group = (entry.dot.seq - rng.below(3), 1 + 3 * rng.below(2));
    entry.fields.set_client_flags(rng.below(2));

    for _ in 0..rng.index(2) * rng.index(20) {
        let first = any_dot(rng);
        entry.superseded.add_range(first.origin, first.seq, first.seq + rng.below(3));
    }
    entry
}

fn any_frames(rng: &mut Rng) -> Vec<u8> {
    let mut frames = Vec::new();
    for _ in 0..1 + rng.index(40) {
        if rng.chance(0.8) {
            Provenance::here(Time::ZERO).put(&mut frames, Time::from_millis(rng.below(2)));
        }
        frames.extend(match rng.chance(0.8) {
            true => encoded(&any_entry(rng)),
            false => frame(kind::MEMBER + rng.below(16) as u8, &noise(rng, 30)),
        });
    }
    frames
}

/// The frame of the batch, before and after an attempt to compress it.
fn both_forms(frames: &[u8]) -> [Vec<u8>; 2] {
    let mut forms = [Vec::new(), Vec::new()];
    let mut batch = PackedFrames::new(frames).unwrap();
    batch.put(&mut forms[0]);
    batch.compress();
    batch.put(&mut forms[1]);
    forms
}

fn body_of(frame: &[u8]) -> &[u8] {
    Frames::new(frame).next().unwrap().unwrap().1
}

#[test]
fn any_frames_return_byte_for_byte_but_only_within_the_limit() {
    for seed in seeds(sized(200, 1000, 100_000)) {
        let frames = any_frames(&mut Rng::from_u64(seed));
        for batch in both_forms(&frames) {
            assert_eq!(unpack(body_of(&batch), frames.len()).as_ref(), Ok(&frames), "seed {seed}");
            assert!(unpack(body_of(&batch), frames.len() - 1).is_err(), "seed {seed}");
        }
    }
}

#[test]
fn a_cut_batch_is_refused_and_a_damaged_one_keeps_the_limit() {
    for seed in seeds(sized(200, 1000, 100_000)) {
        let rng = &mut Rng::from_u64(seed);
        let frames = any_frames(rng);
        for batch in both_forms(&frames) {
            let mut body = body_of(&batch).to_vec();
            let place = rng.index(body.len());
            assert!(unpack(&body[..place], frames.len()).is_err(), "seed {seed}");

            body[place] ^= 1 << rng.index(8);
            let length = unpack(&body, frames.len()).map_or(0, |damaged| damaged.len());
            assert!(length <= frames.len(), "seed {seed}");
        }
    }
}

#[test]
fn a_datagram_cannot_expand_beyond_the_limits() {
    let too_long = frame(kind::EVENT, &vec![0; BATCH_BYTES_MAX]);
    let far_too_long = too_long.repeat(3);
    let too_many = frame(kind::EVENT, &[]).repeat(3 * BATCH_UPDATES_MAX + 1);

    for frames in [too_long, far_too_long, too_many] {
        let [_, batch] = both_forms(&frames);
        assert!(batch.len() < 1400);
        assert!(unpacked_frames(&batch).is_err());
    }
}

#[test]
fn only_one_batch_of_a_packet_is_opened() {
    let frames = frame(kind::EVENT, &[0; 5000]);
    let [_, batch] = both_forms(&frames);
    let [_, nested] = both_forms(&batch);

    assert_eq!(unpacked_frames(&nested).unwrap(), batch);
    assert_eq!(unpacked_frames(&batch.repeat(2)).unwrap(), [frames, batch].concat());
}

#[test]
fn a_right_guess_shortens_a_batch_only_with_compression_and_never_for_acls() {
    const GUESS: &[u8] = b"4f1c9a7e-83b2-4d60-a5e9-17c0b6d2f834";
    const OTHER: &[u8] = b"b7d03e58-c1a4-49f2-8e6b-95a2d47f0c13";
    let reveals = |holding: fn(&[u8]) -> Vec<u8>| {
        let guesses = encoded(&entry("kv", GUESS)).repeat(20);
        let [right, wrong] =
            [GUESS, OTHER].map(|secret| both_forms(&[holding(secret), guesses.clone()].concat()));
        [0, 1].map(|form| right[form].len() != wrong[form].len())
    };
    let change_of_acl = |secret: &[u8]| {
        let mut body = vec![0; 4];
        put_bytes(&mut body, b".acl");
        frame(kind::ENTRY_DELTA, &[&body, secret].concat())
    };

    assert_eq!(reveals(|secret| encoded(&entry("kv", secret))), [false, true]);
    assert_eq!(reveals(|secret| encoded(&entry(".acl", secret))), [false, false]);
    assert_eq!(reveals(change_of_acl), [false, false]);
    assert_eq!(reveals(|secret| frame(kind::SIGNED_CHANGE, secret)), [false, false]);
}
