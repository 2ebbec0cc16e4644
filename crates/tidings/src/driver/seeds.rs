//! Resolves the names of seeds: briefly at the start, then in the background for as long as the
//! node runs, because a seed may come back at another address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::errors::StartError;
use crate::host::Host;

/// The seeds of a node, with their present addresses.
#[derive(Default)]
pub(crate) struct Seeds {
    list: Vec<String>,
    pub(crate) found: Found,
    pause: Duration,
    /// The next lookup; `None` if no seed is a name.
    lookup: Option<Pin<Box<dyn Future<Output = Found> + Send>>>,
}

/// The result of resolving all seeds.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// In the order of the seeds.
    pub(crate) addrs: Vec<SocketAddr>,
    /// Each seed as it was typed, with its addresses.
    pub(crate) names: Vec<(String, Vec<SocketAddr>)>,
    /// The names without an address, with the reason. Their old addresses are not kept, because
    /// another cluster may get them.
    pub(crate) unresolved: BTreeMap<String, String>,
    /// Whether the list itself is incomplete.
    lacks_some: bool,
}

impl Found {
    /// How many seeds have no address.
    pub(crate) fn missing(&self) -> usize {
        self.unresolved.len() + usize::from(self.lacks_some)
    }
}

impl Seeds {
    pub(crate) fn fixed(addrs: Vec<SocketAddr>) -> Seeds {
        Seeds { found: Found { addrs, ..Found::default() }, ..Seeds::default() }
    }

    pub(crate) async fn resolve(host: &Host, list: Vec<String>, lacks_some: bool) -> Seeds {
        let found = look_up(host, &list, FIRST_LOOKUP_LIMIT).await;
        let mut seeds = Seeds { list, ..Seeds::default() };
        seeds.update(host, Found { lacks_some, ..found });
        seeds
    }

    /// Ready after each lookup, with the result of the one before.
    pub(crate) fn poll_lookup(&mut self, cx: &mut Context<'_>, host: &Host) -> Poll<Found> {
        let Some(lookup) = &mut self.lookup else { return Poll::Pending };
        let found = ready!(lookup.as_mut().poll(cx));
        Poll::Ready(self.update(host, Found { lacks_some: self.found.lacks_some, ..found }))
    }

    /// Takes a result, plans the next lookup, and returns the previous result.
    fn update(&mut self, host: &Host, found: Found) -> Found {
        for (seed, reason) in &found.unresolved {
            if !self.found.unresolved.contains_key(seed) {
                tracing::warn!(seed, "cannot resolve: {reason}");
            }
        }
        if self.list.iter().any(|seed| seed.parse::<SocketAddr>().is_err()) {
            self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            let (host, list, pause) = (host.clone(), self.list.clone(), self.pause);
            self.lookup = Some(Box::pin(async move {
                sleep(pause).await;
                look_up(&host, &list, LOOKUP_LIMIT).await
            }));
        }
        std::mem::replace(&mut self.found, found)
    }
}

/// Checks the form `HOST:PORT`. The host may be a name that cannot be resolved yet.
pub(crate) fn check(seed: &str) -> Result<(), StartError> {
    let well_formed = seed.parse::<SocketAddr>().is_ok_and(|a| a.port() != 0)
        || seed.rsplit_once(':').is_some_and(|(host, port)| {
            let host_ok = !host.is_empty() && !host.contains([':', '/', ' ', '[']);
            host_ok && port.parse::<u16>().is_ok_and(|port| port != 0)
        });
    if well_formed {
        return Ok(());
    }
    Err(StartError::Address {
        what: "seed",
        value: seed.to_owned(),
        expected: "HOST:PORT, such as 10.0.0.1:7946",
    })
}

/// Resolves all names at the same time, so that a slow one does not cost the others their time.
async fn look_up(host: &Host, seeds: &[String], limit: Duration) -> Found {
    let (mut results, mut lookups) = (BTreeMap::new(), JoinSet::new());
    for (at, seed) in seeds.iter().cloned().enumerate() {
        if let Ok(addr) = seed.parse() {
            results.insert(at, Ok(vec![addr]));
            continue;
        }
        let host = host.clone();
        lookups.spawn(async move {
            let result = timeout(limit, host.resolve(&seed)).await;
            (at, result.unwrap_or_else(|late| Err(late.into())))
        });
    }
    // A lookup is only cancelled when the runtime shuts down.
    while let Some(Ok((at, result))) = lookups.join_next().await {
        results.insert(at, result);
    }
    let (mut found, mut seen) = (Found::default(), BTreeSet::new());
    for (at, result) in results {
        found.names.push((seeds[at].clone(), result.as_ref().cloned().unwrap_or_default()));
        match result {
            Ok(mut addrs) => {
                addrs.sort_unstable(); // name servers rotate them
                found.addrs.extend(addrs.into_iter().filter(|&addr| seen.insert(addr)));
            }
            Err(error) => drop(found.unresolved.insert(seeds[at].clone(), error.to_string())),
        }
    }
    found
}

/// Somebody waits for the first lookup.
const FIRST_LOOKUP_LIMIT: Duration = Duration::from_secs(2);
/// Enough for the resolver to give up on two name servers and ask a third.
const LOOKUP_LIMIT: Duration = Duration::from_secs(12);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);
