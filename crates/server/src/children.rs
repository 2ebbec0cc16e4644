//! Runs the programs of checks and handlers within limits. As process 1, the agent also inherits
//! every orphan of its container, and has to wait for those too, or they stay as zombies.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock};
use rustix::process::{
    Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, wait,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, Command};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::text::escaped;

/// How long the output is read after the end. A child that survives can keep the pipes open.
const PIPES_WAIT: Duration = Duration::from_millis(100);
/// When the reaper tries again if a program is starting.
const REAP_AGAIN: Duration = Duration::from_millis(20);
/// How often a group is looked at after its program has exited.
const GROUP_POLL: Duration = Duration::from_millis(100);
/// Bytes at the end of each output that are kept.
const TAIL_BYTES: usize = 4096;
/// Bytes of the output that the reason for a failure quotes.
const REASON_BYTES_MAX: usize = 300;

/// Shared by all starts. It keeps the reaper away until it can know their children.
static STARTING: RwLock<()> = RwLock::new(());

/// The limits on one of a program's two outputs.
#[derive(Clone, Copy)]
pub(crate) struct OutputLimit {
    /// Bytes at the beginning that are kept.
    pub(crate) kept: usize,
    /// A program that writes more is killed.
    pub(crate) allowed: usize,
}

/// What happens to the rest of a program's group when the program exits by itself.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Background {
    Killed,
    /// The caller gets it in [`Finished::background`].
    Spared,
}

/// How a program ended, and what it wrote.
pub(crate) struct Finished {
    pub(crate) end: End,
    pub(crate) stdout: Written,
    pub(crate) stderr: Written,
    pub(crate) background: Option<Group>,
}

/// What is kept of one output. The head and the tail overlap if it is short.
#[derive(Default)]
pub(crate) struct Written {
    pub(crate) head: Vec<u8>,
    pub(crate) tail: Vec<u8>,
    pub(crate) total: usize,
}

impl Written {
    /// A program usually says last why it gives up. A long line loses its beginning.
    pub(crate) fn last_line(&self) -> Option<String> {
        let text = String::from_utf8_lossy(&self.tail);
        let line = text.trim().rsplit(['\n', '\r']).next().filter(|line| !line.is_empty())?;
        let from = line.len().saturating_sub(REASON_BYTES_MAX);
        let end = (from..line.len()).find_map(|at| line.get(at..))?;
        Some(format!("{}{}", if from > 0 { "..." } else { "" }, escaped(end)))
    }
}

pub(crate) enum End {
    Exited(ExitStatus),
    /// It wrote more than this many bytes to one output.
    Flooded(usize),
    TimedOut,
}

/// Runs a program in a process group of its own. The group is killed when the program exceeds a
/// limit, and when the future is dropped. A child that has left the group survives.
pub(crate) async fn run(
    mut command: Command,
    input: &[u8],
    [stdout, stderr]: [OutputLimit; 2],
    timeout: impl Future<Output = ()>,
    background: Background,
) -> io::Result<Finished> {
    command.stdin(if input.is_empty() { Stdio::null() } else { Stdio::piped() });
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0).kill_on_drop(true);
    let mut timeout = pin!(timeout);
    let mut program = tokio::select! {
        biased;
        program = Program::start(command) => program?,
        () = &mut timeout => {
            let (stdout, stderr) = (Written::default(), Written::default());
            return Ok(Finished { end: End::TimedOut, stdout, stderr, background: None });
        }
    };
    let child = &mut program.child;
    let stdin = child.stdin.take();
    let mut stdout = Output::new(child.stdout.take(), stdout);
    let mut stderr = Output::new(child.stderr.take(), stderr);
    let end = tokio::select! {
        biased; // an agent that was paused does not blame a program that has ended meanwhile
        status = program.wait() => End::Exited(status?),
        () = timeout => End::TimedOut,
        end = stdout.flood() => end,
        end = stderr.flood() => end,
        end = feed(stdin, input) => end,
    };
    let is_spared = |end: &End| background == Background::Spared && matches!(end, End::Exited(_));
    let group = program.group.take().filter(|_| is_spared(&end));
    // What the program wrote last can still be in the pipes.
    let rest = async { tokio::join!(stdout.read(), stderr.read(), program.wait()) };
    let _ = tokio::time::timeout(PIPES_WAIT, rest).await;
    let end = stdout.flooded().or(stderr.flooded()).unwrap_or(end);
    let background = group.filter(|_| is_spared(&end));
    Ok(Finished { end, stdout: stdout.written, stderr: stderr.written, background })
}

/// Blocks until no program is starting. Those whose [`run`] was dropped are then killed.
pub(crate) fn wait_for_starts() {
    drop(STARTING.write());
}

/// Reaps all children from now on, if this is process 1.
pub(crate) fn reap_orphans(runtime: &Handle) -> io::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }
    let _inside = runtime.enter();
    let mut ended = signal(SignalKind::child())?;
    runtime.spawn(async move {
        loop {
            if !reap() {
                tokio::time::sleep(REAP_AGAIN).await;
            } else if ended.recv().await.is_none() {
                return;
            }
        }
    });
    Ok(())
}

/// Writes the input and closes it. Never completes, because a program need not read its input.
async fn feed(stdin: Option<ChildStdin>, input: &[u8]) -> End {
    if let Some(mut stdin) = stdin {
        let _ = stdin.write_all(input).await; // the program may have closed it
    }
    std::future::pending().await
}

/// One output of a program.
struct Output<R> {
    pipe: Option<R>,
    limit: OutputLimit,
    written: Written,
}

impl<R: AsyncRead + Unpin> Output<R> {
    fn new(pipe: Option<R>, limit: OutputLimit) -> Output<R> {
        Output { pipe, limit, written: Written::default() }
    }

    /// Completes only if the program writes too much.
    async fn flood(&mut self) -> End {
        self.read().await;
        match self.flooded() {
            Some(end) => end,
            None => std::future::pending().await, // the program may close its output and continue
        }
    }

    fn flooded(&self) -> Option<End> {
        (self.written.total > self.limit.allowed).then_some(End::Flooded(self.limit.allowed))
    }

    /// Reads to the end, or until the limit is exceeded.
    async fn read(&mut self) {
        let Some(pipe) = &mut self.pipe else { return };
        let mut part = [0; 4096];
        let Written { head, tail, total } = &mut self.written;
        while *total <= self.limit.allowed
            && let Ok(bytes @ 1..) = pipe.read(&mut part).await
        {
            let room = self.limit.kept.saturating_sub(head.len());
            head.extend_from_slice(&part[..bytes.min(room)]);
            tail.extend_from_slice(&part[..bytes]);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            *total += bytes;
        }
    }
}

/// A process group that is killed when this is dropped.
pub(crate) struct Group(Pid);

impl Group {
    /// Completes when all processes have ended or left the group.
    pub(crate) async fn emptied(self) {
        while test_kill_process_group(self.0).is_ok() {
            tokio::time::sleep(GROUP_POLL).await;
        }
        std::mem::forget(self); // another group may get the id now
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let _ = kill_process_group(self.0, Signal::KILL); // it has ended already
    }
}

/// A program that the agent has started itself.
struct Program {
    group: Option<Group>,
    child: Child,
    /// The reaper cannot wait for orphans alone, so it passes on the status of other children.
    reaped: oneshot::Receiver<ExitStatus>,
}

impl Program {
    /// A start blocks its thread while the program's file system does not answer, so it gets one of
    /// its own.
    async fn start(mut command: Command) -> io::Result<Program> {
        let (result, received) = oneshot::channel();
        tidings::threads::run(move || {
            let _starting = STARTING.read();
            if !result.is_closed() {
                drop(result.send(Program::spawn(&mut command))); // killed if nobody waits any more
            }
        })
        .await;
        received.await.map_err(io::Error::other)?
    }

    fn spawn(command: &mut Command) -> io::Result<Program> {
        let child = command.spawn().map_err(|error| {
            let program = command.as_std().get_program().display();
            io::Error::new(error.kind(), format!("{program}: {error}"))
        })?;
        let (id, (status, reaped)) = (child.id().map(|id| id as i32), oneshot::channel());
        let mut started = started();
        started.retain(|_, status| !status.is_closed());
        started.extend(id.map(|id| (id, status)));
        Ok(Program { group: id.and_then(Pid::from_raw).map(Group), child, reaped })
    }

    async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await.or_else(|error| {
            let _reaper_is_done = started();
            self.reaped.try_recv().map_err(|_| error)
        })
    }
}

/// Returns false if a program is starting.
fn reap() -> bool {
    let Some(_none_starts) = STARTING.try_write() else { return false };
    let mut started = started();
    // An error means that there are no children.
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if let Some(waiting) = started.remove(&pid.as_raw_nonzero().get()) {
            let _ = waiting.send(ExitStatus::from_raw(status.as_raw())); // it may have timed out
        }
    }
    true
}

/// Where the status of each program goes, by process id.
fn started() -> MutexGuard<'static, BTreeMap<i32, oneshot::Sender<ExitStatus>>> {
    static STARTED: Mutex<BTreeMap<i32, oneshot::Sender<ExitStatus>>> = Mutex::new(BTreeMap::new());
    STARTED.lock()
}
