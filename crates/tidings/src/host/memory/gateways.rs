//! What a gateway needs from its machine: a place for its second node, and files.

use std::io;
use std::path::{Path, PathBuf};

use super::disk::Condition;
use super::machine::Machine;
use crate::mutex::locked;

impl Machine {
    /// A machine with an address of its own, which shares every fault of this one.
    pub(crate) fn guest(&self, name: &str) -> Machine {
        let mut state = self.network.lock();
        let host = Some((self.at, state.machines[self.at].name.clone()));
        let known = state.machines.iter().position(|it| it.host == host && it.name == name);
        let at = known.unwrap_or_else(|| {
            let at = state.add(name);
            let (own, new) = state.machines.split_at_mut(at);
            let (own, new) = (&own[self.at], &mut new[0]);
            (new.host, new.side, new.clock_error_ms) = (host, own.side, own.clock_error_ms);
            at
        });
        // The previous gateway has ended, but its second node may not have noticed that yet.
        let ended = state.machines[at].kill();
        drop(state);
        ended.iter().for_each(|running| running.end());
        Machine { at, ..self.clone() }
    }

    pub(crate) fn read_file(&self, path: &Path) -> Option<Vec<u8>> {
        self.network.lock().machines[self.at].files.get(path).cloned()
    }

    pub(crate) fn replace_file(&self, path: PathBuf, content: Vec<u8>) -> io::Result<()> {
        let machine = &mut self.network.lock().machines[self.at];
        let condition = *locked(&machine.disk_condition);
        match condition {
            Condition::Working => drop(machine.files.insert(path, content)),
            Condition::Full => return Err(io::ErrorKind::StorageFull.into()),
            Condition::Stalled => return Err(io::ErrorKind::TimedOut.into()),
        }
        Ok(())
    }
}
