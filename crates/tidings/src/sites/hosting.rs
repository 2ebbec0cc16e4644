//! What the program on a gateway does for other sites. This exists for the agent, so any release
//! may change it.

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, oneshot};

use super::copies::CopyReader;
use super::error::{Fault, SiteError};
use super::message::ANSWER_BYTES_MAX;
use super::shown::Shown;
use crate::mutex::locked;

/// What other sites may see of the catalog.
#[allow(missing_debug_implementations, reason = "only the agent uses it")]
pub struct Visibility {
    pub(super) service: Box<dyn Fn(&str) -> bool + Send + Sync>,
    pub(super) node: Box<dyn Fn(&str) -> bool + Send + Sync>,
    pub(super) query: Box<dyn Fn(&[u8]) -> bool + Send + Sync>,
}

/// A request for the program on a gateway.
#[allow(missing_debug_implementations, reason = "a call may carry a token")]
pub enum Inquiry {
    /// The bytes of a [`Call`](super::Call).
    Call {
        /// Who asks, and what has to answer.
        origin: Origin,
        /// The request.
        bytes: Vec<u8>,
        /// It closes when nobody waits any more.
        answer: oneshot::Sender<Vec<u8>>,
    },
    /// Another site keeps the keys under a prefix.
    Keys {
        /// The prefix.
        prefix: Vec<u8>,
        /// Takes all keys with their values, at first and after each change.
        versions: mpsc::Sender<Result<Vec<(Arc<[u8]>, Arc<[u8]>)>, SiteError>>,
    },
}

/// Where a call comes from.
#[allow(missing_debug_implementations, reason = "only the agent uses it")]
pub enum Origin {
    /// From the gateway of this name, for this site.
    Pool(String),
    /// From this site, for the keys of another one that this copy has.
    Kept(CopyReader),
}

pub(super) struct Hosting {
    /// `None` while the program has not said what other sites may see.
    pub(super) visibility: Shown<Option<Arc<Visibility>>>,
    /// `None` if the program answers no calls.
    inquiries: Option<mpsc::Sender<Inquiry>>,
    untaken: Mutex<Option<mpsc::Receiver<Inquiry>>>,
}

impl Visibility {
    /// Each function says whether they may see a service or a node of this name, or this query.
    pub fn new(
        service: impl Fn(&str) -> bool + Send + Sync + 'static,
        node: impl Fn(&str) -> bool + Send + Sync + 'static,
        query: impl Fn(&[u8]) -> bool + Send + Sync + 'static,
    ) -> Visibility {
        Visibility { service: Box::new(service), node: Box::new(node), query: Box::new(query) }
    }

    /// All services, nodes and prepared queries.
    pub fn everything() -> Visibility {
        Visibility::new(|_| true, |_| true, |_| true)
    }
}

impl Hosting {
    pub(super) fn new(is_hosted: bool) -> Hosting {
        let (inquiries, untaken) = is_hosted.then(|| mpsc::channel(WAITING_MAX)).unzip();
        let visibility = (!is_hosted).then(|| Arc::new(Visibility::everything()));
        Hosting { visibility: Shown::new(visibility), inquiries, untaken: Mutex::new(untaken) }
    }

    pub(super) fn take(&self) -> Option<mpsc::Receiver<Inquiry>> {
        locked(&self.untaken).take()
    }

    pub(super) async fn call(
        &self,
        site: &str,
        origin: Origin,
        bytes: Vec<u8>,
    ) -> Result<Vec<u8>, SiteError> {
        let (answer, answered) = oneshot::channel();
        self.inquire(site, Inquiry::Call { origin, bytes, answer }).await?;
        let dropped = "its gateway has dropped the request, so the outcome is unknown";
        let bytes =
            answered.await.map_err(|_| SiteError::new(site, Fault::OutcomeUnknown, dropped))?;
        if bytes.len() > ANSWER_BYTES_MAX {
            let reason = format!("the answer has more than {} MiB", ANSWER_BYTES_MAX >> 20);
            return Err(SiteError::new(site, Fault::TooLarge, reason));
        }
        Ok(bytes)
    }

    pub(super) async fn inquire(&self, site: &str, inquiry: Inquiry) -> Result<(), SiteError> {
        let only_services = "its gateway is no agent, and offers only services";
        let inquiries = self.inquiries.as_ref();
        let inquiries =
            inquiries.ok_or_else(|| SiteError::new(site, Fault::Denied, only_services))?;
        inquiries.send(inquiry).await.map_err(|_| SiteError::unreachable(site, "its gateway stops"))
    }
}

/// Further inquiries wait in the tasks of their channels.
const WAITING_MAX: usize = 64;
