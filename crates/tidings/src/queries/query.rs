//! A query as the asker describes it: its content, its limits, and the members that it is for.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{NAME_BYTES_MAX, OPEN_MAX, PAYLOAD_BYTES_MAX, TIMEOUT_MAX};
use crate::members::{Member, Members, NodeId, Status};
use crate::services::Catalog;

/// What to ask, and whom. It is for all members that have not left, this node included, unless
/// filters narrow it. A member has to pass all filters.
#[derive(Clone)]
#[must_use = "a query does nothing until it is given to `Queries::ask`"]
pub struct Query {
    pub(super) name: String,
    pub(super) payload: Vec<u8>,
    pub(super) timeout: Duration,
    nodes: BTreeSet<String>,
    services: Vec<String>,
    filters: Vec<Filter>,
}

type Filter = Arc<dyn Fn(&Member) -> bool + Send + Sync>;

/// Why a query was not started. No member has received it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The name is not valid. A very long one is cut here.
    #[error(
        "query {0:?}: expected a name of 1 to {NAME_BYTES_MAX} bytes without spaces and control \
         characters"
    )]
    Name(String),
    /// The payload has this many bytes, which is above [`PAYLOAD_BYTES_MAX`].
    #[error("payload of {0} bytes: expected at most {PAYLOAD_BYTES_MAX}")]
    Payload(usize),
    /// The timeout is zero, or above [`TIMEOUT_MAX`].
    #[error("timeout {0:?}: expected more than zero and at most {TIMEOUT_MAX:?}")]
    Timeout(Duration),
    /// [`Query::node`] names a node that is not a member.
    #[error("node {0:?}: expected the name of a member that has not left")]
    UnknownNode(String),
    /// No member passes all filters.
    #[error("no member matches the filters of the query")]
    NoMatch,
    /// This node asks [`OPEN_MAX`] queries already.
    #[error("{OPEN_MAX} queries are open, which is the limit: try again when one has ended")]
    TooManyOpen,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

impl Query {
    /// A query for all members, without a payload, and with a timeout of 10 s.
    pub fn new(name: impl Into<String>) -> Query {
        Query {
            name: name.into(),
            payload: Vec::new(),
            timeout: Duration::from_secs(10),
            nodes: BTreeSet::new(),
            services: Vec::new(),
            filters: Vec::new(),
        }
    }

    /// The input for the programs that answer.
    pub fn payload(mut self, payload: impl Into<Vec<u8>>) -> Query {
        self.payload = payload.into();
        self
    }

    /// How long to wait for the slowest member.
    pub fn timeout(mut self, timeout: Duration) -> Query {
        self.timeout = timeout;
        self
    }

    /// Only the member with this name. Further calls add members.
    pub fn node(mut self, name: impl Into<String>) -> Query {
        self.nodes.insert(name.into());
        self
    }

    /// Only members whose tag has exactly this value.
    pub fn tag(self, name: impl Into<String>, value: impl Into<String>) -> Query {
        let (name, value) = (name.into(), value.into());
        self.filter(move |member| member.tag(&name) == Some(&value))
    }

    /// Only members that offer this service, whether it is healthy or not.
    pub fn service(mut self, name: impl Into<String>) -> Query {
        self.services.push(name.into());
        self
    }

    /// Only members for which this function returns true. It runs on the asker.
    pub fn filter(mut self, wanted: impl Fn(&Member) -> bool + Send + Sync + 'static) -> Query {
        self.filters.push(Arc::new(wanted));
        self
    }

    pub(super) fn check(&self) -> Result<(), QueryError> {
        check_name(&self.name)?;
        if self.payload.len() > PAYLOAD_BYTES_MAX {
            return Err(QueryError::Payload(self.payload.len()));
        }
        if self.timeout.is_zero() || self.timeout > TIMEOUT_MAX {
            return Err(QueryError::Timeout(self.timeout));
        }
        Ok(())
    }

    /// One member for each name. Those that are likely to answer come first.
    pub(super) fn choose<'a>(
        &self,
        members: &'a Members,
        catalog: &Catalog,
    ) -> Result<Vec<&'a Member>, QueryError> {
        let present = |name: &str| members.get(name).filter(|it| it.status != Status::Left);
        if let Some(unknown) = self.nodes.iter().find(|name| present(name).is_none()) {
            return Err(QueryError::UnknownNode(unknown.clone()));
        }
        let hosts = |service: &String| -> BTreeSet<NodeId> {
            catalog.packed(service).named(service).map(|instance| instance.host.id).collect()
        };
        let offering: Vec<_> = self.services.iter().map(hosts).collect();
        let wanted = |member: &&Member| {
            present(&member.name).is_some_and(|holder| holder.id == member.id)
                && (self.nodes.is_empty() || self.nodes.contains(&member.name))
                && offering.iter().all(|hosts| hosts.contains(&member.id))
                && self.filters.iter().all(|passes| passes(member))
        };
        let mut chosen: Vec<&Member> = members.iter().filter(wanted).collect();
        chosen.sort_by_key(|member| member.status);
        if chosen.is_empty() { Err(QueryError::NoMatch) } else { Ok(chosen) }
    }
}

impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Query");
        shown.field("name", &self.name).field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

/// Checks that a query can have this name.
pub fn check_name(name: &str) -> Result<(), QueryError> {
    let is_odd = |c: char| c.is_control() || c.is_whitespace();
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(is_odd) {
        return Err(QueryError::Name(name.chars().take(2 * NAME_BYTES_MAX).collect()));
    }
    Ok(())
}
