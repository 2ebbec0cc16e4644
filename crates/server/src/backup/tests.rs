//! Properties of the formats and of restored values, with seeded random input.

use std::io::{BufReader, Read, repeat};

use tidings::merge::{Context, Kind, Merged, Operation};
use tidings_proto::base::context::ShortDot;

use super::consul::{self, Exported};
use super::file::{Reader, Writer};
use super::logical::Logical;
use super::record::{MergingRecord, PlainRecord, Record};

#[test]
fn the_operations_of_a_restore_turn_any_value_into_any_other() {
    let mut dice = Dice::new();
    for kind in Kind::ALL.repeat(200) {
        let (saved, mut value) = (dice.value(kind), dice.value(kind));
        let (wanted, current) =
            (Logical::of(&saved), (!value.is_empty()).then(|| Logical::of(&value)));
        for (operation, seq) in wanted.operations(current.as_ref()).unwrap().iter().zip(100..) {
            value.apply(ShortDot { writer: 1, seq }, operation).unwrap();
        }
        assert_eq!((Logical::of(&value), value.is_empty()), (wanted, saved.is_empty()));
    }
}

#[test]
fn a_snapshot_keeps_its_records_and_refuses_every_cut_and_flipped_bit() {
    let mut dice = Dice::new();
    let mut records = vec![dice.plain(), dice.plain()];
    let values = Kind::ALL.map(|kind| Logical::of(&dice.value(kind)));
    records.extend(values.into_iter().chain([Logical::Counter(-1 << 70)]).map(|value| {
        Record::Merging(MergingRecord {
            keyspace: "kv".into(),
            key: b"k"[..].into(),
            value,
            written: None,
        })
    }));
    let (mut file, mut writer) = (Vec::new(), Writer::default());
    records.iter().for_each(|record| writer.record(record, &mut file).unwrap());
    writer.finish(&mut file).unwrap();
    assert_eq!(snapshot(&file).unwrap(), records);
    let windows = format!("\u{feff}{}\n", str::from_utf8(&file).unwrap()).replace('\n', "\r\n");
    assert_eq!(snapshot(windows.as_bytes()).unwrap(), records);
    assert!(snapshot(&file.repeat(2)).is_err());
    for at in 0..file.len() - 1 {
        let mut flipped = file.clone();
        flipped[at] ^= 1 << (dice.byte() % 8);
        assert!(snapshot(&file[..at]).is_err() && snapshot(&flipped).is_err(), "byte {at}");
    }
}

#[test]
fn a_later_version_is_refused_by_its_number() {
    let error = snapshot(br#"{"format":"tidings-snapshot","version":2}"#).unwrap_err();
    assert!(error.contains("version 2"), "{error}");
}

#[test]
fn an_export_keeps_any_bytes_and_refuses_every_cut() {
    let mut dice = Dice::new();
    let records: Vec<_> = (0..12).map(|_| dice.plain()).collect();
    let file = serde_json::to_vec(&records.iter().map(Exported::of).collect::<Vec<_>>()).unwrap();
    assert_eq!(import(&file).unwrap(), records);
    assert_eq!(import(&["\u{feff}".as_bytes(), &file].concat()).unwrap(), records);
    assert!((0..file.len()).all(|at| import(&file[..at]).is_err()));
}

#[test]
fn endless_input_is_refused() {
    let endless = || BufReader::new(b"[{\"key\":\"".chain(repeat(b'x')));
    assert!(Reader::new(endless()).is_err());
    assert!(consul::read(endless(), |_| Ok(())).unwrap_err().contains("too long"));
}

fn snapshot(file: &[u8]) -> Result<Vec<Record>, String> {
    Reader::new(file)?.collect()
}

fn import(file: &[u8]) -> Result<Vec<Record>, String> {
    let mut records = Vec::new();
    consul::read(file, |entry| entry.record("kv", b"").map(|record| records.push(record)))?;
    Ok(records)
}

struct Dice(blake3::OutputReader);

impl Dice {
    fn new() -> Dice {
        Dice(blake3::Hasher::new().finalize_xof())
    }

    fn byte(&mut self) -> u8 {
        let mut byte = [0];
        self.0.fill(&mut byte);
        byte[0]
    }

    fn plain(&mut self) -> Record {
        let value: Vec<u8> = (0..self.byte() % 4).map(|_| self.byte()).collect();
        let (key, value) = ([self.byte()][..].into(), value[..].into());
        let flags = u64::MAX >> (self.byte() % 64);
        Record::Plain(PlainRecord {
            keyspace: "kv".into(),
            key,
            value,
            flags,
            expires_ms: None,
            written: None,
        })
    }

    fn value(&mut self, kind: Kind) -> Merged {
        let mut value = Merged::new(kind);
        for seq in 1..=u64::from(1 + self.byte() % 12) {
            let dot = ShortDot { writer: u64::from(self.byte() % 3), seq };
            value.apply(dot, &self.operation(kind)).unwrap();
        }
        value
    }

    fn operation(&mut self, kind: Kind) -> Operation {
        let (name, number) = (vec![self.byte() % 3 * 100], i64::from(self.byte() % 7) - 3);
        match kind {
            Kind::Register => {
                Operation::Assign { value: name, read: (number > 0).then(Context::default) }
            }
            Kind::Counter => Operation::Add(number),
            Kind::Set if number < 0 => Operation::Remove(name),
            Kind::Set => Operation::Insert(name),
            Kind::Flag if number < 0 => Operation::Disable,
            Kind::Flag => Operation::Enable,
            Kind::Max | Kind::Min => Operation::Offer(number),
            Kind::Map => {
                let kind = Kind::ALL[usize::from(self.byte() % 6)];
                Operation::Field { name, kind, operation: self.operation(kind).into() }
            }
        }
    }
}
