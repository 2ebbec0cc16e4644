//! The last keys of members that have left, failed or restarted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::member_keys::{KeysOfRun, RunsByName};

/// One run for each name, with the time of its departure.
#[derive(Debug, Default)]
pub(super) struct DepartedKeys(BTreeMap<Arc<str>, (KeysOfRun, Instant)>);

impl DepartedKeys {
    pub(super) fn runs(&self) -> RunsByName {
        let recent = self.0.iter().filter(|(_, (_, since))| since.elapsed() < RETENTION);
        Arc::new(recent.map(|(name, (run, _))| (Arc::clone(name), run.clone())).collect())
    }

    pub(super) fn keep(&mut self, name: Arc<str>, run: KeysOfRun) {
        let same = self.0.get(&name).filter(|(kept, _)| kept.member.run == run.member.run);
        let since = same.map_or_else(Instant::now, |&(_, since)| since);
        self.0.insert(name, (run, since));
        self.0.retain(|_, (run, since)| since.elapsed() < RETENTION && run.keys.key_count() > 0);

        let mut memory: usize = self.0.values().map(|(run, _)| run.keys.memory_bytes()).sum();
        while memory > MEMORY_MAX {
            let oldest = self.0.iter().min_by_key(|(_, (_, since))| *since);
            let name = Arc::clone(oldest.expect("some run takes this memory").0);
            let (run, _) = self.0.remove(&name).expect("it was just found");
            memory -= run.keys.memory_bytes();
        }
    }

    /// A member that was only cut off has returned.
    pub(super) fn forget(&mut self, name: &str, run: u64) {
        if self.0.get(name).is_some_and(|(kept, _)| kept.member.run == run) {
            self.0.remove(name);
        }
    }
}

const RETENTION: Duration = Duration::from_secs(600);
/// Beyond it, those that departed first go.
const MEMORY_MAX: usize = 32 << 20;
