//! A gateway's part in the pool: which sites there are, and the route to each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::io::Command;
use tidings_proto::limits::WRITES_PER_COMMAND_MAX;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::error::{Fault, SiteError};
use super::listing::{Counts, PoolMember, Site};
use super::message::{GATEWAYS_MAX, Request};
use super::planted::Bug;
use super::records::{self, Claim, Records};
use super::route::{Candidate, Dialer, Lease, Route};
use super::shown::Shown;
use super::tasks::Tasks;
use crate::driver::Handle;
use crate::members::Member;
use crate::mutex::locked;

pub(super) struct Pool {
    /// The second node of the gateway.
    pub(super) node: Handle,
    pub(super) site: String,
    pub(super) standing: Arc<Shown<Standing>>,
    /// The members of this site, for the heartbeats.
    pub(super) counts: Mutex<Counts>,
    tasks: Arc<Tasks>,
    routes: Mutex<BTreeMap<String, Arc<Route>>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Standing {
    /// Why this gateway serves nothing.
    pub(super) obstacle: Option<String>,
    /// Why the pool does not accept it. It still serves its kept prefixes.
    pub(super) rejection: Option<String>,
    /// The keys that identify this cluster.
    pub(super) identities: BTreeSet<String>,
    pub(super) records: Records,
}

impl Pool {
    pub(super) fn new(node: Handle, site: &str, tasks: Arc<Tasks>) -> Pool {
        let (obstacle, (identities, records)) = (Some("it is starting".into()), Default::default());
        let standing = Standing { obstacle, rejection: None, identities, records };
        let standing = Arc::new(Shown::new(standing));
        let (counts, routes) = Default::default();
        Pool { node, site: site.to_owned(), standing, counts, tasks, routes }
    }

    /// The route to a site, by its name in lower case.
    pub(super) fn lease(&self, site: &str) -> Result<Lease, SiteError> {
        let (obstacle, is_bound, is_removed) = self.standing.read(|it| {
            let Records { bound, removed, .. } = &it.records;
            (it.obstacle.clone(), bound.contains_key(site), removed.contains(site))
        });
        let me = self.node.name();
        let (fault, reason) = match obstacle {
            Some(why) => (Fault::Unreachable, format!("the gateway {me} does not serve: {why}")),
            None if is_bound => return Ok(self.route(site).lease()),
            None if is_removed => (Fault::Removed, "it was removed".to_owned()),
            None if self.node.members().healthy().any(|it| is_of(it, site)) => {
                (Fault::Unreachable, "its gateways have not registered it yet".to_owned())
            }
            None => (Fault::Unknown, format!("the gateway {me} knows no such site")),
        };
        Err(SiteError::new(site, fault, reason))
    }

    /// The own site first, then the others by their round trip.
    pub(super) async fn list(&self, asks_each: bool) -> Vec<Site> {
        let (records, members) = (self.standing.read(|it| it.records.clone()), self.node.members());
        let mut sites: BTreeMap<String, Site> = BTreeMap::new();
        for name in records.bound.values().map(|claim| &claim.name).chain([&self.site]) {
            let (gateways, round_trip, members, fault) = Default::default();
            let site = Site { name: name.clone(), gateways, round_trip, members, fault };
            sites.entry(name.to_ascii_lowercase()).or_insert(site);
        }
        for member in members.iter().filter(|it| members.get(&it.name) == Some(*it)) {
            let site = sites.get_mut(&site_of(member).to_ascii_lowercase());
            if let Some(site) = site.filter(|site| site.gateways.len() < GATEWAYS_MAX) {
                let Member { id, name, addr, status, .. } = member.clone();
                let is_namesake = is_namesake(member, &records);
                site.gateways.push(PoolMember {
                    id,
                    name,
                    addr,
                    status,
                    is_namesake,
                    coordinate: None,
                });
            }
        }
        self.estimate(&mut sites).await;
        let mut own = sites.remove(&self.site.to_ascii_lowercase()).expect("inserted above");
        (own.members, own.round_trip) = (asks_each.then(|| *locked(&self.counts)), None);
        if asks_each {
            self.survey(&mut sites).await;
        }
        let mut others = Vec::from_iter(sites.into_values());
        others.sort_by_key(|site| site.round_trip.unwrap_or(Duration::MAX));
        [own].into_iter().chain(others).collect()
    }

    /// Frees the name of a site whose gateways do not answer.
    pub(super) async fn remove(&self, site: &str) -> Result<(), SiteError> {
        let refused = |reason: String| SiteError::new(site, Fault::Refused, reason);
        let is_own = |it: &Standing| {
            let claim = it.records.bound.get(site);
            claim.is_some_and(|claim| it.identities.contains(&claim.identity))
        };
        if self.standing.read(is_own) || self.lease(site)?.link().await.is_ok() {
            return Err(refused("one of its gateways answers: stop them all first".to_owned()));
        }
        let (records, members) = (self.standing.read(|it| it.records.clone()), self.node.members());
        let present = || members.iter().filter(|it| is_present(it) && is_of(it, site));
        // Only this gateway may be cut off from it.
        if let Some(Member { name, .. }) = present().find(|it| !is_namesake(it, &records)) {
            let advice = "stop it, and try again once `tidings sites` says that it has failed";
            return Err(refused(format!("the pool takes {name} to be alive: {advice}")));
        }
        let before = records.bound.get(site).cloned();
        let rivals = records.rivals.iter().filter(|it| it.name.eq_ignore_ascii_case(site));
        let abandoned = rivals.filter(|claim| !present().any(|it| may_hold(it, claim)));
        let claims = before.iter().chain(abandoned).take(WRITES_PER_COMMAND_MAX);
        let writes = claims.map(Claim::removal).collect();
        let write = Command::Write { keyspace: records::KEYSPACE.to_owned(), writes };
        self.node.command(write).await.map_err(|error| refused(error.to_string()))?;
        let shown = self.standing.until(|it| it.records.bound.get(site) != before.as_ref());
        timeout(SHOWN_WAIT, shown).await.map_err(|_| {
            SiteError::new(site, Fault::OutcomeUnknown, "the removal has not taken effect yet")
        })
    }

    /// The sites that this gateway has failed to reach, or whose gateways are all gone.
    pub(super) fn unreachable(&self) -> BTreeMap<String, String> {
        let (records, members) = (self.standing.read(|it| it.records.clone()), self.node.members());
        let present = members.iter().filter(is_present).filter(|it| !is_namesake(it, &records));
        let present = BTreeSet::from_iter(present.map(|it| site_of(it).to_ascii_lowercase()));
        let routes = locked(&self.routes);
        let others = records.bound.into_keys().filter(|it| !it.eq_ignore_ascii_case(&self.site));
        let fault = |site: String| {
            let gone = || (!present.contains(&site)).then(|| "no gateway of it is alive".into());
            let reason = routes.get(&site).and_then(|route| route.fault()).or_else(gone)?;
            Some((site, reason))
        };
        others.filter_map(fault).collect()
    }

    /// The live gateways whose cluster has the name of another one.
    pub(super) fn namesakes(&self) -> Vec<String> {
        let members = self.node.members();
        self.standing.read(|it| {
            let namesakes = members.healthy().filter(|member| is_namesake(member, &it.records));
            namesakes.map(|member| member.name.clone()).collect()
        })
    }

    fn route(&self, site: &str) -> Arc<Route> {
        let mut routes = locked(&self.routes);
        if let Some(route) = routes.get(site) {
            return Arc::clone(route);
        }
        self.standing.read(|it| routes.retain(|known, _| it.records.bound.contains_key(known)));
        let shared = self.node.shared();
        let (mirror, standing, name) =
            (Arc::clone(&shared.mirror), Arc::clone(&self.standing), site.to_owned());
        let candidates = Box::new(move || {
            let claim = standing.read(|it| it.records.bound.get(&name).cloned());
            let (Some(claim), members) = (claim, mirror.members()) else { return Vec::new() };
            let may_have_it = |it: &&Member| {
                is_of(it, &name) && (may_hold(it, &claim) || Bug::IgnoresIdentity.is_planted())
            };
            let candidate = |it: &Member| {
                let (site, identity) = (name.clone(), claim.identity.clone());
                (Candidate { name: it.name.clone(), addr: it.addr, site, identity }, it.status)
            };
            members.iter().filter(may_have_it).map(candidate).collect()
        });
        let (streams, tasks) = (Arc::clone(&shared.streams), Arc::clone(&self.tasks));
        let route = Route::new(Dialer {
            streams,
            tasks,
            compresses: shared.compresses,
            me: shared.name.clone(),
            candidates,
        });
        routes.insert(site.to_owned(), Arc::clone(&route));
        route
    }

    async fn estimate(&self, sites: &mut BTreeMap<String, Site>) {
        let gateways = sites.values().flat_map(|site| &site.gateways);
        let (me, ids) = (self.node.id(), Vec::from_iter(gateways.map(|it| it.id)));
        let estimates = self.node.query(move |view, _| {
            let estimate = |id| (id, (view.rtt(me, id).map(|it| it.estimate), view.coordinate(id)));
            BTreeMap::from_iter(ids.into_iter().map(estimate))
        });
        let estimates = estimates.await.unwrap_or_default(); // the pool's node has ended
        for (name, site) in sites {
            let nearest = site.gateways.iter().filter_map(|it| estimates.get(&it.id)?.0).min();
            let measured = locked(&self.routes).get(name).and_then(|route| route.round_trip());
            site.round_trip = measured.or(nearest);
            for gateway in &mut site.gateways {
                gateway.coordinate = estimates.get(&gateway.id).and_then(|(_, place)| *place);
            }
        }
    }

    /// Asks all sites at once.
    async fn survey(&self, sites: &mut BTreeMap<String, Site>) {
        let mut pings = JoinSet::new();
        for name in sites.keys().cloned() {
            let lease = self.lease(&name).map_err(|error| error.reason);
            pings.spawn(async move { (name, async { ping(lease?).await }.await) });
        }
        for (name, result) in pings.join_all().await {
            let site = sites.get_mut(&name).expect("each ping is for a site");
            match result {
                Ok((time, counts)) => (site.round_trip, site.members) = (Some(time), Some(counts)),
                Err(reason) => site.fault = Some(reason),
            }
        }
    }
}

async fn ping(lease: Lease) -> Result<(Duration, Counts), String> {
    let asked = async {
        loop {
            let (link, began) = (lease.link().await?, Instant::now());
            let mut channel = link.open().map_err(|_| "its gateway is busy")?;
            let is_sent = channel.send(&Request::Ping.encode()).await.is_ok();
            if is_sent && channel.receive().await.is_ok() {
                return Ok((began.elapsed(), link.counts()));
            }
            lease.replaced(&link).await;
        }
    };
    timeout(PING_MAX, asked).await.unwrap_or_else(|_| Err("its gateways do not answer".to_owned()))
}

/// Where the pool requires signatures, the certificate of a member proves this.
fn site_of(member: &Member) -> &str {
    member.name.rsplit_once('.').map_or("", |(_, site)| site)
}

pub(super) fn is_of(member: &Member, site: &str) -> bool {
    site_of(member).eq_ignore_ascii_case(site)
}

pub(super) fn is_namesake(member: &Member, records: &Records) -> bool {
    let claim = records.bound.get(&site_of(member).to_ascii_lowercase());
    claim.is_some_and(|claim| !may_hold(member, claim))
}

/// One that has just started has no tag yet. It refuses links unless it has the identity.
fn may_hold(member: &Member, claim: &Claim) -> bool {
    member.tag(IDENTITY_TAG).is_none_or(|own| own.split(' ').any(|key| key == claim.identity))
}

fn is_present(member: &&Member) -> bool {
    member.status.is_live()
}

/// The tag in which a member of the pool names the keys of its cluster, separated by blanks.
pub(super) const IDENTITY_TAG: &str = "identity";
const PING_MAX: Duration = Duration::from_millis(2900);
const SHOWN_WAIT: Duration = Duration::from_secs(5);
