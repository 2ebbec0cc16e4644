//! What must hold for any saved registrations. The fuzz target `saved_services` and the tests call
//! this. An input is `services.json`, then a zero byte, then `services.journal`.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tidings::services::PackedService;

use super::{Header, JOURNAL_VERSION, Saved, line_of};
use crate::checks::store::shape::{self, Document};
use crate::checks::store::{Record, Records};
use crate::checks::{CheckDefinition, Probe};

/// Returns whether an agent starts with these files. Panics if it would lose or change anything
/// when it saves them again, as a whole file or as a journal.
pub fn run(data: &[u8]) -> bool {
    let mut files = data.splitn(2, |byte| *byte == 0);
    let (file, journal) = (files.next().unwrap_or_default(), files.next().unwrap_or_default());
    let Ok(records) = read(file, journal) else { return false };
    if records.values().any(lacks_a_text) {
        return true;
    }
    let (at, expected) = (Timestamp::UNIX_EPOCH, Ok(comparable(records.clone())));
    let file = line_of(&Document::of(&records, at));
    assert_eq!(read(&file, b"").map(comparable), expected);

    let header = line_of(&Header { version: JOURNAL_VERSION, continues: at.to_string() });
    let empty: Records = records.keys().map(|owner| (owner.clone(), Record::default())).collect();
    let [deletes, writes] = [&empty, &records].map(|it| line_of(&Document::of_changes(it, at)));
    assert_eq!(read(&file, &[&header[..], &deletes].concat()), Ok(Records::new()));
    let torn = [&header[..], &writes, &deletes[..deletes.len() / 2]].concat();
    assert_eq!(read(&file, &torn).map(comparable), expected);
    true
}

fn read(file: &[u8], journal: &[u8]) -> Result<Records, String> {
    let mut saved = Saved::default();
    shape::apply(file, &mut saved)?;
    saved.replay(journal)?;
    Ok(saved.records)
}

/// No agent writes such a record, and an empty text is read as a missing one.
fn lacks_a_text(record: &Record) -> bool {
    record.maintenance.as_ref().is_some_and(String::is_empty)
        || record.checks.iter().any(|check| check.id.is_empty() || check.name.is_empty())
}

/// Leaves out what saving may change: the last digits of long durations and of the numbers in the
/// fields of the mesh, and the place of checks with TLS, which have a list of their own.
fn comparable(mut records: Records) -> Records {
    for record in records.values_mut() {
        if let Some(packed) = &mut record.service {
            let mut service = packed.unpack("");
            service.proxy.truncate(1);
            service.connect.truncate(1);
            *packed = PackedService::new(&service);
        }
        for check in &mut record.checks {
            let CheckDefinition { probe, interval, timeout, deregister_after, .. } =
                Arc::make_mut(check);
            let ttl = if let Probe::Ttl(ttl) = probe { Some(ttl) } else { None };
            for time in [interval, timeout].into_iter().chain(ttl).chain(deregister_after) {
                *time = Duration::from_secs(86_400).min(*time);
            }
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;

    use super::*;

    #[test]
    fn whatever_mutation_of_the_corpus_is_accepted_survives_saving() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/saved_services");
        let files = std::fs::read_dir(folder).unwrap();
        let mut inputs: Vec<_> =
            files.map(|it| std::fs::read(it.unwrap().path()).unwrap()).collect();
        inputs.sort();
        assert!(inputs.iter().filter(|input| run(input)).count() >= 3);
        let rounds = if tidings_sweep::soak() { 25_000 } else { 500 };
        let mut accepted = 0;
        for seed in 0..rounds {
            let rng = &mut Rng::from_u64(seed);
            let mut data = inputs[rng.index(inputs.len())].clone();
            let (from, to) = (rng.index(data.len()), rng.index(data.len()));
            match rng.below(3) {
                0 => data[to] ^= 1 << rng.below(8),
                1 => drop(data.remove(to)),
                _ => data.insert(to, data[from]),
            }
            accepted += u64::from(run(&data));
        }
        assert!(accepted > rounds / 10, "{accepted}");
    }
}
