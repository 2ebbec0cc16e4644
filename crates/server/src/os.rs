//! Calls to the operating system that std and tokio do not offer.

use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Makes the kernel kill this process when its parent exits. Returns false if the parent is gone
/// already.
#[cfg(target_os = "linux")]
pub fn die_with_parent(parent: u32) -> bool {
    let asked =
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    asked.is_ok() && std::os::unix::process::parent_id() == parent
}

/// Other systems have no such signal, so a thread watches the parent.
#[cfg(not(target_os = "linux"))]
pub fn die_with_parent(parent: u32) -> bool {
    let is_there = move || std::os::unix::process::parent_id() == parent;
    let watch = move || {
        while is_there() {
            std::thread::sleep(Duration::from_millis(200));
        }
        std::process::exit(1);
    };
    is_there() && std::thread::Builder::new().spawn(watch).is_ok()
}

/// The space that is left on the file system of this path, if that reports a size.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stats = rustix::fs::statvfs(path).ok().filter(|it| it.f_blocks > 0)?;
    Some(stats.f_bavail.saturating_mul(stats.f_frsize))
}

/// The name of this host, if it has one.
pub(crate) fn host_name() -> Option<String> {
    let system = rustix::system::uname();
    let name = system.nodename().to_str().ok()?.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

/// Raises the soft limit of open files to the hard limit, because each connection needs a file.
/// Returns the limit.
pub fn raise_file_limit() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let lifted = Rlimit { current: limit.maximum, ..limit };
        if setrlimit(Resource::Nofile, lifted).is_ok() {
            ORIGINAL_FILE_LIMIT.get_or_init(|| limit.current);
            limit = lifted;
        }
    }
    limit.current.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// The soft limit before [`raise_file_limit`], if that has changed it.
pub(crate) fn original_file_limit() -> Option<u64> {
    *ORIGINAL_FILE_LIMIT.get()?
}

static ORIGINAL_FILE_LIMIT: OnceLock<Option<u64>> = OnceLock::new();

/// The running program. On Linux, the path still works after an upgrade has replaced the file.
pub fn own_program() -> io::Result<PathBuf> {
    let running = Path::new("/proc/self/exe");
    if running.exists() { Ok(running.to_owned()) } else { std::env::current_exe() }
}

/// The addresses of the interfaces that are up, each with the name of its interface.
pub(crate) fn addresses() -> io::Result<Vec<(String, IpAddr)>> {
    let up = getifaddrs()?.filter(|it| it.flags.contains(InterfaceFlags::IFF_UP));
    let named = up.filter_map(|it| {
        let address = it.address?;
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        Some((it.interface_name, v4.or(address.as_sockaddr_in6().map(|it| it.ip().into()))?))
    });
    Ok(named.collect())
}

/// The address of this host on its default route, IPv4 first. Sends nothing.
pub(crate) fn default_address() -> Option<IpAddr> {
    // Only the default route leads to these addresses, which are reserved for documentation.
    [("0.0.0.0:0", "192.0.2.1:9"), ("[::]:0", "[2001:db8::1]:9")].into_iter().find_map(
        |(any, to)| {
            let socket = UdpSocket::bind(any).ok()?;
            Some(socket.connect(to).and_then(|()| socket.local_addr()).ok()?.ip())
        },
    )
}

/// Whether this host has an address of IPv6 that others can reach, and none of IPv4.
pub(crate) fn has_only_ipv6() -> bool {
    let mut reachable = addresses().unwrap_or_default();
    reachable.retain(|(_, ip)| !ip.is_loopback() && !is_link_local(*ip));
    !reachable.is_empty() && reachable.iter().all(|(_, ip)| ip.is_ipv6())
}

pub(crate) fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

/// Lets glibc reuse the memory of large values, which would otherwise fault in page by page for each
/// copy. [`release_free_memory`] gives it back, but not its addresses. So under `ulimit -v` or `-d`,
/// each large value keeps a mapping of its own.
pub fn set_heap_thresholds() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        let is_limited = [Resource::As, Resource::Data].map(|it| getrlimit(it).current.is_some());
        let (mapped, trimmed) =
            if is_limited.contains(&true) { (128 << 10, 128 << 10) } else { (4 << 20, 16 << 20) };
        if glibc::mallopt(glibc::M_MMAP_THRESHOLD, mapped) == 0
            || glibc::mallopt(glibc::M_TRIM_THRESHOLD, trimmed) == 0
        {
            tracing::warn!("large values may cost more time or memory: mallopt refused");
        }
    }
}

/// Returns the free pages of the heap to the system.
pub(crate) fn release_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::malloc_trim(0);
}

/// Keeps glibc from reserving 64 MiB for each thread if the address space is limited, because that
/// would leave none for data. Call it before a second thread starts.
pub fn share_heap_if_limited() -> Result<(), String> {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if getrlimit(Resource::As).current.is_some() && glibc::mallopt(glibc::M_ARENA_MAX, 1) == 0 {
        return Err("cannot fit into the limit of `ulimit -v`: mallopt refused".to_owned());
    }
    Ok(())
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)] // no safe crate has these functions; they take and return plain numbers
mod glibc {
    use std::ffi::c_int;

    pub(super) const M_TRIM_THRESHOLD: c_int = -1;
    pub(super) const M_MMAP_THRESHOLD: c_int = -3;
    pub(super) const M_ARENA_MAX: c_int = -8;

    unsafe extern "C" {
        pub(super) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        pub(super) safe fn malloc_trim(pad: usize) -> c_int;
    }
}

pub fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// Resources that this process uses.
#[derive(Debug, Default)]
pub struct Usage {
    pub resident_bytes: u64,
    pub cpu: Duration,
    pub open_files: usize,
    pub threads: u64,
}

/// CPU time that this process has used.
pub fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Unlike [`usage`], this does not take longer with many open files.
pub fn resident_bytes() -> Option<u64> {
    own_status("VmRSS:").map(|kib| kib * 1024)
}

fn own_status(field: &str) -> Option<u64> {
    number_after(field, &fs::read_to_string("/proc/self/status").ok()?)
}

/// Reads a line such as `VmRSS: 12 kB`.
pub(crate) fn number_after(field: &str, text: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(field))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Reads `/proc`. Values that cannot be read are zero.
pub fn usage() -> Usage {
    let resident_bytes = resident_bytes().unwrap_or(0);
    let threads = own_status("Threads:").unwrap_or(0);
    let mut usage = Usage { resident_bytes, threads, ..Usage::default() };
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
