//! Calls to the operating system that std and tokio do not offer.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::mm::Advice;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

/// Makes the kernel kill this process when its parent exits. Returns false if the parent is gone
/// already.
pub(crate) fn die_with_parent(parent: u32) -> bool {
    let asked = rustix::process::set_parent_process_death_signal(Some(Signal::KILL));
    asked.is_ok() && std::os::unix::process::parent_id() == parent
}

/// The name of this host, if it has one.
pub(crate) fn host_name() -> Option<String> {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let name = name.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

/// The address that this host uses to reach one of `peers` or, without a route to any of them, the
/// Internet: IPv4, or IPv6 if `ipv6` is set. Loopback if it has no route at all.
pub(crate) fn outbound_address(peers: impl Iterator<Item = IpAddr>, ipv6: bool) -> IpAddr {
    let from = |to: IpAddr| {
        let any: IpAddr = match to {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((to, 9)).ok()?; // selects a route, sends nothing
        Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_unspecified())
    };
    // Addresses for documentation stand for the Internet.
    let internet: [IpAddr; 2] =
        [Ipv4Addr::new(192, 0, 2, 1).into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into()];
    let reachable = peers.filter(|ip| !ip.is_loopback()).chain(internet);
    let mut usable = reachable.filter(|ip| ip.is_ipv4() || ipv6);
    usable.find_map(from).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// Raises the soft limit of open files to the hard limit, because each connection needs a file.
/// Returns the limit.
pub(crate) fn raise_file_limit() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let lifted = Rlimit { current: limit.maximum, ..limit };
        if setrlimit(Resource::Nofile, lifted).is_ok() {
            limit = lifted;
        }
    }
    limit.current.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// Makes glibc return the memory of large values to the system when they are freed. By default it
/// raises the threshold for this to the largest size ever freed, and keeps the memory of deleted
/// keys.
pub(crate) fn set_mmap_threshold() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if glibc::mallopt(glibc::M_MMAP_THRESHOLD, LARGE_BYTES) == 0 {
        tracing::warn!("the memory of deleted values may stay with this process: mallopt refused");
    }
}

/// The initial threshold of glibc.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const LARGE_BYTES: std::ffi::c_int = 128 * 1024;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)] // no safe crate has this function; it takes and returns plain numbers
mod glibc {
    use std::ffi::c_int;

    pub(super) const M_MMAP_THRESHOLD: c_int = -3;

    unsafe extern "C" {
        pub(super) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
}

/// Unmaps the program's code and constants. Code that still runs is mapped again from the page
/// cache when it is next used; what only the start needed no longer counts as memory of this
/// process.
#[allow(unsafe_code)] // no safe crate has this function
pub(crate) fn unmap_startup_code() {
    let Ok(mappings) = fs::read_to_string("/proc/self/smaps") else { return };
    for (start, bytes) in pure_file_mappings(&mappings) {
        let start = std::ptr::with_exposed_provenance_mut(start);
        // SAFETY: no process can write to these pages and none differs from its file, so each comes
        // back with the same bytes.
        let done = unsafe { rustix::mm::madvise(start, bytes, Advice::LinuxDontNeed) };
        if let Err(error) = done {
            tracing::debug!(%error, "a part of the program stays mapped");
        }
    }
}

/// Start and length of each read-only mapping whose pages are all those of its file.
fn pure_file_mappings(smaps: &str) -> impl Iterator<Item = (usize, usize)> {
    let mut current = None;
    smaps.lines().filter_map(move |line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [range, "r-xp" | "r--p", _, _, inode, ..] => {
                let (start, end) = range.split_once('-')?;
                let hex = |text| usize::from_str_radix(text, 16).ok();
                let (start, end) = hex(start).zip(hex(end))?;
                current = (inode != "0").then_some((start, end - start));
                None
            }
            [_, perms, _, _, _, ..] if perms.len() == 4 => {
                current = None;
                None
            }
            ["Anonymous:", "0", _] => current.take(),
            _ => None,
        }
    })
}

pub(crate) fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// Resources that this process uses.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) resident_bytes: u64,
    pub(crate) cpu: Duration,
    pub(crate) open_files: usize,
    pub(crate) threads: u64,
}

/// CPU time that this process has used.
#[cfg(feature = "lab")]
pub(crate) fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Reads `/proc`. Values that cannot be read are zero.
pub(crate) fn usage() -> Usage {
    let mut usage = Usage::default();
    if let Ok(status) = fs::read_to_string("/proc/self/status") {
        let field = |name: &str| -> u64 {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
        };
        usage.resident_bytes = field("VmRSS:") * 1024;
        usage.threads = field("Threads:");
    }
    if let Ok(stat) = fs::read_to_string("/proc/self/stat") {
        // utime and stime are the 12th and 13th fields after the name, in ticks of 10 ms.
        let after_name = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
        let ticks: u64 =
            after_name.split(' ').skip(11).take(2).filter_map(|t| t.parse::<u64>().ok()).sum();
        usage.cpu = Duration::from_millis(ticks * 10);
    }
    usage.open_files = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mappings_without_private_pages_are_unmapped() {
        let smaps = "\
55a000-55b000 r--p 00000000 fe:00 12   /usr/bin/tidings
Anonymous:             0 kB
VmFlags: rd mr mw me
55b000-55e000 r-xp 00001000 fe:00 12   /usr/bin/tidings
Anonymous:             0 kB
55e000-55f000 r--p 00004000 fe:00 12   /usr/bin/tidings
Anonymous:             4 kB
55f000-560000 rw-p 00005000 fe:00 12   /usr/bin/tidings
Anonymous:             0 kB
7ff000-7ff100 r-xp 00000000 00:00 0    [vdso]
Anonymous:             0 kB
";
        let found: Vec<_> = pure_file_mappings(smaps).collect();
        assert_eq!(found, [(0x55a000, 0x1000), (0x55b000, 0x3000)]);
    }

    #[test]
    fn a_process_goes_on_after_its_code_was_unmapped() {
        let before = usage().resident_bytes;
        unmap_startup_code();
        assert!(usage().resident_bytes < before);
    }
}
