//! Turns damaged files into a working tree with everything that is readable in them.
//!
//! It merges all tables and journals by their sequence numbers, and so needs no manifest. An old
//! table goes as soon as new ones have all its entries. After a crash, both are merged again.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use lsm_tree::{InternalValue, Slice, ValueType};
use tidings_files::{if_present, private, sync_folder};
use tidings_proto::wire::record::Wire;

use super::check::Findings;
use super::directory::{self, Directory, look_up, numbered};
use super::journal::{self, Batch, SEAL, Seal};
use super::log::Log;
use super::manifest::{self, CURRENT, TABLES};
use super::merge::{self, Inputs};
use super::progress::Meter;
use super::sidecars::{Head, Sidecar};
use super::tree;
use crate::io::notes::{DAMAGE_FOUND, IDENTITY};

pub(super) fn run(
    directory: &Directory,
    findings: &Findings,
    mark: u64,
    meter: &mut Meter<'_>,
) -> io::Result<()> {
    // One fault often has several effects, and the first is its cause.
    let text = &findings.damage[0];
    tracing::error!("{}: {text}; the store salvages what is readable", directory.path().display());
    findings.damage[1..].iter().for_each(|effect| tracing::debug!("also, {effect}"));
    meter.observer.found_damage(text);
    directory::replace(&directory.salvage_marker(), text.as_bytes())?;
    findings.foreign.iter().try_for_each(|path| directory.set_aside(path))?;
    clear_the_way(directory)?;

    let inputs = Inputs::survey(&directory.tree().join(TABLES), meter)?;
    let journals = numbered(&directory.records(), journal::SUFFIX)?;
    let mut latest = replay(&journals, mark, inputs.highest_seqno)?;
    let logged = latest.values().map(|entry| entry.key.seqno).max();
    let seqno = inputs.highest_seqno.max(logged.unwrap_or(0)) + 1;
    let is_known = |key: &[u8; 4]| inputs.has_note(key) || latest.contains_key(&key[..]);
    let is_identity_whole = IDENTITY.iter().all(is_known);
    let mut note = |key: &[u8], value| latest.insert(key.into(), entry(key, value, seqno));
    for (at, key) in IDENTITY.iter().enumerate() {
        // Half an identity is of no use, and without one the store draws a new id.
        if findings.identity.len() == IDENTITY.len() || !is_identity_whole {
            note(key, findings.identity.get(at).map(|value| &**value));
        }
    }
    let seal = Seal { mark, seqno, previous: 0, keeps_totals: false.into() }.encode();
    note(&DAMAGE_FOUND, Some(text.as_bytes()));
    note(&SEAL, Some(&seal));
    let tables = merge::run(directory, inputs, latest.into_values().collect(), meter)?;

    manifest::write(&directory.tree(), &tables)?;
    let is_left = |path: &&PathBuf| !path.starts_with(directory.tree());
    findings.damaged.iter().filter(is_left).try_for_each(|path| directory.set_aside(path))?;
    journals.iter().try_for_each(|(_, path)| if_present(fs::remove_file(path)).map(drop))?;
    renew_frame(directory)?;
    directory.set_aside(&Head::path(directory))?;
    Head { mark, seqno, journal: 0 }.save(directory)?;
    fs::remove_file(directory.salvage_marker())?;
    sync_folder(directory.path())?;
    let bytes =
        tables.keys().map(|it| look_up(&directory.tree().join(TABLES).join(it.to_string())));
    let bytes: u64 = bytes.flatten().flatten().map(|found| found.len()).sum();
    tracing::info!("the store has salvaged {bytes} bytes, and keeps the rest until it is repaired");
    Ok(())
}

/// Leaves a folder of tables without a manifest, so that a repeated salvage takes all of them.
fn clear_the_way(directory: &Directory) -> io::Result<()> {
    let (records, tree) = (directory.records(), directory.tree());
    for folder in [&records, &records.join("keyspaces"), &tree, &tree.join(TABLES)] {
        if !look_up(folder)?.is_some_and(|found| found.is_dir()) {
            directory.set_aside(folder)?;
            private::create_folder(folder)?;
        }
    }
    directory.set_aside(&tree.join(CURRENT))?;
    let others = directory::entries(&tree)?.into_iter().filter(|it| it.file_name() != TABLES);
    others.into_iter().try_for_each(|entry| directory.set_aside(&entry.path()))
}

/// The last entry of each key in the journals.
fn replay(
    journals: &[(u64, PathBuf)],
    mark: u64,
    flushed: u64,
) -> io::Result<BTreeMap<Slice, InternalValue>> {
    let files = journals.iter().map(|(_, path)| Ok(directory::read(path)?.unwrap_or_default()));
    let files = files.collect::<io::Result<Vec<Vec<u8>>>>()?;
    let batches: Vec<Batch<'_>> = files.iter().flat_map(|file| own_batches(file, mark)).collect();
    let seqno_of = |batch: &Batch<'_>| batch.seal.map_or(batch.seqno, |seal| seal.seqno);
    // Without a seal, a number may be false. Then only the order in the files is certain.
    let is_suspect = |pair: &[Batch<'_>]| {
        seqno_of(&pair[0]) >= seqno_of(&pair[1]) && pair.iter().any(|it| it.seal.is_none())
    };
    let are_numbers_false = batches.windows(2).any(is_suspect)
        || batches.iter().any(|batch| batch.seal.is_none() && !batch.is_consistent);
    let mut latest = BTreeMap::<Slice, InternalValue>::new();
    for (place, batch) in (1..).zip(&batches) {
        let seqno = if are_numbers_false { flushed + place } else { seqno_of(batch) };
        for item in batch.items().filter(|item| !item.is_compressed) {
            if latest.get(item.key).is_none_or(|known| known.key.seqno <= seqno) {
                latest.insert(item.key.into(), entry(item.key, item.value, seqno));
            }
        }
    }
    Ok(latest)
}

/// A value may contain what looks like a batch, and damage may uncover it. So where this store
/// has sealed its commits, only those count after the damage.
fn own_batches(file: &[u8], mark: u64) -> Vec<Batch<'_>> {
    let mut batches = journal::batches(file);
    let is_own = |batch: &Batch<'_>| batch.seal.is_some_and(|seal| seal.mark == mark);
    let (has_seals, mut end) = (batches.iter().any(is_own), 0);
    batches.retain(|batch| {
        let counts =
            is_own(batch) || batch.seal.is_none() && (!has_seals || batch.span.start == end);
        end = if counts { batch.span.end } else { end };
        counts
    });
    batches
}

fn entry(key: &[u8], value: Option<&[u8]>, seqno: u64) -> InternalValue {
    match value {
        Some(value) => InternalValue::from_components(key, value, seqno, ValueType::Value),
        None => InternalValue::new_tombstone(key, seqno),
    }
}

/// Takes the files in which fjall describes itself from a new store, and adds an empty journal.
fn renew_frame(directory: &Directory) -> io::Result<()> {
    let (new, records) = (tree::create_draft(directory)?, directory.records());
    for name in ["keyspaces/0", "version"] {
        remove(&records.join(name))?;
        fs::rename(new.join(name), records.join(name))?;
    }
    sync_folder(&records.join("keyspaces"))?;
    Log::begin(&records)?;
    fs::remove_dir_all(new)
}

fn remove(path: &Path) -> io::Result<()> {
    match if_present(path.symlink_metadata())? {
        Some(found) if found.is_dir() => fs::remove_dir_all(path),
        Some(_) => fs::remove_file(path),
        None => Ok(()),
    }
}
