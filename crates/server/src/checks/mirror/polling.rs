//! Asks Consul once a second, and tells the mirror what it has answered.

use std::pin::pin;
use std::sync::Weak;
use std::time::Duration;

use hyper::StatusCode;
use hyper::body::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::answers::{self, Services};
use super::connection::Connection;
use super::decisions::{Around, Lookup, Mirror};
use crate::checks::Registrar;
use crate::config::mirror::{ConsulUrl, MirrorSettings};

const INTERVAL: Duration = Duration::from_secs(1);
/// Longer than a reload of Consul takes, and so short that a removal still arrives within 2 s.
const POSTPONEMENT: Duration = Duration::from_millis(500);
const SERVICES: &str = "/v1/agent/services";
const CHECKS: &str = "/v1/agent/checks";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// It lasts as long as its connection.
struct Poller {
    registrar: Weak<Registrar>,
    connection: Connection,
    /// The last answers. To compare them costs far less than to read them.
    services: Option<(Bytes, Services)>,
    checks: Option<Bytes>,
}

#[derive(PartialEq)]
enum Lists {
    Taken,
    Postponed,
}

/// Runs until it is aborted.
pub(super) async fn run(registrar: Weak<Registrar>, url: ConsulUrl, settings: MirrorSettings) {
    let mut poller: Option<Poller> = None;
    let mut has_warned = false;
    loop {
        let next = Instant::now() + INTERVAL;
        let round = async {
            let mut current = match poller.take() {
                Some(current) => current,
                None => Poller::open(&registrar, &url, &settings).await?,
            };
            while current.read_lists().await? == Lists::Postponed {
                sleep(POSTPONEMENT).await;
            }
            current.look_up_missing().await?;
            Ok::<Poller, String>(current)
        };

        match while_ticking(&registrar, round).await {
            Ok(current) => {
                if std::mem::take(&mut has_warned) {
                    tracing::info!("the mirror can read Consul again");
                }
                poller = Some(current);
            }
            Err(why) => {
                let why = format!("{url}: {why}");
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!("the mirror cannot read Consul: {why}");
                }
                tell(&registrar, |mirror, _| mirror.failed(why));
            }
        }
        sleep_until(next).await;
    }
}

impl Poller {
    async fn open(
        registrar: &Weak<Registrar>,
        url: &ConsulUrl,
        settings: &MirrorSettings,
    ) -> Result<Poller, String> {
        let connection = Connection::open(url, settings).await?;
        Ok(Poller { registrar: registrar.clone(), connection, services: None, checks: None })
    }

    async fn read_lists(&mut self) -> Result<Lists, String> {
        let before = self.connection.list(CHECKS).await?;
        let body = self.connection.list(SERVICES).await?;

        let known = self.services.take().filter(|(known, _)| *known == body);
        if known.is_some() && self.checks.as_ref() == Some(&before) {
            self.services = known;
            tell(&self.registrar, Mirror::listed_again);
            return Ok(Lists::Taken);
        }

        let after = self.connection.list(CHECKS).await?;
        let services = match known {
            Some((_, services)) => services,
            None => answers::services(&body)?,
        };
        let latest = answers::checks(&after)?;
        let earlier = (before != after).then(|| answers::checks(&before)).transpose()?;

        let checks = Around { before: earlier.as_ref().unwrap_or(&latest), after: &latest };
        if tell(&self.registrar, |mirror, _| mirror.postpones(&services, checks)) == Some(true) {
            return Ok(Lists::Postponed);
        }
        let warnings = tell(&self.registrar, |mirror, now| mirror.listed(now, &services, checks));
        warnings.iter().flatten().for_each(|warning| tracing::warn!("{warning}"));

        // A check that only the earlier answer had must go in the next round.
        self.checks = earlier.is_none().then_some(after);
        self.services = Some((body, services));
        Ok(Lists::Taken)
    }

    /// Leaves the rest to the next round, if slow answers would delay the changes of other services.
    async fn look_up_missing(&mut self) -> Result<(), String> {
        let end = Instant::now() + INTERVAL;
        let missing = tell(&self.registrar, |mirror, _| mirror.to_look_up());

        for id in missing.into_iter().flatten().take_while(|_| Instant::now() < end) {
            let path = format!("/v1/agent/service/{}", utf8_percent_encode(&id, ESCAPED));
            let answer = self.connection.get(&path).await?;
            let lookup = match answer.status {
                StatusCode::NOT_FOUND => Lookup::NotFound,
                _ => Lookup::Other(answer.shown()),
            };
            tell(&self.registrar, |mirror, now| mirror.looked_up(now, &id, lookup));
        }
        Ok(())
    }
}

/// The time limits of the mirror also apply while Consul keeps it waiting.
async fn while_ticking<T>(registrar: &Weak<Registrar>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        match timeout(INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => tell(registrar, |_, _| ()),
        };
    }
}

/// `None` if the agent or this task is ending.
fn tell<T>(registrar: &Weak<Registrar>, tell: impl FnOnce(&mut Mirror, Instant) -> T) -> Option<T> {
    registrar.upgrade()?.tell_mirror(tell)
}
