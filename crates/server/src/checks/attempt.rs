//! Runs the probe of a check once, within its timeout.

use std::io;

use tidings::services::Health;
use tokio::time::{Instant, timeout};

use super::definition::Tls;
use super::{CheckDefinition, Probe, grpc, http, script};
use crate::outbound::{Dialer, Refused, Shortage, Targets};

/// The health and the output of one probe.
pub type Attempt = Result<(Health, String), NoResult>;

/// Why a probe says nothing about its target.
#[derive(Debug)]
pub enum NoResult {
    /// The definition is invalid, or the target is forbidden.
    Refused(String),
    /// This agent lacks root certificates, files or memory.
    Shortage(String),
}

impl CheckDefinition {
    /// The health and the output, before any threshold. The check must be periodic. `targets`
    /// applies to each address of a name, and again after each redirect.
    pub(crate) async fn attempt(&self, targets: Targets) -> Attempt {
        // A probe takes several kilobytes. In a box, it does so only while it runs.
        Box::pin(self.probe(targets)).await.or_else(|error| match Refused::cause_of(&error) {
            Some(refused) => Err(NoResult::Refused(refused.to_string())),
            None if Shortage::is_cause_of(&error) => Err(NoResult::Shortage(error.to_string())),
            None => Ok((Health::Critical, error.to_string())),
        })
    }

    async fn probe(&self, targets: Targets) -> io::Result<(Health, String)> {
        let dialer = Dialer { targets, time: Some(self.timeout) };
        match &self.probe {
            Probe::Ttl(_) | Probe::Alias { .. } | Probe::Impossible { .. } => {
                unreachable!("these are not periodic")
            }
            Probe::Script(args) => self.in_time(script::run(args)).await,
            Probe::Grpc(target, tls) => self.in_time(grpc::ask(target, tls.as_ref(), dialer)).await,
            Probe::Tcp(addr, tls) => {
                let tls = tls.as_ref().map(Tls::verification);
                self.in_time(dialer.connect(addr, tls, &[])).await?;
                Ok((Health::Passing, format!("{addr}: connected")))
            }
            Probe::Http(probe) => {
                let start = Instant::now();
                let answer = self.in_time(http::ask(probe, dialer)).await?;
                Ok(answer.result(self.timeout.saturating_sub(start.elapsed())).await)
            }
        }
    }

    async fn in_time<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let late = |_| io::Error::other(format!("no result within {:?}", self.timeout));
        timeout(self.timeout, work).await.map_err(late)?
    }
}
