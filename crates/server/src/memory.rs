//! Tells the node how much memory the process may use, and how much it uses. Only Linux reports that.

mod voter;

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tidings::{Node, Stopped};
pub use tidings_proto::base::shares::*;
use tidings_proto::state::memory::ProcessMemory;

pub use self::voter::VoterMemory;
use crate::os::{number_after, release_free_memory};

/// Runs until the node stops.
pub async fn keep_measuring(node: Node, mut voter: Option<VoterMemory>) -> Result<(), Stopped> {
    loop {
        // A container can be resized while it runs.
        let ceilings = ceilings();
        for _ in 0..MEASUREMENTS_PER_REVIEW {
            release_free_memory();
            // This fails while the process has no file left. The last measurement serves meanwhile.
            let status = fs::read_to_string("/proc/self/status").ok();
            if let Some(mut process) = status.and_then(|status| measure(&ceilings, &status)) {
                if let Some(voter) = &mut voter {
                    process.reserved = voter.follow(&node, process).await;
                }
                node.set_memory(process).await?;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// What the process may use. It is `usize::MAX` where that is unknown.
pub fn limit() -> usize {
    let lowest = ceilings().iter().map(usable).min();
    lowest.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Lets a command refuse work that does not fit, because a failed allocation would abort it.
#[derive(Default)]
pub struct FreeMemory {
    /// What was free at the last measurement, less what has been taken since.
    left: usize,
}

impl FreeMemory {
    /// Fails unless so many bytes are free for `work`.
    pub fn take(&mut self, bytes: usize, work: &str) -> Result<(), String> {
        if bytes > self.left {
            let status = fs::read_to_string("/proc/self/status").ok();
            let process = status.and_then(|status| measure(&ceilings(), &status));
            self.left = process.map_or(usize::MAX, |it| it.limit - it.used);
        }

        self.left = self.left.checked_sub(bytes).ok_or_else(|| {
            let [needed, free] = [bytes, self.left].map(in_units);
            format!(
                "{work} needs about {needed} of memory: expected at most the {free} that are free"
            )
        })?;
        Ok(())
    }
}

/// Such as `1.5 MiB`.
pub fn in_units(bytes: usize) -> String {
    match bytes as f64 / 1024.0 {
        kib @ ..1024.0 => format!("{kib:.1} KiB"),
        kib => format!("{:.1} MiB", kib / 1024.0),
    }
}

/// A limit in bytes, and the line of the process's status that counts towards it.
type Ceiling = (u64, &'static str);

/// The whole stack of each thread counts towards `ulimit`, although hardly any of it is used.
fn usable(&(limit, field): &Ceiling) -> u64 {
    if field == RESIDENT { limit } else { limit - STACKS_BYTES.min(limit / 4) }
}

fn ceilings() -> Vec<Ceiling> {
    let read = |path| fs::read_to_string(path).ok();
    let host = read("/proc/meminfo").and_then(|text| number_after("MemTotal:", &text));
    let group =
        read("/proc/self/cgroup").and_then(|text| of_groups(&text, Path::new("/sys/fs/cgroup")));

    // The pages of files do not count, because the kernel can drop them.
    let limits = [
        (host.map(|kib| kib * 1024), RESIDENT),
        (group, RESIDENT),
        (getrlimit(Resource::Data).current, "VmData:"),
        (getrlimit(Resource::As).current, "VmSize:"),
    ];
    limits.into_iter().filter_map(|(limit, field)| Some((limit?, field))).collect()
}

/// The lowest limit of these control groups and their parents.
fn of_groups(memberships: &str, root: &Path) -> Option<u64> {
    let mut files = Vec::new();
    for line in memberships.lines() {
        let (mount, names, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("", &["memory.max", "memory.high"][..], group),
            [_, "memory", group] => {
                ("memory", &["memory.limit_in_bytes", "memory.stat"][..], group)
            }
            _ => continue,
        };

        // In a container, the root is its own group, and the folders below may not exist.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            files.extend(names.iter().map(|name| root.join(mount).join(group).join(name)));
        }
    }
    let limits = files.iter().filter_map(|file| {
        let text = fs::read_to_string(file).ok()?;
        // Under cgroup v1, only this line shows the limit of a parent outside the container.
        text.trim().parse().ok().or_else(|| number_after("hierarchical_memory_limit", &text))
    });
    limits.min()
}

/// The lowest limit, of which only as much counts as free as every other one leaves too.
fn measure(ceilings: &[Ceiling], status: &str) -> Option<ProcessMemory> {
    let left = |&(limit, field): &Ceiling| {
        // Some sandboxes report only the whole resident memory.
        let kib = number_after(field, status).or_else(|| number_after("VmRSS:", status))?;
        Some(limit.saturating_sub(kib * 1024))
    };

    let limit = ceilings.iter().map(usable).min()?;
    let used = limit.saturating_sub(ceilings.iter().filter_map(left).min()?);
    Some(ProcessMemory { limit: limit.try_into().ok()?, used: used.try_into().ok()?, reserved: 0 })
}

const RESIDENT: &str = "RssAnon:";
/// Those of twelve threads.
const STACKS_BYTES: u64 = 24 << 20;
const INTERVAL: Duration = Duration::from_secs(3);
const MEASUREMENTS_PER_REVIEW: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("slice/memory.max", "700\n"),
            ("slice/unit/memory.max", "max\n"),
            ("slice/other/memory.high", "300\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
            ("memory/task/memory.stat", "rss 1\nhierarchical_memory_limit 400\n"),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }

        for (memberships, limit) in [
            ("0::/slice/unit\n", Some(700)),
            ("0::/slice/other\n", Some(300)),
            ("5:cpu:/slice/other\n4:memory:/docker/hidden\n0::/\n", Some(500)),
            ("4:memory:/task\n", Some(400)),
            ("0::/\nnonsense", None),
        ] {
            assert_eq!(of_groups(memberships, root.path()), limit, "{memberships}");
        }
    }

    #[test]
    fn a_higher_limit_counts_if_less_is_left_of_it() {
        let ceilings = [(10_240, "RssAnon:"), (20_480, "VmSize:")];
        let measured = measure(&ceilings, "VmSize:\t 19 kB\nRssAnon:\t 2 kB\n");
        assert_eq!(measured, Some(ProcessMemory { limit: 10_240, used: 9216, reserved: 0 }));
    }
}
