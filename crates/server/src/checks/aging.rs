//! Distrusts the health that was recorded before a reboot or a long absence of the agent.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidings::threads;
use tokio::time::{sleep, timeout};

use super::{CheckDefinition, Probe, Registrar};
use crate::last_run::{Absence, NOTED_EVERY, RunFile, RunState};

/// How long a disk can delay the end of the agent.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// What a start knows about the age of the recorded health.
#[derive(Clone, Copy)]
pub(super) struct HealthAge {
    /// For how long no service has reported.
    pub(super) silence: Duration,
    pub(super) absence: Option<Absence>,
}

impl HealthAge {
    /// Why the recorded health of this check no longer counts.
    pub(super) fn objection(self, check: &CheckDefinition) -> Option<&'static str> {
        let failures = u32::from(check.critical_after.max(1));
        let time_to_fail = check.interval.saturating_mul(failures).saturating_add(check.timeout);

        match (&check.probe, self.absence) {
            (Probe::Impossible { .. }, _) => None,
            (Probe::Ttl(ttl), _) if *ttl <= self.silence => {
                Some("the TTL expired while the agent was down")
            }
            (_, Some(Absence::Reboot)) => Some("no result since the host has rebooted"),
            (probe, Some(Absence::AtLeast(away))) if probe.is_periodic() && away > time_to_fail => {
                Some("no result since the agent was down")
            }
            _ => None,
        }
    }
}

/// Records that the agent runs, until it ends.
pub(super) async fn note_running(registrar: Weak<Registrar>, file: RunFile) {
    let mut noted = on_disk(&file, |file| file.write(RunState::Running)).await;
    let mut has_warned = false;
    loop {
        if let (Err(error), false) = (&noted, has_warned) {
            let path = file.path().display();
            tracing::warn!("{path}: {error}: after a crash, checks may begin as critical");
        }
        has_warned = noted.is_err();
        sleep(NOTED_EVERY).await;

        let Some(needs_time) = registrar.upgrade().as_ref().map(has_periodic_check) else { return };
        noted = match noted {
            Err(_) => on_disk(&file, |file| file.write(RunState::Running)).await,
            Ok(()) if needs_time => on_disk(&file, RunFile::touch).await,
            Ok(()) => Ok(()),
        };
    }
}

/// Records that the agent stops on purpose.
pub(super) async fn note_stop(file: &RunFile) {
    let noted = timeout(STOP_WAIT, on_disk(file, |file| file.write(RunState::Stopped))).await;
    if let Err(error) = noted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        tracing::warn!("{}: {error}: this stop will count as a crash", file.path().display());
    }
}

fn has_periodic_check(registrar: &Arc<Registrar>) -> bool {
    registrar.state().checks().values().any(|check| check.definition.probe.is_periodic())
}

async fn on_disk(file: &RunFile, work: fn(&RunFile) -> io::Result<()>) -> io::Result<()> {
    let file = file.clone();
    threads::run(move || work(&file)).await
}
