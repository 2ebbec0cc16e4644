//! Finds the descendants of the command, also outside its process group. Only Linux lists them.

use std::collections::BTreeSet;
use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Process {
    pub(super) id: Pid,
    pub(super) parent: Pid,
    pub(super) group: Pid,
    pub(super) session: Pid,
    pub(super) is_stopped: bool,
}

/// The running processes that are chosen, with all their descendants.
pub(super) fn families(is_chosen: impl Fn(&Process) -> bool) -> Vec<Process> {
    let folders = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = folders.filter_map(|folder| folder.file_name().to_str()?.parse().ok());
    // A process may end between the listing and the read.
    let read = |id: i32| Process::parse(id, &fs::read(format!("/proc/{id}/stat")).ok()?);
    let (mut found, mut others): (Vec<_>, Vec<_>) = ids.filter_map(read).partition(is_chosen);
    loop {
        let parents: BTreeSet<Pid> = found.iter().map(|process| process.id).collect();
        found.extend(others.extract_if(.., |process| parents.contains(&process.parent)));
        if found.len() == parents.len() {
            return found;
        }
    }
}

impl Process {
    pub(super) fn signal(&self, signal: Signal) {
        let _ = kill(self.id, signal); // the next search finds it if it survives
    }

    /// Whether its program was started with this `NAME=VALUE`.
    pub(super) fn has_variable(&self, entry: &str) -> bool {
        let entries = fs::read(format!("/proc/{}/environ", self.id)).unwrap_or_default();
        entries.split(|&byte| byte == 0).any(|it| it == entry.as_bytes())
    }

    /// `None` for a process that has ended. The name before the fields may contain any bytes.
    fn parse(id: i32, stat: &[u8]) -> Option<Process> {
        let fields = &stat[stat.iter().rposition(|&byte| byte == b')')? + 1..];
        let fields: Vec<&str> = str::from_utf8(fields).ok()?.split_ascii_whitespace().collect();
        let number = |place: usize| fields.get(place)?.parse::<i32>().ok();
        let (state, threads) = (*fields.first()?, number(17)?);
        // A zombie with other threads still runs.
        (!matches!(state, "Z" | "X") || threads > 1).then_some(Process {
            id: Pid::from_raw(id),
            parent: Pid::from_raw(number(1)?),
            group: Pid::from_raw(number(2)?),
            session: Pid::from_raw(number(3)?),
            is_stopped: state == "T",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_cannot_hide_it() {
        let line = |state: &str, threads: u8| {
            let fields = format!(") {state} 2 3 4 {}{threads} 0", "0 ".repeat(13));
            Process::parse(9, &[b"9 (\xFF) Z 1 1 1\n", fields.as_bytes()].concat())
        };
        let [id, parent, group, session] = [9, 2, 3, 4].map(Pid::from_raw);
        assert_eq!(line("T", 1), Some(Process { id, parent, group, session, is_stopped: true }));
        assert!(line("Z", 1).is_none() && line("Z", 2).is_some());
        assert_eq!(Process::parse(9, b"9 (cut) R 2"), None);
    }
}
