//! Takes a renewed certificate from its file without a reload, because a Secret of Kubernetes or a
//! timer replaces the file and tells nobody.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tidings::Node;
use tidings::signatures::read_certificate;
use tidings_proto::trust::certificate::Grant;
use tidings_server::agent::AgentState;
use tidings_server::api::signatures::Certificate;
use tidings_server::config::signatures::SignatureSettings;
use tidings_server::failure::Failure;
use tidings_server::os;

use super::aside::aside;
use super::signatures;

#[derive(Default)]
pub(super) struct Renewal {
    /// The last reason for not taking the file, and when it was logged.
    complaint: Option<(String, Instant)>,
}

/// Waits until it is time to look at the file, and returns the end of the certificate in use.
pub(super) async fn due(node: &Node) -> u64 {
    let grant = || node.query(|view, _| Some(view.trust()?.certificate.grant.clone()));
    while let Ok(Some(grant)) = grant().await {
        let (pause, from_ms) = schedule(&grant);
        tokio::time::sleep(pause).await;
        if os::unix_ms() >= from_ms {
            return grant.expires_ms;
        }
    }
    std::future::pending().await
}

impl Renewal {
    /// Reads both files as a reload does, if the certificate there ends after `expires_ms`.
    pub(super) async fn look(
        &mut self,
        running: &mut SignatureSettings,
        agent: &Arc<AgentState>,
        expires_ms: u64,
    ) {
        let agent = Arc::clone(agent);
        let mut settings = running.clone();
        let (taken, settings) =
            aside(async move || (take(&mut settings, &agent, expires_ms).await, settings)).await;
        *running = settings;

        let Err(failure) = taken else {
            self.complaint = None;
            return;
        };
        let text = failure.to_string();
        let is_known =
            |(last, at): &(String, Instant)| *last == text && at.elapsed() < REPEAT_AFTER;
        if !self.complaint.as_ref().is_some_and(is_known) {
            tracing::error!("cannot renew the certificate from its file: {text}");
            self.complaint = Some((text, Instant::now()));
        }
    }
}

async fn take(
    running: &mut SignatureSettings,
    agent: &AgentState,
    expires_ms: u64,
) -> Result<(), Failure> {
    let Some(file) = running.certificate.clone() else { return Ok(()) };
    let found = read_certificate(&file).map_err(|error| Failure::Misuse(error.to_string()))?;
    if Certificate::of(&found).expires_ms > expires_ms {
        let same = running.clone();
        signatures::reload(running, Some(&same), agent, false, &mut Vec::new()).await?;
        tracing::info!("took the renewed certificate from {}", file.display());
    }
    Ok(())
}

/// The time between two looks, and when the last quarter of the certificate's life begins.
fn schedule(grant: &Grant) -> (Duration, u64) {
    let life_ms = grant.expires_ms.saturating_sub(grant.begins_ms());
    let pause = Duration::from_millis(life_ms / 20).clamp(PAUSE_MIN, PAUSE_MAX);
    match life_ms {
        // After a revocation with a wrong clock, the time of issue says nothing.
        0 => (PAUSE_MAX, 0),
        _ => (pause, grant.expires_ms - life_ms / 4),
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
const REPEAT_AFTER: Duration = Duration::from_secs(3600);
