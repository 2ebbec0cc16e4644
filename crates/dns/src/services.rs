//! Finds the instances of a service or a prepared query, and offers their records.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tidings::services::lookup::CutOff;
use tidings::services::{PackedInstance, PackedListing};
use tidings::{Node, Stopped};
use tidings_server::acl::Rights;
use tidings_server::config::dns::DnsAnswers;
use tidings_server::prepared::{Outcome, Queries, QueryError};

use super::directory::{Directory, doubtful_hosts};
use super::names::Domain;
use super::offer::{Offer, rank};
use super::offers::{Basis, Offers, Topic};
use super::records::{Found, Instances, Question};

pub(super) struct Services {
    pub(super) directory: Directory,
    pub(super) queries: Arc<Queries>,
    /// Chooses the records of truncated replies. It differs between agents, which spreads the load.
    pub(super) seed: u64,
    offers: Offers,
    site: String,
    ttl_rules: Vec<(String, Duration)>,
}

impl Services {
    pub(super) fn new(node: Node, site: &str, settings: &DnsAnswers) -> Services {
        Services {
            seed: rank(0, &node.name()),
            queries: Queries::new(node.clone(), None, site),
            directory: Directory::new(node, settings.only_passing),
            offers: Offers::new(),
            site: site.to_owned(),
            ttl_rules: settings.service_ttl.clone(),
        }
    }

    /// The records of the healthy instances, if there are any.
    pub(super) fn offer(
        &self,
        asked: Question<'_>,
        service: &str,
        tag: Option<&str>,
        listing: &Arc<PackedListing>,
        rights: &Rights,
    ) -> Result<Option<Arc<Offer>>, CutOff> {
        let topic = Topic::new(asked, None);
        let basis = Basis::of_service(listing, rights);
        if let Some(offer) = self.offers.get(&topic, &basis) {
            return Ok(Some(offer));
        }

        let port = asked.domain.port(asked.name);
        let chosen = self.directory.choose(listing, tag, port.as_deref(), rights)?;
        let mut all = chosen.offered();
        if all.is_empty() {
            return Ok(None);
        }
        let held_back = chosen.held_back();
        if asked.needs_held_back(&all, &held_back) {
            all = held_back;
        }

        let ambiguous = match self.is_own(asked.domain.site()) {
            true => self.directory.ambiguous_hosts(&all),
            false => doubtful_hosts(&all),
        };
        let instances = Instances { all, distances: HashMap::new(), ambiguous, port };
        let offer = asked.offer(instances, self.ttl_of(service), self.seed);
        Ok(Some(self.offers.keep(topic, basis, Arc::new(offer))))
    }

    /// The records of a query to which an alias leads. If they need a first copy from another site,
    /// they are left out, because all other clients would wait too.
    pub(super) async fn behind_alias(
        &self,
        question: Question<'_>,
        name: &str,
    ) -> Result<Option<Found>, CutOff> {
        let outcome = tokio::select! {
            biased;
            outcome = self.run(question.domain, name) => outcome,
            () = std::future::ready(()) => return Ok(None),
        };
        match outcome {
            Ok(outcome) => Ok(self.records(question, outcome, None).await.ok()),
            Err(QueryError::CutOff) => Err(CutOff),
            Err(_) => Ok(None),
        }
    }

    /// Runs a prepared query. This waits only for another site.
    pub(super) async fn run(&self, domain: &Domain, name: &str) -> Result<Outcome, QueryError> {
        let rights = |site: &str| match self.is_own(site) {
            true => self.directory.rights(),
            false => self.directory.rights_in(site),
        };
        self.queries.run(domain.site(), name, &rights).await
    }

    pub(super) async fn records(
        &self,
        question: Question<'_>,
        outcome: Outcome,
        client: Option<IpAddr>,
    ) -> Result<Found, Stopped> {
        let origin = self.queries.origin(&outcome, None, client);
        let Outcome { query, site, instances, held_back, .. } = outcome;
        let all =
            if question.needs_held_back(&instances, &held_back) { held_back } else { instances };
        let ttl = query.ttl().unwrap_or_else(|| self.ttl_of(&query.service.name.to_lowercase()));

        let topic = Topic::new(question, origin);
        let basis = Basis::Query { instances: all.clone(), ttl };
        if let Some(offer) = self.offers.get(&topic, &basis) {
            return Ok(question.offered(offer));
        }

        let shared = Topic::shared(question, origin, &all);
        if let Some(offer) = self.offers.get(&shared, &basis) {
            return Ok(question.offered(offer));
        }

        let distances = match origin {
            Some(origin) => self.queries.distances(origin, &all).await?,
            None => HashMap::new(),
        };
        let ambiguous = match self.is_own(&site) {
            true => self.directory.ambiguous_hosts(&all),
            false => doubtful_hosts(&all),
        };

        let there = Question { domain: &question.domain.in_site(&site), ..question };
        let instances = Instances { all: all.to_vec(), distances, ambiguous, port: None };
        let offer = Arc::new(there.offer(instances, ttl, self.seed));
        if !all.iter().any(|instance| may_name_a_query(instance)) {
            self.offers.keep(shared, basis.clone(), Arc::clone(&offer));
        }
        Ok(question.offered(self.offers.keep(topic, basis, offer)))
    }

    /// The rule with the service's own name applies, or else that with the longest prefix of it.
    pub(super) fn ttl_of(&self, service: &str) -> Duration {
        let closeness = |pattern: &str| match pattern.strip_suffix('*') {
            Some(prefix) => service.starts_with(prefix).then_some(prefix.len()),
            None => (pattern == service).then_some(usize::MAX),
        };
        let matching =
            self.ttl_rules.iter().filter_map(|(pattern, ttl)| Some((closeness(pattern)?, *ttl)));
        matching.max_by_key(|(closeness, _)| *closeness).map_or(Duration::ZERO, |(_, ttl)| ttl)
    }

    fn is_own(&self, site: &str) -> bool {
        site.eq_ignore_ascii_case(&self.site)
    }
}

/// An address that is the asked name stands for the node. Its record then fits no other name.
fn may_name_a_query(instance: &PackedInstance) -> bool {
    let mut labels = instance.service.endpoint().address.split('.');
    labels.any(|label| label.eq_ignore_ascii_case("query"))
}

#[cfg(test)]
mod tests;
