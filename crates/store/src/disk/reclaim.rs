//! Gives back the space of deleted and overwritten records, without waiting for new writes.
//!
//! Some time after a write, a survey adds the notes to the store's totals of its records. If much is
//! dead, a small store is compacted at once, and a large one table by table, which needs little room.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::time::{Duration, Instant};

use fjall::AbstractTree;
use lsm_tree::{InternalValue, Slice, Table};

use super::engine::Engine;
use super::space::COMPACTION_BYTES;
use super::tree::{ALL_VERSIONS, LAST_LEVEL, MEMTABLE_BYTES, TABLE_BYTES, storage};
use crate::io::notes::{INDEX, INDEX_END, TOTALS, Totals};

pub(super) struct Reclaim {
    phase: Phase,
    /// The committed bytes at the start of the last survey, if its result still stands.
    surveyed: Option<u64>,
    /// The committed bytes when its last work ended.
    rested_at: u64,
    /// The dead bytes that the last thinning could not free, less the writes since. Looking for them
    /// again would read the whole store after each pause.
    stuck_bytes: u64,
}

enum Phase {
    Resting { since: Instant },
    Surveying(Survey),
    Thinning(Thinning),
}

struct Thinning {
    level: u8,
    /// The tables of that level up to this key are done.
    after: Slice,
    dead_bytes: u64,
}

struct Survey {
    next: Vec<u8>,
    end: [u8; 2],
    live_bytes: u64,
    stored_at_start: u64,
}

impl Phase {
    fn thinning(level: u8, dead_bytes: u64) -> Phase {
        Phase::Thinning(Thinning { level, after: Slice::empty(), dead_bytes })
    }
}

impl Reclaim {
    pub(super) fn new() -> Reclaim {
        Reclaim {
            phase: Phase::Resting { since: Instant::now() },
            surveyed: None,
            rested_at: 0,
            stuck_bytes: 0,
        }
    }

    pub(super) fn is_resting(&self) -> bool {
        matches!(self.phase, Phase::Resting { .. })
    }

    /// Whether the disk could get low during the usual pauses, although most of the store is dead.
    pub(super) fn is_urgent(&self, engine: &Engine) -> bool {
        let written = engine.tree.committed_bytes() - self.rested_at;
        outruns_pauses(written, engine.tree.stored_bytes(), engine.space().headroom)
    }

    /// Does a piece of work that holds up the next flush only briefly.
    pub(super) fn step(&mut self, engine: &Engine) -> io::Result<()> {
        let committed = engine.tree.committed_bytes();
        let resting = Phase::Resting { since: Instant::now() };
        let next = match std::mem::replace(&mut self.phase, resting) {
            Phase::Resting { since } => self.rest(engine, since),
            Phase::Surveying(survey) => self.survey(engine, survey),
            Phase::Thinning(thinning) => self.thin_next(engine, thinning),
        };
        if !matches!(next, Ok(Some(_))) {
            self.rested_at = committed;
        }
        if let Some(next) = next.inspect_err(|_| self.surveyed = None)? {
            self.phase = next;
        }
        Ok(())
    }

    fn rest(&mut self, engine: &Engine, since: Instant) -> io::Result<Option<Phase>> {
        let (stored, committed) = (engine.tree.stored_bytes(), engine.tree.committed_bytes());
        let pause = REST + Duration::from_secs(stored / SURVEYED_BYTES_PER_SECOND);
        let pause = if engine.space().is_low() { pause / 10 } else { pause };
        let is_due = since.elapsed() >= pause || self.is_urgent(engine);
        if stored < DEAD_BYTES_MIN || self.surveyed == Some(committed) || !is_due {
            return Ok(Some(Phase::Resting { since }));
        }
        self.surveyed = Some(committed);
        self.stuck_bytes = self.stuck_bytes.saturating_sub(committed - self.rested_at);

        // The totals are missing only while the store builds its index anew.
        let (next, end, live_bytes) =
            match engine.tree.get(&TOTALS)?.as_deref().and_then(Totals::parse) {
                Some(totals) => (vec![0xFF], INDEX, size_of_all(totals.entries, totals.bytes)),
                None => (Vec::new(), INDEX_END, 0),
            };
        let survey = Survey { next, end, live_bytes, stored_at_start: stored };
        Ok(self.worthwhile(engine, &survey).map(|_| Phase::Surveying(survey)))
    }

    /// The bytes that may be dead, unless they are too few. The rest of a survey only lowers them.
    fn worthwhile(&mut self, engine: &Engine, survey: &Survey) -> Option<u64> {
        let live = survey.live_bytes;
        let dead = engine.tree.stored_bytes().min(survey.stored_at_start).saturating_sub(live);
        let is_low = engine.space().is_low();
        self.stuck_bytes = if is_low { 0 } else { self.stuck_bytes.min(dead) };
        if dead - self.stuck_bytes < DEAD_BYTES_MIN.max(live / 16) {
            return None;
        }

        // Under a stream of writes, the ordinary compactions do most of this work.
        let is_busy = engine.tree.committed_bytes() - self.rested_at > MEMTABLE_BYTES / 8;
        if is_busy && !is_low && dead < live {
            self.surveyed = None;
            return None;
        }
        Some(dead)
    }

    fn survey(&mut self, engine: &Engine, mut survey: Survey) -> io::Result<Option<Phase>> {
        let (tree, start) = (&engine.tree, std::mem::take(&mut survey.next));
        let (mut bytes, mut entries) = (0, 0);
        tree.scan(&start, &survey.end, &mut |key, value| {
            if bytes >= TABLE_BYTES || entries >= SLICE_ENTRIES {
                survey.next = key.to_vec();
                return false;
            }
            (bytes, entries) = (bytes + size_on_disk(key, value), entries + 1);
            true
        })?;
        survey.live_bytes += bytes;
        let Some(dead_bytes) = self.worthwhile(engine, &survey) else { return Ok(None) };
        if !survey.next.is_empty() {
            return Ok(Some(Phase::Surveying(survey)));
        }
        let live = survey.live_bytes;
        tree.seal()?;
        engine.flush()?;
        let is_small = tree.stored_bytes() <= COMPACTION_BYTES || live <= TABLE_BYTES;
        if !is_small || !engine.space().has_room_for(live)? {
            return Ok(Some(Phase::thinning(LAST_LEVEL, dead_bytes)));
        }
        let all = Vec::from_iter(tree.inner().current_version().iter_tables().map(Table::id));
        engine.tables().require(&engine.directory, all)?;
        self.stuck_bytes = 0;
        let compact = || tree.inner().major_compact(TABLE_BYTES, ALL_VERSIONS).map_err(storage);
        engine.with_room(live, compact).map(|()| None)
    }

    fn thin_next(&mut self, engine: &Engine, thinning: Thinning) -> io::Result<Option<Phase>> {
        let Thinning { level, after, dead_bytes } = thinning;
        let version = engine.tree.inner().current_version();
        let runs = version.iter_levels().nth(level.into()).into_iter().flat_map(|runs| runs.iter());
        let ranges = runs.flat_map(|run| run.iter()).map(|table| &table.metadata.key_range);
        let Some(range) = ranges.filter(|range| range.min() > &after).min_by_key(|it| it.min())
        else {
            // This level had nothing to free, so the dead records are recent or were moved up.
            // Without further writes, no compaction would ever reach them there.
            if self.surveyed.is_some() && level > 1 {
                return Ok(Some(Phase::thinning(level - 1, dead_bytes)));
            }

            self.stuck_bytes = if self.surveyed.is_some() { dead_bytes } else { 0 };
            return Ok(None);
        };
        let (first, last) = (range.min().clone(), range.max().clone());
        // The files of the tables go only when nobody holds them.
        drop(version);
        let bytes_max = if level == LAST_LEVEL { COMPACTION_BYTES / 2 } else { UPPER_BYTES_MAX };
        if engine.has_many_runs() || thin(engine, &first, &last, bytes_max)? {
            self.surveyed = None;
        }
        Ok(Some(Phase::Thinning(Thinning { level, after: last, dead_bytes })))
    }
}

/// A stored byte takes up to four of the headroom, with the reserve that it needs. The share of the
/// store keeps the cost of these surveys in proportion to the writes.
fn outruns_pauses(written: u64, stored: u64, headroom: u64) -> bool {
    written >= DEAD_BYTES_MIN.max(headroom / 8).max(stored / 4)
}

/// Replaces the tables that lie within these keys by their live entries, if that is worthwhile.
///
/// fjall can only add a table on top of all others, and drop all tables within a range. So the new
/// one has the latest entries of its keys, and one beyond the range.
fn thin(engine: &Engine, first: &Slice, last: &Slice, bytes_max: u64) -> io::Result<bool> {
    let tree = engine.tree.inner();
    let is_within =
        |it: &Table| it.metadata.key_range.min() >= first && it.metadata.key_range.max() <= last;
    let (doomed, others): (Vec<Table>, Vec<Table>) =
        tree.current_version().iter_tables().cloned().partition(is_within);
    let before: u64 = doomed.iter().map(|table| table.metadata.file_size).sum();
    if before > bytes_max {
        return Ok(false);
    }
    let require = |table: &Table| engine.tables().require(&engine.directory, [table.id()]);
    doomed.iter().try_for_each(require)?;
    let Some(entries) = survivors(&doomed, &others, first, last, require).map_err(storage)? else {
        return Ok(false);
    };
    drop((doomed, others));
    let after: u64 = entries.iter().map(|it| size_on_disk(&it.key.user_key, &it.value)).sum();
    if after > before - before / 32 {
        return Ok(false);
    }
    if !engine.space().has_room_for(after)? {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "no room to rewrite a table"));
    }
    let replace = || {
        if let Some((tables, _)) = tree.flush_to_tables(entries.into_iter().map(Ok))? {
            tree.register_tables(&tables, None, None, &[], ALL_VERSIONS)?;
            tree.drop_range(first.clone()..=last.clone())?;
        }
        tree.get_version_history_lock().maintenance(&tree.tree_config().path, ALL_VERSIONS)
    };
    engine.with_room(after, || replace().map_err(storage)).map(|()| true)
}

/// What the tree would miss without `doomed`, and the entry after `last`. `None` if there is none.
/// `require` checks each of the others before it is used.
fn survivors(
    doomed: &[Table],
    others: &[Table],
    first: &Slice,
    last: &Slice,
    require: impl Fn(&Table) -> io::Result<()>,
) -> lsm_tree::Result<Option<Vec<InternalValue>>> {
    // With each entry, whether it is needed: a value, or a tombstone that hides one elsewhere.
    let mut latest = BTreeMap::<Slice, (InternalValue, bool)>::new();
    for entry in doomed.iter().flat_map(Table::iter) {
        let entry = entry?;
        if latest.get(&entry.key.user_key).is_none_or(|(it, _)| it.key.seqno < entry.key.seqno) {
            let is_needed = !entry.is_tombstone();
            latest.insert(entry.key.user_key.clone(), (entry, is_needed));
        }
    }
    let mut beyond: Option<InternalValue> = None;
    let mut others: Vec<&Table> =
        others.iter().filter(|it| it.metadata.key_range.max() >= first).collect();
    others.sort_by_key(|table| table.metadata.key_range.min());
    for table in others {
        if beyond.as_ref().is_some_and(|it| it.key.user_key < *table.metadata.key_range.min()) {
            break;
        }
        require(table)?;
        for entry in table.range((Bound::Included(first.clone()), Bound::Unbounded)) {
            let entry = entry?;
            if entry.key.user_key > *last {
                // Entries are ordered by their keys, and those of one key from the latest on.
                beyond = beyond.take().into_iter().chain([entry]).min_by(|a, b| a.key.cmp(&b.key));
                break;
            }
            match latest.get_mut(&entry.key.user_key) {
                Some((own, is_needed)) if own.key.seqno > entry.key.seqno => *is_needed = true,
                Some(_) => drop(latest.remove(&entry.key.user_key)),
                None => {}
            }
        }
    }
    let needed = latest.into_values().filter_map(|(entry, is_needed)| is_needed.then_some(entry));
    Ok(beyond.map(|beyond| needed.chain([beyond]).collect()))
}

fn size_on_disk(key: &[u8], value: &[u8]) -> u64 {
    size_of_all(1, (key.len() + value.len()) as u64)
}

/// With the lengths and the sequence numbers, and a share of the headers of blocks.
fn size_of_all(entries: u64, bytes: u64) -> u64 {
    let bytes = bytes + 12 * entries;
    bytes + bytes / 50
}

/// Less is not worth a compaction.
pub(super) const DEAD_BYTES_MIN: u64 = MEMTABLE_BYTES / 4;
/// The pause between two surveys is this, and a second for each so many bytes of the store.
const REST: Duration = Duration::from_millis(if cfg!(test) { 300 } else { 20_000 });
const SURVEYED_BYTES_PER_SECOND: u64 = 4 << 20;
const SLICE_ENTRIES: usize = 50_000;
/// A table above the last level is thinned together with those below it, in memory. If they take
/// more than this, it is skipped, and is only a small share of its range.
const UPPER_BYTES_MAX: u64 = 5 * TABLE_BYTES;

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_survey_is_urgent_only_if_writes_are_many_for_the_disk_and_for_the_store() {
        assert!(outruns_pauses(8 * MIB, 20 * MIB, 55 * MIB));
        assert!(!outruns_pauses(8 * MIB, 20 * MIB, 10_000 * MIB));
        assert!(!outruns_pauses(8 * MIB, 10_000 * MIB, 55 * MIB));
    }
}
