//! Records what each world has done, to show that a refactoring changes nothing.
//!
//! With `RECORD=FILE`, each world appends a line to that file when it is dropped: its test, its seed,
//! its trace hash and the counters of its processes. The trace hash alone does not cover the counters.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use tidings_proto::io::Stats;

use crate::world::World;

pub(crate) struct Recording {
    file: PathBuf,
    seed: u64,
    /// The sum of each counter over the processes that have ended.
    counters: BTreeMap<&'static str, u64>,
}

impl Recording {
    pub(crate) fn if_asked_for(seed: u64) -> Option<Recording> {
        let file = std::env::var_os("RECORD")?;
        Some(Recording { file: file.into(), seed, counters: BTreeMap::new() })
    }

    pub(crate) fn on_process_ended(&mut self, stats: &Stats) {
        for (name, count) in stats.each().filter(|&(_, count)| count > 0) {
            let sum = self.counters.entry(name).or_default();
            *sum = sum.wrapping_add(count);
        }
    }

    fn append(&self, trace_hash: u128) -> std::io::Result<()> {
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("unnamed");

        let mut line = format!("{test} seed={} trace={trace_hash:032x}", self.seed);
        for (name, sum) in &self.counters {
            write!(line, " {name}={sum}").expect("a string takes all text");
        }
        line.push('\n');

        // One write, so that the lines of several threads do not mix.
        File::options().create(true).append(true).open(&self.file)?.write_all(line.as_bytes())
    }
}

impl Drop for World {
    fn drop(&mut self) {
        let Some(recording) = &mut self.recording else { return };

        for node in self.hosts.iter().filter_map(|host| host.node.as_ref()) {
            recording.on_process_ended(node.stats());
        }

        if let Err(error) = recording.append(self.trace.hash()) {
            panic!("RECORD={}: {error}", recording.file.display());
        }
    }
}
