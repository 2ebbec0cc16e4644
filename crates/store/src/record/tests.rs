//! The laws of merging, on the records that random clients produce.

use proptest::prelude::*;
use tidings_proto::base::rng::Rng;
use tidings_proto::wire::record::Wire;

use super::*;

fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

fn stamp(time: u64) -> Stamp {
    Stamp { time, tie: time << 40 }
}

fn joined(a: &Record, b: &Record) -> Record {
    Record::clone(&Encoded::new(a.clone()).joined(&Encoded::new(b.clone())))
}

impl Record {
    fn edit(&mut self, edit: &Edit, writer: Writer, wall_ms: u64) -> Result<(), EditError> {
        self.apply(&self.plan(edit, wall_ms)?, writer, wall_ms)
    }
}

fn edited(record: &Record, secret: u64, time: u64, edit: Edit) -> Record {
    let mut record = record.clone();
    record.edit(&edit, Writer::new(secret, stamp(time)), time).unwrap();
    record
}

fn set(time: u64, text: &str, deadline_ms: Option<u64>) -> Record {
    Record::holding(stamp(time), &Value::Bytes(bytes(text)), deadline_ms)
}

/// Three copies after random writes and merges, with clocks that disagree.
fn copies(seed: u64) -> [Record; 3] {
    let (mut rng, mut all) = (Rng::from_u64(seed), <[Record; 3]>::default());
    for turn in 0..20 {
        let (node, wall_ms) = (rng.index(3), turn + rng.below(10));
        let stamp = Stamp { time: wall_ms.max(all[node].newest().time + 1), tie: rng.u64() };
        let name = bytes(["a", "b"][rng.index(2)]);
        let deadline_ms = rng.chance(0.5).then_some(wall_ms + 5);
        let mut next = all[node].clone();
        let mut edit = |edit| next.edit(&edit, Writer::new(node as u64, stamp), wall_ms).is_ok();
        let is_done = match rng.below(10) {
            0 => edit(Edit::Add(1)),
            1 => edit(Edit::Insert(vec![name])),
            2 => edit(Edit::Remove(vec![name])),
            3 => edit(Edit::SetFields(vec![(name, bytes("v"))])),
            4 => edit(Edit::RemoveFields(vec![name])),
            other => {
                match other {
                    5 => next = Record::holding(stamp, &Value::Bytes(bytes("5")), deadline_ms),
                    6 => next = Record::tombstone(stamp),
                    7 => next.set_deadline(stamp, deadline_ms),
                    _ => next = all[rng.index(3)].clone(),
                }
                true
            }
        };
        if is_done {
            all[node].join(&next);
        }
    }
    all
}

proptest! {
    #[test]
    fn merges_commute_associate_and_repeat(seed: u64) {
        let [a, b, c] = copies(seed);
        prop_assert_eq!(joined(&a, &b), joined(&b, &a));
        prop_assert_eq!(joined(&joined(&a, &b), &c), joined(&a, &joined(&b, &c)));
        prop_assert_eq!(joined(&joined(&a, &b), &b), joined(&a, &b));
    }

    #[test]
    fn the_short_cuts_of_a_merge_give_what_the_whole_one_gives(seed: u64) {
        let [a, b, c] = copies(seed);
        for (ours, theirs) in [(&a, &b), (&joined(&a, &b), &b), (&c, &joined(&b, &c))] {
            let mut whole = ours.clone();
            whole.join(theirs);
            prop_assert_eq!(joined(ours, theirs), whole);
        }
    }

    #[test]
    fn a_plan_knows_how_much_the_value_grows(seed: u64) {
        let (mut rng, mut record) = (Rng::from_u64(seed), Record::default());
        let size = |record: &Record| record.value().map_or(0, |it| it.bytes().cast_signed());
        for time in 1..20 {
            let mut word = || bytes(&"x".repeat(rng.index(4)));
            let edit = match (seed.is_multiple_of(2), time % 3) {
                (true, 0) => Edit::Remove(vec![word(), word()]),
                (true, _) => Edit::Insert(vec![word(), word()]),
                (false, 0) => Edit::RemoveFields(vec![word(), word()]),
                (false, _) => Edit::SetFields(vec![(word(), word()), (word(), word())]),
            };
            let expected = size(&record) + record.plan(&edit, time).unwrap().growth;
            record = edited(&record, 1, time, edit);
            prop_assert_eq!(size(&record), expected);
        }
    }

    #[test]
    fn a_tombstone_has_no_effect_on_later_writes(seed: u64) {
        for old in copies(seed).iter().filter(|record| record.is_tombstone()) {
            let time = old.newest().time + 1;
            for edit in [Edit::Add(2), Edit::Insert(vec![bytes("a")])] {
                let new = edited(&Record::default(), 9, time, edit);
                let both = joined(old, &new);
                prop_assert_eq!((both.value(), both.deadline_ms()), (new.value(), None));
            }
        }
    }

    #[test]
    fn records_round_trip_and_damaged_ones_cause_no_panic(seed: u64, at: usize, byte: u8) {
        let [record, other, _] = copies(seed);
        let mut encoded = Encoded::new(record.clone()).encode();
        prop_assert_eq!(&*Encoded::decode(&encoded).unwrap(), &record);
        let at = at % encoded.len();
        encoded[at] = byte;
        if let Ok(damaged) = Encoded::decode(&encoded) {
            let both = damaged.joined(&Encoded::new(other));
            prop_assert_eq!(Encoded::decode(&both.encode()).unwrap().value(), both.value());
        }
    }

    #[test]
    fn heads_round_trip_and_damaged_ones_cause_no_panic(seed: u64, at: usize, byte: u8) {
        let insert = |n: u64| Edit::Insert((0..=n % 9).map(|it| bytes(&it.to_string())).collect());
        let whole = edited(&Record::default(), 1, 1, insert(seed));
        let mut head = whole.clone();
        let mut pieces = head.begin_split(seed, seed);
        for (number, piece) in head.close(&pieces, 2) {
            pieces.insert(number, Some(Encoded::new(piece)));
        }
        // This edit has not seen the split.
        let late = edited(&whole, 2, 3, Edit::Remove(vec![bytes("0")]));
        let late = edited(&late, 2, 4, Edit::Insert(vec![bytes("new")]));
        let head = Encoded::new(joined(&head, &late));
        prop_assert_eq!(head.opened(&pieces).value(), late.value());

        let mut encoded = head.encode();
        prop_assert_eq!(&*Encoded::decode(&encoded).unwrap(), &*head);
        let at = at % encoded.len();
        encoded[at] = byte;
        if let Ok(damaged) = Encoded::decode(&encoded) {
            let mut both = damaged.joined(&head).opened(&pieces);
            both.close(&pieces, 5);
            prop_assert!(Encoded::decode(&Encoded::new(both).encode()).is_ok());
        }
    }
}

#[test]
fn a_remembered_digest_belongs_to_its_key() {
    let large = || Encoded::new(set(1, &"x".repeat(10_000), None));
    let record = large();
    for key in [b"a", b"b", b"a"] {
        assert_eq!(record.digest(key), large().digest(key));
    }
}

#[test]
fn a_counter_starts_from_the_last_set() {
    let six = edited(&set(1, "5", None), 1, 2, Edit::Add(1));
    assert_eq!(six.value(), Some(Value::Bytes(bytes("6"))));
    let late = edited(&six, 1, 9, Edit::Add(1)); // its writer was born before the next generation
    assert_eq!(joined(&late, &set(3, "0", None)).value(), Some(Value::Bytes(bytes("0"))));
}

#[test]
fn concurrent_increments_of_an_expired_counter_all_count() {
    let expired = set(1, "99", Some(5));
    let both = joined(&edited(&expired, 1, 7, Edit::Add(1)), &edited(&expired, 2, 8, Edit::Add(1)));
    let all = joined(&both, &expired);
    assert_eq!((all.value(), all.deadline_ms()), (Some(Value::Bytes(bytes("2"))), None));
}

#[test]
fn an_addition_that_has_not_seen_an_earlier_delete_stays() {
    let cart = edited(&Record::default(), 1, 9, Edit::Insert(vec![bytes("tea")]));
    let both = joined(&Record::tombstone(stamp(3)), &cart);
    assert_eq!(both.value(), Some(Value::Set(vec![bytes("tea")])));
}

#[test]
fn a_new_deadline_revives_no_deleted_value() {
    let mut touched = set(1, "session", Some(5));
    touched.set_deadline(stamp(4), Some(50));
    assert_eq!(joined(&touched, &Record::tombstone(stamp(2))).value(), None);
}

#[test]
fn a_node_continues_its_writer_until_its_secret_changes() {
    let once = edited(&Record::default(), 1, 1, Edit::Add(1));
    assert_eq!(edited(&once, 1, 5, Edit::Add(1)).newest(), once.newest());
    assert_eq!(edited(&once, 2, 5, Edit::Add(1)).newest().time, 5);
}

#[test]
fn a_count_may_cross_the_whole_range() {
    let half = edited(&set(1, &i64::MIN.to_string(), None), 1, 2, Edit::Add(i64::MAX));
    let whole = edited(&half, 1, 3, Edit::Add(i64::MAX));
    assert_eq!(whole.value(), Some(Value::Bytes(bytes(&(i64::MAX - 1).to_string()))));
}

#[test]
fn a_shadow_that_has_merged_to_more_than_the_limit_of_a_record_is_read_back() {
    let of_writer = |writer: u8| {
        let value = Value::Set(vec![vec![writer; 500_000].into()]);
        let birth = || Stamp { time: 1, tie: writer.into() };
        let record = Record::born(Stamp::default(), birth, &value, None);
        Shadow::of(&Encoded::new(record), &Intent::default())
    };
    let shadow = (1..10).map(of_writer).reduce(|all, one| all.joined(&one)).unwrap();
    assert!(shadow.record.exceeds_limit());
    assert!(Shadow::decode(&shadow.encode()) == Ok(shadow));
}
