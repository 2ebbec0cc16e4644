//! The room on the disk: when it is low, and a ballast file that keeps some from other programs.

use std::io;
use std::path::{Path, PathBuf};

use fs4::FileExt;
use tidings_files::private;

use super::directory::look_up;
use super::tree::{MEMTABLE_BYTES, TABLE_BYTES, Tree};
use crate::io::Room;

/// The room that is kept for a compaction, unless the whole store is smaller.
pub(super) const COMPACTION_BYTES: u64 = 32 * TABLE_BYTES;

pub(super) struct Space {
    folder: PathBuf,
    /// What the last patrol has counted, without the ballast.
    pub(super) files_bytes: u64,
    /// A flush or a compaction is using the room that is kept for it.
    is_lent: bool,
    is_low: bool,
    /// The free bytes beyond the reserve.
    pub(super) headroom: u64,
}

impl Space {
    pub(super) fn new(folder: &Path) -> Space {
        let folder = folder.to_owned();
        Space { folder, files_bytes: 0, is_lent: false, is_low: false, headroom: u64::MAX }
    }

    pub(super) fn is_low(&self) -> bool {
        self.is_low
    }

    /// Also gives the ballast its size, as far as there is room.
    pub(super) fn measure(&mut self, tree: &Tree) -> io::Result<Room> {
        let (stats, stored) = (fs4::statvfs(&self.folder)?, tree.stored_bytes());
        let (mut free, mut ballast) = (stats.available_space(), self.ballast_bytes()?);
        let wanted = (stored / 2).next_multiple_of(STEP_BYTES).clamp(STEP_BYTES, BALLAST_MAX);
        let possible = wanted.min(ballast + free.saturating_sub(SPARE_BYTES));
        let should_change = possible > ballast || possible <= ballast / 2;
        // Another program may be quicker to take the room, which the next measurement shows.
        if should_change && !self.is_lent && self.resize_ballast(possible).is_ok() {
            (free, ballast) = ((free + ballast).saturating_sub(possible), possible);
        }
        // This is for the writes that arrive until the store has heard of the measurement.
        let slack = (stats.total_space() / 8).min(SLACK_MAX);
        let upkeep = stored.min(COMPACTION_BYTES) + tree.sealed_bytes() + tree.active_bytes();
        let usable = (free + ballast).saturating_sub(wanted);
        self.headroom = usable.saturating_sub(upkeep + slack);
        self.is_low = match (self.is_lent, self.is_low) {
            (true, is_low) => is_low || usable < slack / 2,
            (false, false) => usable < upkeep + slack,
            (false, true) => usable < upkeep + slack + slack / 2,
        };
        Ok(Room { disk_bytes: self.files_bytes + ballast, free_bytes: free, is_low: self.is_low })
    }

    /// Whether so many bytes fit, if the ballast goes.
    pub(super) fn has_room_for(&self, bytes: u64) -> io::Result<bool> {
        Ok(bytes + SPARE_BYTES <= fs4::available_space(&self.folder)? + self.ballast_bytes()?)
    }

    /// Makes room for a flush or a compaction, until [`Space::take_back`].
    pub(super) fn lend(&mut self, bytes: u64) -> io::Result<()> {
        self.is_lent = true;
        match (bytes + SPARE_BYTES).checked_sub(fs4::available_space(&self.folder)?) {
            Some(lacking) => self.release(lacking),
            None => Ok(()),
        }
    }

    pub(super) fn take_back(&mut self, tree: &Tree) -> io::Result<()> {
        self.is_lent = false;
        self.measure(tree).map(drop)
    }

    /// Frees at least so many bytes of the ballast, or all of it.
    pub(super) fn release(&mut self, bytes: u64) -> io::Result<()> {
        match self.ballast_bytes()? {
            0 => Ok(()),
            ballast => self.resize_ballast(ballast.saturating_sub(bytes + SPARE_BYTES / 4)),
        }
    }

    fn ballast_bytes(&self) -> io::Result<u64> {
        Ok(look_up(&self.folder.join(BALLAST))?.map_or(0, |found| found.len()))
    }

    fn resize_ballast(&self, bytes: u64) -> io::Result<()> {
        let file = private::options().open(self.folder.join(BALLAST))?;
        if bytes <= file.metadata()?.len() { file.set_len(bytes) } else { file.allocate(bytes) }
    }
}

/// Whether a write has failed for lack of room.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

pub(super) const BALLAST: &str = "ballast";
/// Enough to flush the memtables and to rewrite one table.
const BALLAST_MAX: u64 = 2 * TABLE_BYTES;
const STEP_BYTES: u64 = if cfg!(test) { MEMTABLE_BYTES } else { 1 << 20 };
/// The ballast and compactions leave this much for commits.
const SPARE_BYTES: u64 = STEP_BYTES;
const SLACK_MAX: u64 = 16 * MEMTABLE_BYTES;
