//! Finds the services and nodes of other sites in this agent's copies of them.
//!
//! During an outage the last copy answers. Without one the answer is SERVFAIL, and never that the
//! name does not exist.

use std::sync::Arc;

use hickory_proto::rr::Name;
use tidings::services::PackedInstance;
use tidings::sites::{CopyReader, Fault, SiteError, Topic};
use tidings_server::acl::{Resource, Rights};

use super::directory::Directory;
use super::names::{Domain, Subject, readings};
use super::offer::Offer;
use super::records::Question;
use super::services::Services;

/// A name in another site, with the copies that can answer it.
pub(super) struct Abroad {
    /// It writes the names of that site.
    pub(super) domain: Domain,
    rights: Arc<Rights>,
    /// In the order of their precedence.
    readings: Vec<(Reading, Result<CopyReader, SiteError>)>,
}

enum Reading {
    Service {
        name: String,
        tag: Option<String>,
    },
    Node,
    /// A name without records, which exists if the site does.
    Branch,
}

pub(super) enum Finding {
    Instances(Arc<Offer>),
    /// It stands for its host.
    Node(Arc<PackedInstance>),
    Branch,
    Nothing,
    Outage,
}

impl Abroad {
    /// `None` unless the name may be one of another site.
    pub(super) fn open(directory: &Directory, domain: &Domain, name: &Name) -> Option<Abroad> {
        let sites = Some(&directory.sites).filter(|sites| sites.is_used())?;
        let (domain, subject) = domain.elsewhere(name)?;
        let site = domain.site();
        let rights = directory.rights_in(site);
        let service = |tag: Option<&str>, name: &str| {
            let reading = Reading::Service { name: name.to_owned(), tag: tag.map(str::to_owned) };
            let is_visible = rights.may_read(Resource::Service, name);
            is_visible.then(|| (reading, Topic::Service(name.to_owned())))
        };
        // No node has the empty name, so its copy only tells whether the site exists.
        let branch = || (Reading::Branch, Topic::Node(String::new()));
        let wanted = match subject {
            Subject::Protocol { service: name, tag } => {
                Vec::from_iter(service(tag.as_deref(), &name))
            }
            Subject::Service(labels) => {
                let all = readings(&labels).take(READINGS_MAX);
                let is_protocol = labels.starts_with('_') && !labels.contains('.');
                let all = all.filter_map(|(tag, name)| service(tag, name));
                all.chain(is_protocol.then(branch)).collect()
            }
            Subject::Node(name) if rights.may_read(Resource::Node, &name) => {
                vec![(Reading::Node, Topic::Node(name))]
            }
            Subject::Node(_) | Subject::Query(_) => Vec::new(),
            Subject::Domain | Subject::Branch | Subject::Tag(_) | Subject::Address(_) => {
                vec![branch()]
            }
        };
        let open = |(reading, topic)| (reading, sites.copy(site, topic));
        let readings = wanted.into_iter().map(open).collect();
        Some(Abroad { domain, rights, readings })
    }

    /// Whether the answer needs no waiting.
    pub(super) fn is_settled(&self) -> bool {
        self.copies().all(|copy| copy.now().is_settled())
    }

    /// The copies are fetched at the same time, so this takes as long as the slowest.
    pub(super) async fn settle(&self) {
        for copy in self.copies() {
            copy.settled().await;
            if !copy.now().is_settled() {
                return;
            }
        }
    }

    pub(super) fn find(&self, services: &Services, question: Question<'_>) -> Finding {
        for (reading, copy) in &self.readings {
            let held = copy.as_ref().map(CopyReader::now).map_err(SiteError::clone);
            let listing = match held.and_then(|it| Ok(Arc::clone(it.usable(true)?.listing()))) {
                Ok(listing) => listing,
                Err(error) if is_absence(&error) => continue,
                Err(_) => return Finding::Outage,
            };
            match reading {
                Reading::Branch => return Finding::Branch,
                Reading::Node => {
                    let is_visible = |it: &&Arc<PackedInstance>| {
                        self.rights.may_read(Resource::Node, &it.host.name)
                    };
                    if let Some(node) = listing.instances.iter().find(is_visible) {
                        return Finding::Node(Arc::clone(node));
                    }
                }
                Reading::Service { name, tag } => {
                    let offer =
                        services.offer(question, name, tag.as_deref(), &listing, &self.rights);
                    match offer {
                        Ok(Some(offer)) => return Finding::Instances(offer),
                        Ok(None) => {}
                        Err(_) => return Finding::Outage,
                    }
                }
            }
        }
        Finding::Nothing
    }

    fn copies(&self) -> impl Iterator<Item = &CopyReader> {
        self.readings.iter().flat_map(|(_, copy)| copy)
    }
}

/// Whether the name does not exist, as opposed to an outage.
pub(super) fn is_absence(error: &SiteError) -> bool {
    matches!(error.fault, Fault::Unknown | Fault::Removed | Fault::Denied)
}

/// Each reading of a name with dots costs a copy. Further ones are not tried.
const READINGS_MAX: usize = 4;
