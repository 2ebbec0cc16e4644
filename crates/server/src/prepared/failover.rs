//! Runs a query over several sites: its home first, and then those of its fail-over in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tidings::sites::{Content, CopyReader, Fault, SiteError, Topic};
use tokio::time::{Instant, timeout_at};

use super::table::QUERIES_MAX;
use super::{Asker, Definition, Outcome, Queries, QueryError, Table};
use crate::acl::Resource;

/// The queries of other sites, each with the copy from which they were read.
pub(super) type ForeignTables = Mutex<BTreeMap<String, (Weak<Content>, Arc<Table>)>>;

/// One run of a query.
struct Search<'a> {
    queries: &'a Queries,
    query: &'a Arc<Definition>,
    asker: Asker<'a>,
    home: &'a str,
    deadline: Instant,
    /// The known sites that it has looked at.
    tried: usize,
    /// That of the last site that has answered.
    empty: Outcome,
    /// The first instances from an old copy, or from behind a cut.
    old: Option<Outcome>,
    /// Why the first site that may have instances has not answered.
    outage: Option<QueryError>,
}

impl Queries {
    /// An old copy counts, because a query is needed most while its home is down.
    pub(super) async fn foreign_table(
        &self,
        site: &str,
        asker: Asker<'_>,
    ) -> Result<Arc<Table>, QueryError> {
        if asker(site).is_empty() {
            return Err(QueryError::Denied("a policy"));
        }
        let copy = self.node.sites().copy(site, Topic::Queries).map_err(QueryError::Site)?;
        let held = copy.settled().await;
        let content = held.usable(true).map_err(QueryError::Site)?;
        let mut tables = self.foreign.lock();
        let (source, table) = tables.entry(site.to_ascii_lowercase()).or_default();
        if source.as_ptr() != Arc::as_ptr(content) {
            // Agents that create queries at the same time can exceed the limit a little.
            let stored = content.below(b"").take(2 * QUERIES_MAX);
            (*source, *table) =
                (Arc::downgrade(content), Arc::new(table.next(content.index, stored)));
        }
        let table = Arc::clone(table);
        tables.retain(|_, (source, _)| source.strong_count() > 0);
        Ok(table)
    }

    pub(super) async fn run_across(
        &self,
        home: &str,
        query: &Arc<Definition>,
        asker: Asker<'_>,
        began: Instant,
    ) -> Result<Outcome, QueryError> {
        let (deadline, empty) = (began + PATIENCE, Outcome::empty(query, home));
        let (tried, old, outage) = Default::default();
        Search { queries: self, query, asker, home, deadline, tried, empty, old, outage }
            .run()
            .await
    }
}

impl Search<'_> {
    async fn run(mut self) -> Result<Outcome, QueryError> {
        // These copies are ready when the home loses its last instance.
        let known = std::pin::pin!(self.nearest()).poll(&mut Context::from_waker(Waker::noop()));
        let nearest = if let Poll::Ready(Ok(nearest)) = known { nearest } else { Arc::default() };
        self.others(&nearest).iter().take(READY_MAX).for_each(|site| drop(self.open(site)));
        if let Some(found) = self.look(self.home, self.open(self.home)).await? {
            return Ok(found);
        }
        let nearest = self.nearest().await.unwrap_or_else(|error| {
            self.outage.get_or_insert(QueryError::Site(error));
            Arc::default()
        });
        let others = self.others(&nearest);
        let copies = Vec::from_iter(others.iter().map(|site| self.open(site)));
        for (site, copy) in others.iter().zip(copies) {
            if let Some(found) = self.look(site, copy).await? {
                return Ok(found);
            }
        }
        match (self.old, self.outage) {
            (Some(old), _) => Ok(old),
            (None, Some(error)) => Err(error),
            (None, None) => Ok(Outcome { failovers: self.tried.saturating_sub(1), ..self.empty }),
        }
    }

    /// All sites by their round trip from here, if the query asks for that.
    async fn nearest(&self) -> Result<Arc<[String]>, SiteError> {
        if self.query.service.failover.nearest_n == 0 {
            return Ok(Arc::default());
        }
        let sites = self.queries.node.sites();
        timeout_at(self.deadline, sites.nearest()).await.map_err(|_| late(&self.queries.site))?
    }

    fn others(&self, nearest: &[String]) -> Vec<String> {
        let failover = &self.query.service.failover;
        let is_other = |site: &&String| !site.eq_ignore_ascii_case(self.home);
        let nearest = nearest.iter().filter(is_other).take(failover.nearest_n.into());
        let (all, mut seen) =
            (nearest.chain(failover.datacenters.iter().filter(is_other)), BTreeSet::new());
        all.filter(|site| seen.insert(site.to_ascii_lowercase())).cloned().collect()
    }

    /// `None` for this agent's own site, and where the client may not read the service.
    fn open(&self, site: &str) -> Option<Result<CopyReader, SiteError>> {
        let name = &self.query.service.name;
        let is_wanted =
            !self.queries.is_own(site) && (self.asker)(site).may_read(Resource::Service, name);
        is_wanted.then(|| self.queries.node.sites().copy(site, Topic::Service(name.to_lowercase())))
    }

    /// Returns the instances of a site that answers and has some, and takes note of all else.
    async fn look(
        &mut self,
        site: &str,
        copy: Option<Result<CopyReader, SiteError>>,
    ) -> Result<Option<Outcome>, QueryError> {
        let mut outcome = Outcome::empty(self.query, site);
        let fault = match copy {
            Some(Ok(copy)) => self.read(&copy, &mut outcome).await.err(),
            Some(Err(error)) => Some(error),
            None if self.queries.is_own(site) => {
                match self.queries.run_here(self.query, self.asker) {
                    Err(QueryError::CutOff) => {
                        self.outage.get_or_insert(QueryError::CutOff);
                    }
                    found => outcome = found?,
                }
                None
            }
            None => {
                outcome.is_filtered = true;
                None
            }
        };
        outcome.failovers = self.tried;
        match fault {
            None if outcome.instances.is_empty() => self.empty = outcome,
            None if !outcome.is_last_known => return Ok(Some(outcome)),
            Some(SiteError { fault: Fault::Unknown | Fault::Removed, .. }) => return Ok(None),
            Some(SiteError { fault: Fault::Denied, .. }) => {}
            Some(error) if outcome.instances.is_empty() => {
                self.outage.get_or_insert(QueryError::Site(error));
            }
            None | Some(_) => self.old = self.old.take().or(Some(outcome)),
        }
        self.tried += 1;
        Ok(None)
    }

    /// An old copy gives both its instances and an error.
    async fn read(&self, copy: &CopyReader, outcome: &mut Outcome) -> Result<(), SiteError> {
        let held =
            timeout_at(self.deadline, copy.settled()).await.map_err(|_| late(&outcome.site))?;
        let (listing, rights) = (held.usable(true)?.listing(), (self.asker)(&outcome.site));
        let selected = self.queries.selections.select(&self.query.service, listing, &rights);
        outcome.instances = selected.instances;
        outcome.held_back = selected.held_back;
        outcome.is_filtered = selected.is_filtered;
        outcome.age = held.age();
        if selected.last_known.is_err() {
            let why = "its gateway may be isolated from the members concerned";
            return Err(SiteError::new(&outcome.site, Fault::Unreachable, why));
        }
        held.fault.map_or(Ok(()), Err)
    }
}

fn late(site: &str) -> SiteError {
    SiteError::new(site, Fault::Unreachable, "its answer has not arrived yet")
}

/// For all sites together. A site that has not answered by then counts as unreachable.
const PATIENCE: Duration = Duration::from_millis(3800);
/// Copies of further sites are opened only when the home has no instance.
const READY_MAX: usize = 3;
