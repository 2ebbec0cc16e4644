//! Remembers in the data directory when the agent last ran, and how that run ended.
//!
//! The time is that of the file's last modification. It needs no flush, because it matters only
//! until the host reboots.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

/// A running agent renews the time this often.
pub(crate) const NOTED_EVERY: Duration = Duration::from_secs(5);

const FILE: &str = "last-run.json";
const VERSION: u32 = 1;
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// What the previous process has left.
#[derive(Clone, Copy, Debug)]
pub struct LastRun {
    pub(crate) absence: Absence,
    pub(crate) state: RunState,
}

/// What has happened since the previous process ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    Reboot,
    AtLeast(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RunState {
    /// In the file of an earlier process, this means a crash.
    Running,
    Stopped,
}

/// Writes the file for this process.
#[derive(Clone, Debug)]
pub(crate) struct RunFile(PathBuf);

#[derive(Serialize, Deserialize)]
struct Content {
    version: u32,
    /// Only Linux has one.
    boot_id: Option<String>,
    state: RunState,
}

impl LastRun {
    /// `None` if nothing is known, as after an upgrade. The file is only a hint, so damage to it
    /// must not stop a start.
    pub fn read(data_dir: Option<&Path>) -> Option<LastRun> {
        let path = data_dir?.join(FILE);
        LastRun::read_file(&path).unwrap_or_else(|error| {
            tracing::warn!("{}: {error}: the checks keep their last health", path.display());
            None
        })
    }

    /// Whether it was stopped on purpose.
    pub fn was_stopped(self) -> bool {
        self.state == RunState::Stopped
    }

    fn read_file(path: &Path) -> io::Result<Option<LastRun>> {
        let Some(Content { boot_id, state, .. }) = crate::versioned::read(path, VERSION)? else {
            return Ok(None);
        };

        // If the clock was set back, the age is unknown.
        let age = fs::metadata(path)?.modified()?.elapsed().unwrap_or_default();
        let has_rebooted = boot_id.zip(current_boot_id()).is_some_and(|(then, now)| then != now);
        let absence = match state {
            _ if has_rebooted => Absence::Reboot,
            RunState::Stopped => Absence::AtLeast(age),
            RunState::Running => Absence::AtLeast(age.saturating_sub(NOTED_EVERY)),
        };
        Ok(Some(LastRun { absence, state }))
    }
}

impl RunFile {
    pub(crate) fn new(data_dir: &Path) -> RunFile {
        RunFile(data_dir.join(FILE))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn write(&self, state: RunState) -> io::Result<()> {
        let content = Content { version: VERSION, boot_id: current_boot_id(), state };
        tidings_files::replace(&self.0, &serde_json::to_vec(&content)?)
    }

    /// Renews the time, which works on a full disk too.
    pub(crate) fn touch(&self) -> io::Result<()> {
        File::options().write(true).open(&self.0)?.set_modified(SystemTime::now())
    }
}

fn current_boot_id() -> Option<String> {
    fs::read_to_string(BOOT_ID).ok().map(|id| id.trim().to_owned())
}
