//! Starts programs and waits for them. As process 1, the agent also inherits every orphan of its
//! container, and has to wait for those too, or they stay as zombies.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{WaitOptions, wait};
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// A program that the agent has started itself.
pub(super) struct Program {
    pub(super) child: Child,
    /// The reaper cannot wait for orphans alone, so it passes on the status of other children.
    reaped: oneshot::Receiver<ExitStatus>,
}

impl Program {
    pub(super) fn start(command: &mut Command) -> io::Result<Program> {
        // The lock keeps the reaper away until it can know the child.
        let mut started = started();
        let child = command.spawn()?;
        let (status, reaped) = oneshot::channel();
        started.retain(|_, status| !status.is_closed());
        started.extend(child.id().map(|id| (id as i32, status)));
        Ok(Program { child, reaped })
    }

    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await.or_else(|error| {
            let _reaper_is_done = started();
            self.reaped.try_recv().map_err(|_| error)
        })
    }
}

/// Reaps all children from now on, if this is process 1.
pub(super) fn reap_orphans(runtime: &Handle) -> io::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }
    let _inside = runtime.enter();
    let mut ended = signal(SignalKind::child())?;
    runtime.spawn(async move {
        reap();
        while ended.recv().await.is_some() {
            reap();
        }
    });
    Ok(())
}

fn reap() {
    let mut started = started();
    // An error means that there are no children.
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if let Some(waiting) = started.remove(&pid.as_raw_nonzero().get()) {
            let _ = waiting.send(ExitStatus::from_raw(status.as_raw())); // it may have timed out
        }
    }
}

/// Where the status of each program goes, by process id.
fn started() -> MutexGuard<'static, BTreeMap<i32, oneshot::Sender<ExitStatus>>> {
    static STARTED: Mutex<BTreeMap<i32, oneshot::Sender<ExitStatus>>> = Mutex::new(BTreeMap::new());
    STARTED.lock().unwrap_or_else(PoisonError::into_inner)
}
