//! The records of the agent's domains, and the reverse names of the cluster's addresses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::name::{NS, PTR};
use hickory_proto::rr::rdata::{SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use tidings::Node;
use tidings::members::ConnectionState;
use tidings::services::lookup::CutOff;
use tidings_server::acl::{Acl, Resource};
use tidings_server::config::dns::DnsAnswers;
use tidings_server::prepared::Queries;
use tokio::sync::watch;

use super::addresses::Addresses;
use super::directory::{Machine, sees};
use super::names::{Domain, Subject, readings};
use super::offer::Offer;
use super::records::{Found, Question, address, seconds, text};
use super::reply::{Answer, last_alias, leads_to_address};
use super::services::Services;
use super::sites::{Abroad, Finding};

pub struct Zone {
    pub(super) services: Services,
    /// The main domain comes first.
    domains: Vec<Domain>,
    settings: DnsAnswers,
    /// The `datacenter` of most members, while this agent has another.
    pub(super) foreign_site: Option<watch::Receiver<Option<String>>>,
}

/// Where a chain of aliases ends.
enum End {
    Inside,
    Service(Name, Arc<Offer>),
    Outside(Name),
    /// The first copy from its site is on its way.
    Abroad(Name),
    /// It is too long, or leads behind a cut or to a site that does not answer.
    Failure,
}

impl Zone {
    pub fn new(node: Node, datacenter: &str, settings: DnsAnswers) -> io::Result<Zone> {
        let domain = |name: &String| {
            let invalid = || io::Error::other(format!("{name:?}: expected a domain"));
            Domain::new(name, datacenter).ok_or_else(invalid)
        };
        let names = [&settings.domain].into_iter().chain(&settings.alt_domain);
        let domains = names.map(domain).collect::<io::Result<_>>()?;
        let services = Services::new(node, datacenter, &settings);
        Ok(Zone { services, domains, settings, foreign_site: None })
    }

    /// With ACLs, a name exists only if the token for DNS may read it.
    pub fn under(mut self, acl: Option<Arc<Acl>>, queries: Arc<Queries>) -> Zone {
        (self.services.directory.acl, self.services.queries) = (acl, queries);
        self
    }

    /// Whether the name asks for instances in this agent's site, although it has joined another.
    pub(super) fn is_misplaced(&self, name: &Name) -> bool {
        self.foreign_site.as_ref().is_some_and(|site| site.borrow().is_some())
            && self.domain_of(name).is_some_and(|domain| domain.names_instances_in_site(name))
    }

    fn node_name(&self) -> &str {
        self.services.directory.node.name()
    }

    /// `None` if the name is for another server. With `recursion`, so are unknown reverse names.
    pub(super) async fn answer(&self, asked: &Query, recursion: bool) -> Option<Answer> {
        let (name, kind) = (&asked.name, asked.query_type);
        let own_domain = self.domain_of(name);
        let domain = own_domain.unwrap_or(&self.domains[0]);
        let question = Question { name, domain, kind };
        let found = match own_domain {
            Some(_) => match self.find(question).await {
                Ok(found) => found,
                Err(CutOff) => return Some(Answer::error(ResponseCode::ServFail)),
            },
            None => {
                let network = name.parse_arpa_name().ok()?;
                let is_address = network.prefix_len() == network.max_prefix_len();
                match self.services.directory.owner(network) {
                    Some((owner, kind)) if is_address => {
                        let pointer = domain.name_of(&owner, kind).map(|to| RData::PTR(PTR(to)));
                        Some(question.found(pointer, Duration::ZERO))
                    }
                    _ if recursion => return None,
                    owner => owner.map(|_| Found::default()),
                }
            }
        };
        Some(self.conclude(found, question, own_domain).await)
    }

    /// `None` unless the name may be one of another site.
    pub(super) fn abroad(&self, name: &Name) -> Option<Abroad> {
        Abroad::open(&self.services.directory, self.domain_of(name)?, name)
    }

    /// Answers with what the copies have now.
    pub(super) async fn answer_abroad(&self, asked: &Query, abroad: &Abroad) -> Answer {
        let question =
            Question { name: &asked.name, domain: &abroad.domain, kind: asked.query_type };
        match self.find_abroad(question, abroad) {
            Ok(found) => self.conclude(found, question, Some(&abroad.domain)).await,
            Err(code) => Answer::error(code),
        }
    }

    fn find_abroad(
        &self,
        question: Question<'_>,
        abroad: &Abroad,
    ) -> Result<Option<Found>, ResponseCode> {
        Ok(match abroad.find(&self.services, question) {
            Finding::Outage => return Err(ResponseCode::ServFail),
            Finding::Nothing => None,
            Finding::Branch => Some(Found::default()),
            Finding::Node(it) => {
                let (addresses, tags) = (Addresses::of_host(&it.host), it.host.tags.clone());
                Some(self.machine(question, Machine { addresses, tags }))
            }
            Finding::Instances(offer) => Some(question.offered(offer)),
        })
    }

    /// Waits for the copies to which the aliases of an answer lead, and adds their addresses.
    pub(super) async fn complete_abroad(&self, mut answer: Answer, kind: RecordType) -> Answer {
        for _ in 0..ALIASES_MAX {
            let Some(alias) = answer.awaited.take() else { return answer };
            if let Some(abroad) = self.abroad(&alias) {
                abroad.settle().await;
                if !abroad.is_settled() {
                    break;
                }
            }
            answer = self.resolve_alias(answer, Some(alias), kind).await;
        }
        Answer::error(ResponseCode::ServFail)
    }

    pub(super) async fn conclude(
        &self,
        found: Option<Found>,
        Question { domain, kind, .. }: Question<'_>,
        own_domain: Option<&Domain>,
    ) -> Answer {
        let is_joining = self.services.directory.node.connection() == ConnectionState::Joining;
        let mut answer = match found {
            // Its own instances would pass for all, and get every client.
            Some(Found { offer: Some(_), .. }) if is_joining => {
                Answer::error(ResponseCode::ServFail)
            }
            Some(found) => self.complete(found, kind).await,
            // An agent that has not joined cannot know that a name does not exist.
            None if self.services.directory.node.joined_within(Duration::ZERO).await.is_err() => {
                Answer::error(ResponseCode::ServFail)
            }
            // Neither can one without its token, and resolvers would take a denial for the truth.
            None if self.services.directory.acl().is_some_and(Acl::lacks_dns_token) => {
                Answer::error(ResponseCode::ServFail)
            }
            None => Answer::error(ResponseCode::NXDomain),
        };
        answer.authoritative = answer.code != ResponseCode::ServFail;
        if answer.authoritative && answer.answers.is_empty() && answer.offer.is_none() {
            let ttl = seconds(self.settings.negative_ttl);
            let record = |soa| Record::from_rdata(domain.name.clone(), ttl, soa);
            answer.authority = own_domain.and_then(|domain| self.soa(domain)).map(record);
        }
        answer
    }

    /// One domain may be inside the other.
    pub(super) fn domain_of(&self, name: &Name) -> Option<&Domain> {
        let around = self.domains.iter().filter(|domain| domain.name.zone_of(name));
        around.max_by_key(|domain| domain.name.len())
    }

    /// Adds what aliases and targets lead to (RFC 1034, 4.3.2).
    async fn complete(&self, found: Found, kind: RecordType) -> Answer {
        let Found { answers, offer, unresolved } = found;
        let mut answer = Answer { answers, offer, ..Answer::default() };
        if kind != RecordType::CNAME {
            let alias = last_alias(&answer.answers).cloned();
            answer = self.resolve_alias(answer, alias, kind).await;
        }
        for target in unresolved {
            let mut group = Vec::new();
            match self.follow(Some(target), RecordType::ANY, &mut group).await {
                End::Inside => {}
                End::Outside(name) => answer.outside.push((name, Some(answer.additionals.len()))),
                End::Service(name, offer) if offer.len() <= TARGET_ADDRESSES_MAX => {
                    group.extend(offer.address_records(&name));
                }
                // Each further target could stand for a service as large.
                End::Service(..) => break,
                // The client asks for a target whose addresses are missing.
                End::Abroad(_) => continue,
                End::Failure => continue,
            }
            answer.additionals.push(group);
        }
        answer
    }

    async fn resolve_alias(
        &self,
        mut answer: Answer,
        alias: Option<Name>,
        kind: RecordType,
    ) -> Answer {
        match self.follow(alias, kind, &mut answer.answers).await {
            End::Inside => {}
            End::Service(_, offer) => answer.offer = Some(offer),
            End::Outside(name) => answer.outside.push((name, None)),
            End::Abroad(name) => answer.awaited = Some(name),
            End::Failure => return Answer::error(ResponseCode::ServFail),
        }
        answer
    }

    /// What the target of an alias has, in this site or in another one.
    async fn find_target(&self, question: Question<'_>) -> Result<Option<Found>, End> {
        if let Some(abroad) = self.abroad(question.name) {
            if !abroad.is_settled() {
                return Err(End::Abroad(question.name.clone()));
            }

            let question = Question { domain: &abroad.domain, ..question };
            return self.find_abroad(question, &abroad).map_err(|_| End::Failure);
        }
        self.find(question).await.map_err(|CutOff| End::Failure)
    }

    /// Appends the aliases and addresses that `next` leads to.
    async fn follow(&self, mut next: Option<Name>, kind: RecordType, to: &mut Vec<Record>) -> End {
        for _ in 0..ALIASES_MAX {
            let Some(name) = next else { return End::Inside };
            let Some(domain) = self.domain_of(&name) else { return End::Outside(name) };
            let found = match self.find_target(Question { name: &name, domain, kind }).await {
                Ok(found) => found.unwrap_or_default(),
                Err(end) => return end,
            };
            if let Some(offer) = found.offer {
                return End::Service(name, offer);
            }

            let start = to.len();
            to.extend(found.answers.into_iter().filter(leads_to_address));
            next = last_alias(&to[start..]).cloned();
        }
        next.map_or(End::Inside, |_| End::Failure)
    }

    /// `None` if the name does not exist. One with names below it does (RFC 8020).
    async fn find(&self, question: Question<'_>) -> Result<Option<Found>, CutOff> {
        let directory = &self.services.directory;
        let is_protocol = |tag: &str| tag == "tcp" || directory.has_tag(tag);
        let Some(subject) = question.domain.subject(question.name) else { return Ok(None) };
        let has_children = match subject {
            Subject::Domain => return Ok(Some(self.apex(question))),
            Subject::Address(ip) => {
                return Ok(Some(question.found([address(ip)], self.settings.node_ttl)));
            }
            Subject::Protocol { service, tag } => {
                return self.service(question, &service, tag.as_deref());
            }
            Subject::Service(labels) => {
                for (tag, service) in readings(&labels) {
                    if let Some(found) = self.service(question, service, tag)? {
                        return Ok(Some(found));
                    }
                }
                labels.strip_prefix('_').is_some_and(is_protocol)
                    || directory.has_services_below(&labels)
            }
            Subject::Node(name) => match directory.machine(&name) {
                Some(machine) => return Ok(Some(self.machine(question, machine))),
                None => directory.has_machines_below(&name),
            },
            Subject::Tag(tag) => is_protocol(&tag),
            // Only an alias leads here.
            Subject::Query(name) => {
                return Box::pin(self.services.behind_alias(question, &name)).await;
            }
            Subject::Branch => true,
        };
        Ok(has_children.then(Found::default))
    }

    fn machine(&self, question: Question<'_>, machine: Machine) -> Found {
        let mut all = machine.addresses.map_or_else(Vec::new, |own| question.addresses(own));
        let is_alias = all.iter().any(|data| matches!(data, RData::CNAME(_)));
        if !is_alias || question.kind == RecordType::TXT {
            all.extend(machine.tags.iter().filter_map(|(key, value)| text(key, value)));
        }
        question.found(all, self.settings.node_ttl)
    }

    /// Each agent is the name server of its own view.
    fn apex(&self, question: Question<'_>) -> Found {
        let server = question.domain.name_of(self.node_name(), "node");
        let server = server.filter(|_| {
            self.services.directory.rights().may_read(Resource::Node, self.node_name())
        });
        let mut found =
            question.found(server.clone().map(NS).map(RData::NS), self.settings.node_ttl);
        let soa = question.found(self.soa(question.domain), self.settings.negative_ttl);
        found.answers.extend(soa.answers);
        Found { unresolved: Vec::from_iter(server), ..found }
    }

    fn soa(&self, domain: &Domain) -> Option<RData> {
        let name = |label: &str| domain.name.prepend_label(label).ok();
        let ttl = seconds(self.settings.negative_ttl);
        Some(RData::SOA(SOA::new(name("ns")?, name("hostmaster")?, 1, 3600, 600, 86_400, ttl)))
    }

    fn service(
        &self,
        asked: Question<'_>,
        name: &str,
        tag: Option<&str>,
    ) -> Result<Option<Found>, CutOff> {
        let listing = self.services.directory.catalog.packed(name);
        let rights = self.services.directory.rights();
        Ok(match self.services.offer(asked, name, tag, &listing, &rights)? {
            Some(offer) => Some(asked.offered(offer)),
            None if name == "consul"
                && tag.is_none()
                && asked.domain.port(asked.name).is_none() =>
            {
                self.this_agent(asked, self.services.ttl_of(name))
            }
            None => None,
        })
    }

    /// The service `consul` names Consul's servers. Here, every agent can answer in their place.
    fn this_agent(&self, asked: Question<'_>, ttl: Duration) -> Option<Found> {
        if !sees(&self.services.directory.rights(), "consul", self.node_name()) {
            return None;
        }
        let addr = self.services.directory.node.members().get(self.node_name())?.addr;
        let target = asked.domain.name_of(self.node_name(), "node");
        let target = target.filter(|_| asked.kind == RecordType::SRV);
        let srv = target.clone().map(|target| RData::SRV(SRV::new(1, 1, addr.port(), target)));
        let found = asked.found(srv.into_iter().chain([address(addr.ip().to_canonical())]), ttl);
        Some(Found { unresolved: Vec::from_iter(target), ..found })
    }
}

/// A longer chain of aliases is taken for a loop, and gets SERVFAIL.
const ALIASES_MAX: usize = 8;
/// If a target has more addresses, the client has to ask for them, and for the later targets.
const TARGET_ADDRESSES_MAX: usize = 64;
