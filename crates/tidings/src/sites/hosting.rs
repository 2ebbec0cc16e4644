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
pub trait Visibility: Send + Sync {
    /// Whether they may see the service of this name.
    fn service(&self, name: &str) -> bool;
    /// Whether they may see the node of this name.
    fn node(&self, name: &str) -> bool;
}

/// A request for the program on a gateway.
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
pub enum Origin {
    /// From the gateway of this name, for this site.
    Pool(String),
    /// From this site, for the keys of another one that this copy has.
    Kept(CopyReader),
}

pub(super) struct Hosting {
    /// `None` while the program has not said what other sites may see.
    pub(super) visibility: Shown<Option<Arc<dyn Visibility>>>,
    /// `None` if the program answers no calls.
    inquiries: Option<mpsc::Sender<Inquiry>>,
    untaken: Mutex<Option<mpsc::Receiver<Inquiry>>>,
}

struct Everything;

impl Hosting {
    pub(super) fn new(is_hosted: bool) -> Hosting {
        let (inquiries, untaken) = is_hosted.then(|| mpsc::channel(WAITING_MAX)).unzip();
        let visibility = (!is_hosted).then(|| Arc::new(Everything) as _);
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

impl Visibility for Everything {
    fn service(&self, _: &str) -> bool {
        true
    }

    fn node(&self, _: &str) -> bool {
        true
    }
}

/// Further inquiries wait in the tasks of their channels.
const WAITING_MAX: usize = 64;
