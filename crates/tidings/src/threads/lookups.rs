//! Looks up host names, so that a silent name server delays only those who need it.
//!
//! The system's resolver cannot be cancelled, and holds its thread long after the caller has given up.
//! So callers share a lookup in flight, and lookups have their own limits, apart from other work.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::{IfRefused, Job, begin, free_thread, run};
use crate::mutex::locked;

/// The addresses of `HOST:PORT`. Only a name needs a thread.
pub async fn resolve(target: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(addr) = target.parse() {
        return Ok(vec![addr]);
    }

    let invalid = |what: &str| io::Error::new(io::ErrorKind::InvalidInput, what);
    let (host, port) = target.rsplit_once(':').ok_or_else(|| invalid("invalid socket address"))?;
    let port = port.parse().map_err(|_| invalid("invalid port value"))?;

    let resolver = RESOLVER.with(Arc::clone);
    let found = Box::pin(resolver.look_up(host)).await;
    let mut addrs = found.map_err(|error| io::Error::new(error.kind(), error))?;
    addrs.iter_mut().for_each(|addr| addr.set_port(port));
    Ok(addrs)
}

type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;
type Pending = watch::Receiver<Option<Found>>;

struct Resolver {
    ask_system: fn(&str) -> io::Result<Vec<SocketAddr>>,
    in_flight: Mutex<BTreeMap<String, Pending>>,
    /// The names whose last lookup was slow.
    slow_names: Mutex<BTreeSet<String>>,
    usual_threads: Arc<Semaphore>,
    /// Without these, the names of one silent zone would keep taking the threads of all others.
    slow_threads: Arc<Semaphore>,
    /// For the names that need no server, while the others are taken.
    local_threads: Arc<Semaphore>,
}

/// A lookup is in flight until this is dropped.
struct Lookup {
    resolver: Arc<Resolver>,
    host: String,
    found: watch::Sender<Option<Found>>,
    _thread: OwnedSemaphorePermit,
}

impl Resolver {
    fn new(ask_system: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Arc<Resolver> {
        Arc::new(Resolver {
            ask_system,
            in_flight: Mutex::default(),
            slow_names: Mutex::default(),
            usual_threads: Arc::new(Semaphore::new(USUAL_THREADS)),
            slow_threads: Arc::new(Semaphore::new(SLOW_THREADS)),
            local_threads: Arc::new(Semaphore::new(LOCAL_THREADS)),
        })
    }

    async fn look_up(self: &Arc<Self>, host: &str) -> Found {
        loop {
            let shared = locked(&self.in_flight).get(host).cloned();
            let mut pending = match shared {
                Some(pending) => pending,
                None => self.start(host).await,
            };

            // This fails if the caller that began the lookup has given up before it got a thread.
            if let Ok(found) = pending.wait_for(Option::is_some).await {
                return found.clone().expect("it has waited for that");
            }
        }
    }

    async fn start(self: &Arc<Self>, host: &str) -> Pending {
        let thread = self.thread_for(host).await;

        let (found, own) = watch::channel(None);
        let pending = locked(&self.in_flight).entry(host.to_owned()).or_insert(own.clone()).clone();
        if pending.same_channel(&own) {
            let lookup = Lookup {
                resolver: Arc::clone(self),
                host: host.to_owned(),
                found,
                _thread: thread,
            };
            begin(Box::new(move || lookup.run()), small_thread, IfRefused::Wait).await;
        }
        pending
    }

    async fn thread_for(&self, host: &str) -> OwnedSemaphorePermit {
        let is_slow = locked(&self.slow_names).contains(host);
        let threads = if is_slow { &self.slow_threads } else { &self.usual_threads };
        if let Ok(free) = Arc::clone(threads).try_acquire_owned() {
            return free;
        }

        let local = acquire(&self.local_threads).await;
        let name = host.to_owned();
        if run(move || needs_no_server(&name)).await {
            return local;
        }

        drop(local);
        acquire(threads).await
    }
}

impl Lookup {
    fn run(self) {
        let began = Instant::now();
        let found = (self.resolver.ask_system)(&self.host);

        let mut slow_names = locked(&self.resolver.slow_names);
        if began.elapsed() < SLOW {
            slow_names.remove(&self.host);
        } else if slow_names.insert(self.host.clone()) && slow_names.len() > SLOW_NAMES_MAX {
            slow_names.pop_first();
        }
        drop(slow_names);

        self.found.send_replace(Some(found.map_err(Arc::new)));
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        locked(&self.resolver.in_flight).remove(&self.host);
    }
}

/// Whole stacks count towards `ulimit -d`, so the usual ones would leave no memory for other work.
fn small_thread() -> io::Result<mpsc::Sender<Job>> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let builder = thread::Builder::new().name("tidings-lookup".to_owned()).stack_size(STACK_BYTES);
    match builder.spawn(move || jobs.iter().for_each(|job| job())) {
        Ok(_) => Ok(sender),
        Err(_) => free_thread(), // one may be idle; otherwise this reports the refusal
    }
}

async fn acquire(threads: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(threads).acquire_owned().await.expect("nobody closes it")
}

fn needs_no_server(host: &str) -> bool {
    // The system's resolver also takes a file that it cannot read for empty.
    let hosts = fs::read("/etc/hosts").unwrap_or_default();
    let hosts = String::from_utf8_lossy(&hosts);

    let entries = hosts.lines().filter_map(|line| line.split('#').next());
    let names = entries.flat_map(|entry| entry.split_whitespace().skip(1));
    names.chain(["localhost"]).any(|name| name.eq_ignore_ascii_case(host))
}

thread_local! {
    /// Each calling thread has its own, so that health checks hold up no port.
    static RESOLVER: Arc<Resolver> =
        Resolver::new(|host| (host, 0).to_socket_addrs().map(Vec::from_iter));
}

/// Further lookups of each kind wait.
const USUAL_THREADS: usize = 64;
const SLOW_THREADS: usize = 32;
const LOCAL_THREADS: usize = 4;
const STACK_BYTES: usize = 256 * 1024;
const SLOW: Duration = Duration::from_secs(2);
/// A name that gives way counts as quick again.
const SLOW_NAMES_MAX: usize = 16_384;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;

    static SERVER_ANSWERS: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());
    static ASKED: AtomicUsize = AtomicUsize::new(0);

    fn ask_system(host: &str) -> io::Result<Vec<SocketAddr>> {
        if host.ends_with(".silent") {
            ASKED.fetch_add(1, Ordering::SeqCst);
            drop(SERVER_ANSWERS.blocking_read());
        }
        Ok(vec![([127, 0, 0, 1], 0).into()])
    }

    async fn until_asked(count: usize) {
        while ASKED.load(Ordering::SeqCst) < count {
            sleep(Duration::from_millis(5)).await;
        }
    }

    async fn outage() {
        let silence = SERVER_ANSWERS.write().await;
        let resolver = Resolver::new(ask_system);
        let mut callers = JoinSet::new();
        let mut call = |host: String| {
            let resolver = Arc::clone(&resolver);
            callers.spawn(async move { resolver.look_up(&host).await });
        };

        // Callers of one name share a thread, and names that were slow before have their own.
        (0..100).for_each(|_| call("shared.silent".to_owned()));
        for host in (0..100).map(|number| format!("{number}.slow.silent")) {
            locked(&resolver.slow_names).insert(host.clone());
            call(host);
        }
        until_asked(1 + SLOW_THREADS).await;
        resolver.look_up("healthy.test").await.unwrap();
        assert_eq!(ASKED.load(Ordering::SeqCst), 1 + SLOW_THREADS);

        (0..600).for_each(|number| call(format!("{number}.silent")));
        until_asked(USUAL_THREADS + SLOW_THREADS).await;
        resolver.look_up("localhost").await.unwrap();
        assert_eq!(run(|| ASKED.load(Ordering::SeqCst)).await, USUAL_THREADS + SLOW_THREADS);

        drop(silence);
        assert!(callers.join_all().await.iter().all(Result::is_ok));
    }

    #[tokio::test]
    async fn a_silent_server_delays_no_other_name_and_no_other_work() {
        timeout(Duration::from_secs(60), outage())
            .await
            .expect("nothing else waits for the server");
    }
}
