//! Helpers that run the program and send it HTTP requests.

#[path = "../../../http/tests/routes/support/shared/mod.rs"]
pub(crate) mod shared;

use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

pub(crate) use self::shared::{Answer, Dice};

/// The limit for every wait. It is long enough for a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// An agent with this name gets no flag `--name`.
pub(crate) const WITHOUT_NAME: &str = "(the default)";

const STATE_HOME: &str = "XDG_STATE_HOME";

/// The program, with nothing of the caller's environment that it would read.
pub(crate) fn tidings() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidings"));
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("TIDINGS_") {
            command.env_remove(variable);
        }
    }
    // A test that forgets to choose a data directory must neither use the caller's nor share one.
    command.env(STATE_HOME, format!("{}/state/{}", env!("CARGO_TARGET_TMPDIR"), random_seed()));
    command
}

/// The program for a user with this home, in which an agent gets its default data directory.
pub(crate) fn tidings_at_home(home: &Path) -> Command {
    let mut command = tidings();
    command.env("HOME", home).env_remove(STATE_HOME);
    command
}

/// The program, under limits that a command of the shell sets.
pub(crate) fn tidings_under(limits: &str) -> Command {
    let mut command = Command::new("sh");
    let script = format!(r#"{limits} && exec "$0" "$@""#);
    command.args(["-c", &script, env!("CARGO_BIN_EXE_tidings")]);
    command
}

/// Sets `data_dir = "off"`, unless the agent has a settings file or `--dev`. Flags override it.
fn keep_nothing(command: &mut Command, flags: &[&str]) {
    let may_choose = |flag: &&str| flag.starts_with("--config") || flag.ends_with("-dev");
    let is_set = |name| command.get_envs().any(|(it, value)| it == name && value.is_some());
    if !(flags.iter().any(may_choose) || is_set("TIDINGS_CONFIG") || is_set("TIDINGS_DATA_DIR")) {
        command.env("TIDINGS_DATA_DIR", "off");
    }
}

/// Prints a line even if the test harness captures the output.
pub(crate) fn say(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Reports a test that this machine cannot run. CI has to run all of them.
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "CI must not skip this test: {reason}");
    say(&format!("skipped: {reason}"));
}

impl Dice {
    pub(crate) fn millis(&mut self, from: usize, to: usize) -> Duration {
        Duration::from_millis((from + self.below(to - from)) as u64)
    }
}

pub(crate) fn run(args: &[&str]) -> Output {
    let mut command = tidings();
    if let ["agent", flags @ ..] = args {
        keep_nothing(&mut command, flags);
    }
    command.args(args).stdin(Stdio::null()).output().expect("the program runs")
}

/// Checks for exit code and exactly one line on standard error, and returns it.
pub(crate) fn one_line_failure(output: &Output, code: i32) -> String {
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "stderr: {stderr}");
    assert_eq!(stderr.lines().count(), 1, "stderr: {stderr}");
    stderr.trim_end().to_owned()
}

/// Polls until `look` returns a value. The pauses grow, so that long waits cost little CPU time.
pub(crate) fn eventually<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    eventually_within(PATIENCE, what, look)
}

/// For a `look` that takes seconds itself on a busy machine.
pub(crate) fn eventually_within<T>(
    limit: Duration,
    what: &str,
    mut look: impl FnMut() -> Option<T>,
) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < limit, "not within {limit:?}: {what}");
        sleep((began.elapsed() / 8).clamp(Duration::from_millis(10), Duration::from_millis(150)));
    }
}

/// An address that stays free while its agent is down. Its port is below those that the system
/// assigns, and no other test gets it.
pub(crate) fn free_address() -> String {
    static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(random_seed()));
    let next = |_| format!("127.0.0.1:{}", 10_240 + NEXT.fetch_add(1, Ordering::Relaxed) % 20_000);
    let is_free = |addr: &String| TcpListener::bind(addr).is_ok() && UdpSocket::bind(addr).is_ok();
    (0..1000).map(next).find(is_free).expect("a free port")
}

pub(crate) fn random_seed() -> u64 {
    RandomState::new().hash_one(Instant::now())
}

/// Waits until the socket with this address has no unread datagrams.
pub(crate) fn wait_until_read(addr: &str) {
    let addr: SocketAddrV4 = addr.parse().unwrap();
    let local = format!("{:08X}:{:04X}", u32::from_ne_bytes(addr.ip().octets()), addr.port());
    let end = Instant::now() + PATIENCE;
    loop {
        // This thread may be in a network namespace of its own.
        let sockets = std::fs::read_to_string("/proc/thread-self/net/udp").unwrap();
        // The kernel may leave a socket out of the list while others open and close.
        let socket = sockets.lines().find(|line| line.split_whitespace().nth(1) == Some(&local));
        let queues = socket.and_then(|line| line.split_whitespace().nth(4));
        if queues.is_some_and(|queues| queues.ends_with(":00000000")) {
            return;
        }
        assert!(Instant::now() < end, "the agent reads no datagrams");
        sleep(Duration::from_millis(1));
    }
}

/// A running agent, killed when dropped.
pub(crate) struct Agent {
    pub(crate) process: Child,
    pub(crate) http: String,
    pub(crate) gossip: String,
    log: Arc<Mutex<Vec<String>>>,
    log_reader: JoinHandle<()>,
    /// Has the data directory of an agent whose settings file names none.
    _state_home: TempDir,
}

impl Agent {
    /// On ports that the system picks, with more flags. It finds no data of an earlier start,
    /// unless it has a data directory or [a home](tidings_at_home).
    pub(crate) fn start(name: &str, flags: &[&str]) -> Agent {
        Agent::start_by(tidings(), name, flags)
    }

    /// `command` runs the program, possibly behind another one.
    pub(crate) fn start_by(mut command: Command, name: &str, flags: &[&str]) -> Agent {
        let state_home = TempDir::new().expect("a temporary folder");
        if !command.get_envs().any(|(name, _)| name == "HOME") {
            command.env(STATE_HOME, state_home.path());
            keep_nothing(&mut command, flags);
        }

        command.arg("agent");
        if name != WITHOUT_NAME {
            command.args(["--name", name]);
        }
        if !flags.contains(&"--profile") {
            command.args(["--profile", "local"]);
        }
        if !flags.contains(&"--bind") {
            command.args(["--bind", "127.0.0.1:0"]);
        }
        if !flags.contains(&"--http") {
            command.args(["--http", "127.0.0.1:0"]);
        }
        if !flags.contains(&"--dns") {
            command.args(["--dns", "off"]);
        }
        command.args(flags).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("the agent starts");
        let log = Arc::new(Mutex::new(Vec::new()));
        let lines = BufReader::new(process.stderr.take().expect("piped"));
        let shared = Arc::clone(&log);
        let log_reader = std::thread::spawn(move || {
            for line in lines.lines().map_while(Result::ok) {
                shared.lock().unwrap().push(line);
            }
        });
        let started = eventually("the agent says that it started", || {
            if let Some(status) = process.try_wait().expect("a child") {
                panic!("{name} ended: {status}: {:?}", log.lock().unwrap());
            }
            // On a busy host, the alarm `started_alone` can come first.
            let is_start = |line: &&String| line.contains("started") && line.contains("gossip");
            log.lock().unwrap().iter().find(is_start).cloned()
        });
        let field = |name: &str| {
            if let Ok(line) = serde_json::from_str::<Value>(&started) {
                return line[name.trim_end_matches('=')].as_str().unwrap().to_owned();
            }
            let rest = started.split(name).nth(1).unwrap_or_else(|| panic!("{name} in {started}"));
            rest.split_whitespace().next().unwrap().to_owned()
        };
        let (http, gossip) = (field("http="), field("gossip="));
        Agent { http, gossip, process, log, log_reader, _state_home: state_home }
    }

    pub(crate) fn log(&self) -> String {
        self.log.lock().unwrap().join("\n")
    }

    pub(crate) fn signal(&self, name: &str) {
        let pid = self.process.id().to_string();
        let status = Command::new("kill").args(["-s", name, &pid]).status();
        assert!(status.expect("kill runs").success());
    }

    /// Waits until the agent has synced with its cluster and accepts writes.
    pub(crate) fn wait_until_ready(&self) {
        eventually("the agent is ready", || (self.get("/readyz").status == 200).then_some(()));
    }

    /// Waits until the agent has ended and its log is complete. Returns the exit code, or `None`
    /// for a signal.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        eventually("the log ends", || self.log_reader.is_finished().then_some(()));
        eventually("the agent ends", || self.process.try_wait().expect("a child")).code()
    }

    pub(crate) fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    pub(crate) fn request(&self, method: &str, path: &str, body: &[u8]) -> Answer {
        request(&self.http, method, path, body)
    }

    pub(crate) fn watch(&self, query: &str) -> Watch {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let path = format!("/v1/tidings/watch{query}");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        Watch(BufReader::new(stream))
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A stream of events.
pub(crate) struct Watch(BufReader<TcpStream>);

impl Watch {
    /// The next `data:` line, as it came.
    pub(crate) fn line(&mut self) -> String {
        self.try_line().expect("an event in time").expect("the stream goes on")
    }

    /// `None`: the stream ended.
    pub(crate) fn try_line(&mut self) -> io::Result<Option<String>> {
        loop {
            let mut line = String::new();
            if self.0.read_line(&mut line)? == 0 {
                return Ok(None);
            }
            if let Some(data) = line.strip_prefix("data:") {
                return Ok(Some(data.trim().to_owned()));
            }
        }
    }

    pub(crate) fn event(&mut self) -> Value {
        serde_json::from_str(&self.line()).expect("one object per line")
    }
}

pub(crate) fn request(addr: &str, method: &str, path: &str, body: &[u8]) -> Answer {
    try_request(addr, method, path, body).expect("a whole answer in time")
}

/// Sends a request to an agent that may be killed meanwhile. An incomplete answer is an error.
pub(crate) fn try_request(addr: &str, method: &str, path: &str, body: &[u8]) -> io::Result<Answer> {
    try_request_with(addr, method, path, "Host: localhost", body)
}

/// `headers` are whole lines without the end of the last.
pub(crate) fn try_request_with(
    addr: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &[u8],
) -> io::Result<Answer> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes())?;
    stream.write_all(body)?;
    read_answer(stream)
}

/// Reads until the connection is closed. An incomplete answer is an error.
pub(crate) fn read_answer(mut stream: TcpStream) -> io::Result<Answer> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let cut = || io::Error::from(io::ErrorKind::UnexpectedEof);
    let end = bytes.windows(4).position(|w| w == b"\r\n\r\n").ok_or_else(cut)?;
    let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
    let mut lines = head.lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
    let headers = lines
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let mut answer = Answer { status, headers, body: bytes[end + 4..].to_vec() };
    let promised = answer.header("content-length").and_then(|length| length.parse().ok());
    if promised.is_some_and(|promised: usize| promised != answer.body.len()) {
        return Err(cut());
    }
    if answer.header("transfer-encoding") == Some("chunked") {
        answer.body = join_chunks(&answer.body).ok_or_else(cut)?;
    }
    Ok(answer)
}

fn join_chunks(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let mut size = String::new();
        rest.read_line(&mut size).ok()?;
        let size = usize::from_str_radix(size.trim(), 16).ok()?;
        if size == 0 {
            return Some(body);
        }
        body.extend_from_slice(rest.get(..size)?);
        rest = rest.get(size + 2..)?;
    }
}
