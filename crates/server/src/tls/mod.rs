//! TLS for the HTTP and Redis ports: the certificate in use, and how it is replaced.
//!
//! | Part | Job |
//! |---|---|
//! | `listeners` | Accepts connections on a plain port and a TLS port, and gives each as a `stream`. |
//! | `handshakes` | Runs the handshakes of rustls within limits. |
//! | `credentials` | Reads the files. |
//! | `chain` | Finds when clients will refuse a certificate, and why. |
//! | `issuing` | Makes an authority and its certificates. |

mod chain;
mod clients;
mod credentials;
mod handshakes;
pub mod issuing;
mod listeners;
mod stream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::net::TcpStream;

use self::credentials::Credentials;
use self::handshakes::Handshakes;
pub use self::listeners::{Accepted, Endpoint, Listeners};
pub use self::stream::{Secured, Stream};
use crate::config::Loaded;
use crate::config::access::TlsSettings;
use crate::failure::Failure;
use crate::os;

/// What both TLS ports share. It is empty if neither is on.
#[derive(Clone, Default)]
pub struct Tls(Option<Arc<Shared>>);

/// The state of the certificate in use.
#[derive(Clone, Debug, PartialEq)]
pub struct Health {
    pub begins_ms: u64,
    /// Its own end, or that of an authority if that is earlier.
    pub expires_ms: u64,
    pub ending: Ending,
    /// What its own chain forbids, so that clients refuse it.
    pub objection: Option<String>,
    /// Whether it has a `subjectAltName`.
    pub has_names: bool,
    /// Why the files that were read last are not in use.
    pub refused: Option<String>,
    pub failed_handshakes: u64,
}

/// The earliest end in the chain of a certificate.
#[derive(Clone, Copy)]
pub struct Expiry {
    pub at_ms: u64,
    pub of: Ending,
}

/// What has to be replaced before a certificate stops working.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Ending {
    #[default]
    Certificate,
    /// A renewal by the same authority would gain no time.
    Authority,
}

impl Health {
    /// Whether at most 30 days are left. If a renewal helps, it waits for the last quarter of the
    /// life, as the warning about the certificate for signatures does.
    pub fn expires_soon(&self, now_ms: u64) -> bool {
        let notice_ms = match self.ending {
            Ending::Certificate => (self.life_ms() / 4).min(NOTICE_MS_MAX),
            Ending::Authority => NOTICE_MS_MAX,
        };
        self.expires_ms.saturating_sub(now_ms) <= notice_ms
    }

    pub fn is_early(&self, now_ms: u64) -> bool {
        now_ms < self.begins_ms
    }

    fn life_ms(&self) -> u64 {
        self.expires_ms.saturating_sub(self.begins_ms)
    }
}

impl Tls {
    /// Accepts an expired certificate: there is no better one, and gossip, the Raft log and the
    /// store must not stay down for it. [`Tls::check_dates`] tells of it.
    pub fn load(loaded: &Loaded) -> Result<Tls, Failure> {
        if loaded.settings.tls_ports().next().is_none() {
            return Ok(Tls(None));
        }
        let settings = loaded.settings.tls.clone();
        let credentials = Arc::new(Credentials::read(&settings).map_err(Failure::Misuse)?);
        let handshakes = Handshakes::start().map_err(|error| {
            Failure::Failed(format!("cannot start the thread for TLS: {error}"))
        })?;
        let state = State { settings, credentials, refused: None, failures: 0, logged_at: None };
        Ok(Tls(Some(Arc::new(Shared { state: Mutex::new(state), handshakes }))))
    }

    /// Fails if [`Tls::load`] would. Otherwise it returns a warning if clients would refuse the
    /// certificate.
    pub fn check(loaded: &Loaded) -> Result<Option<String>, Failure> {
        if loaded.settings.tls_ports().next().is_none() {
            return Ok(None);
        }

        let credentials = Credentials::read(&loaded.settings.tls).map_err(Failure::Misuse)?;
        let warning =
            "tls_cert_file: the certificate has no subjectAltName, so most clients refuse it";
        let objection =
            credentials.objection.map(|why| format!("tls_cert_file: clients refuse it: {why}"));
        Ok(objection.or((!credentials.has_names).then(|| warning.to_owned())))
    }

    /// Fails if clients refuse the certificate in use for its dates.
    pub fn check_dates(&self) -> Result<(), Failure> {
        let Some(shared) = &self.0 else { return Ok(()) };
        check_dates(&shared.credentials()).map_err(Failure::Misuse)
    }

    /// Uses these files for new connections, all of them or none. Returns the settings whose
    /// effect has changed.
    pub fn reload(&self, settings: &TlsSettings) -> Result<Vec<&'static str>, Failure> {
        let Some(shared) = &self.0 else { return Ok(Vec::new()) };
        let old = shared.credentials();
        let read = Credentials::read(settings).and_then(|new| {
            // An expired certificate that is in use already must not hold up other changes.
            if new.chain != old.chain {
                check_dates(&new)?;
            }
            Ok(new)
        });
        let mut state = shared.state();
        state.refused = read.as_ref().err().cloned();
        let new = read.map_err(Failure::Misuse)?;
        let differences = [
            ("tls_cert_file", new.chain != old.chain),
            ("tls_ca_file", new.authorities != old.authorities),
            ("tls_verify_clients", settings.verify_clients != state.settings.verify_clients),
        ];
        let changed: Vec<_> = differences.iter().filter(|it| it.1).map(|it| it.0).collect();
        if !changed.is_empty() {
            state.credentials = Arc::new(new);
        }
        state.settings = settings.clone();
        Ok(changed)
    }

    /// Reads the files again before the certificate's life and in its last third, because a
    /// Secret of Kubernetes or a timer replaces them and tells nobody. Run it on the thread
    /// that reloads.
    pub async fn follow_files(self) {
        while let Some((shared, health)) = self.0.as_ref().zip(self.health()) {
            let now_ms = os::unix_ms();
            let left_ms = health.expires_ms.saturating_sub(now_ms);
            // This begins before `expires_soon`, or a timely renewal would raise a warning.
            if health.is_early(now_ms) || left_ms <= health.life_ms() / 3 {
                let settings = shared.state().settings.clone();
                let tls = self.clone();
                match tidings::threads::run(move || tls.reload(&settings)).await {
                    Ok(changed) if changed.is_empty() => {}
                    Ok(changed) => tracing::info!("tls: took the new {}", changed.join(" and ")),
                    Err(failure) if Some(failure.to_string()) == health.refused => {}
                    Err(failure) => tracing::error!("tls: kept the old certificate: {failure}"),
                }
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }

    pub fn health(&self) -> Option<Health> {
        let state = self.0.as_ref()?.state();
        Some(Health {
            begins_ms: state.credentials.begins_ms,
            expires_ms: state.credentials.chain_expiry.at_ms,
            ending: state.credentials.chain_expiry.of,
            objection: state.credentials.objection.clone(),
            has_names: state.credentials.has_names,
            refused: state.refused.clone(),
            failed_handshakes: state.failures,
        })
    }

    /// Whether the certificate in use is valid for this host name.
    pub fn has_name(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|shared| shared.credentials().has_name(name))
    }

    async fn accept(&self, socket: TcpStream, from: SocketAddr) -> Option<Stream> {
        let shared = self.0.as_ref()?;
        let error = match shared.handshakes.accept(socket, shared.credentials()).await {
            Ok(stream) => return stream,
            Err(error) => error,
        };
        let mut state = shared.state();
        state.failures += 1;
        if state.logged_at.is_none_or(|at| at.elapsed() >= LOG_PAUSE) {
            state.logged_at = Some(Instant::now());
            let (from, count) = (from.ip().to_canonical(), state.failures);
            tracing::warn!(
                "tls: a handshake with {from} failed: {error} ({count} since the start)"
            );
        }
        None
    }
}

struct Shared {
    state: Mutex<State>,
    handshakes: Handshakes,
}

struct State {
    settings: TlsSettings,
    credentials: Arc<Credentials>,
    refused: Option<String>,
    failures: u64,
    /// When a failed handshake was logged last.
    logged_at: Option<Instant>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn credentials(&self) -> Arc<Credentials> {
        Arc::clone(&self.state().credentials)
    }
}

fn check_dates(credentials: &Credentials) -> Result<(), String> {
    let (fault, at_ms) = match os::unix_ms() {
        now_ms if now_ms > credentials.expires_ms => ("expired at", credentials.expires_ms),
        now_ms if now_ms + SKEW_MS < credentials.begins_ms => ("begins at", credentials.begins_ms),
        _ => return Ok(()),
    };
    let at = jiff::Timestamp::from_millisecond(at_ms as i64).unwrap_or(jiff::Timestamp::MAX);
    Err(format!("tls_cert_file: the certificate {fault} {at}: expected one that is valid now"))
}

const NOTICE_MS_MAX: u64 = 30 * 24 * 3600 * 1000;
/// How far the clock of an authority may be ahead.
const SKEW_MS: u64 = 60_000;
const LOOK_PAUSE: Duration = Duration::from_secs(5);
const LOG_PAUSE: Duration = Duration::from_secs(10);
