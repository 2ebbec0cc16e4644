//! Sites: several clusters that answer for each other.
//!
//! A *site* is an ordinary cluster. A few of its nodes are *gateways*, each of which runs a second
//! node in the *pool*, the small cluster of all gateways. Nothing crosses between sites until
//! somebody asks for it, so the cost of a member depends only on its own site and on what it reads.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! use tidings::Service;
//! use tidings::sites::Gateway;
//!
//! let west = network.node("w").cluster("west").site("west").data_dir("data");
//! let west = west.gateway(Gateway::new("127.0.0.1:7947")).start().await?;
//! west.services().register(Service::new("web", 8080)).await?;
//!
//! let east = network.node("e").cluster("east").join(["e:7946"]).site("east").data_dir("data");
//! let east = east.gateway(Gateway::new("127.0.0.1:7947").join(["w.west:7947"])).start().await?;
//! # tokio::time::sleep(std::time::Duration::from_secs(10)).await;
//!
//! let instances = east.discover("web").in_site("west").instances().await?;
//! assert_eq!(instances[0].host.name, "w");
//! # Ok(()) }
//! ```
//!
//! Every member of every site in the pool can read the services of a gateway's site.

// Each part uses only those in the groups above its own.
mod error;
mod gateway;
mod listing;
mod planted;
mod shown;
mod tasks;

mod message;
mod nearest;
mod records;
mod roster;

mod company;
mod content;
mod link;

mod copies;
mod route;

mod asking;
mod exports;
mod following;
mod hosting;
mod kept;
mod pool;

mod borrowing;
mod sources;
mod standby;

mod upkeep;

mod state;

mod discovery;
mod health;
mod serving;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;

use std::sync::Arc;

use tokio::sync::mpsc;

pub use self::discovery::{SiteDiscovery, SiteWatch};
pub use self::error::{Fault, SiteError};
pub use self::gateway::Gateway;
pub(crate) use self::gateway::is_site_name;
pub use self::listing::{Counts, PoolMember, Site};
#[cfg(feature = "_trials")]
#[doc(hidden)]
pub use self::planted::Bug;
use self::serving::Side;
pub(crate) use self::state::{State, attach};
#[doc(hidden)]
pub use self::{
    content::Content,
    copies::{CopyReader, Held},
    health::SiteHealth,
    hosting::{Inquiry, Origin, Visibility},
    message::{ANSWER_BYTES_MAX, Call, ITEM_BYTES_MAX, Topic},
};
use crate::driver::Handle;
use crate::members::Status;
use crate::transport::lasting::{Handler, Protocol};

/// The sites that the gateways of this cluster know; see [`Node::sites`](crate::Node::sites).
#[derive(Clone, Debug)]
pub struct Sites {
    node: Handle,
}

impl Sites {
    pub(crate) fn new(node: Handle) -> Sites {
        Sites { node }
    }

    /// The name of this node's site: that of [`Builder::site`](crate::Builder::site), or else that
    /// of its gateways.
    pub fn name(&self) -> Option<String> {
        self.state().name()
    }

    /// Whether this cluster has a gateway that has not left, or needs one for the sites that it knows.
    pub fn has_gateways(&self) -> bool {
        let state = self.state();
        state.is_gateway
            || state.remembers_others()
            || state.roster.all().iter().any(|it| it.status != Status::Left)
    }

    /// All sites, also unreachable ones: this one first, then the others by their round trip. Only a
    /// gateway of this site is asked.
    pub async fn list(&self) -> Result<Vec<Site>, SiteError> {
        self.node.hosted(self.state().list(false)).await
    }

    /// The same, but each site is asked for its members. This takes at most three seconds, however
    /// many sites are silent.
    pub async fn survey(&self) -> Result<Vec<Site>, SiteError> {
        self.node.hosted(self.state().list(true)).await
    }

    /// Makes all sites forget this one and their copies of it, so another cluster can take its name.
    ///
    /// # Errors
    ///
    /// Fails unless this node is a gateway, and while a gateway of that site is alive.
    pub async fn remove(&self, site: &str) -> Result<(), SiteError> {
        if self.node.shared().driver_requests.is_closed() {
            return Err(SiteError::stopped(site));
        }

        let elsewhere = || SiteError::new(site, Fault::Refused, "only a gateway can remove a site");
        let pool = self.state().pool().ok_or_else(elsewhere)?;
        self.node.hosted(pool.remove(&site.to_ascii_lowercase())).await
    }

    fn state(&self) -> &Arc<State> {
        State::of(self.node.shared())
    }
}

/// These exist for the agent, so any release may change them.
impl Sites {
    /// Whether this cluster has gateways or remembers other sites, so that a name may be that of one.
    #[doc(hidden)]
    pub fn is_used(&self) -> bool {
        self.state().is_used()
    }

    /// The names of this cluster's gateways, each with its status.
    #[doc(hidden)]
    pub fn gateways(&self) -> Vec<(String, Status)> {
        self.state()
            .roster
            .all()
            .into_iter()
            .map(|gateway| (gateway.name, gateway.status))
            .collect()
    }

    /// The names of the sites that this cluster has known, in lower case. No gateway is asked.
    #[doc(hidden)]
    pub fn remembered(&self) -> Vec<String> {
        self.state().remembered()
    }

    /// Reads a copy of something in another site, and starts it if there is none.
    #[doc(hidden)]
    pub fn copy(&self, site: &str, topic: Topic) -> Result<CopyReader, SiteError> {
        self.state().copy(site, topic)
    }

    /// The names in a recent [`list`](Sites::list). Only the first call waits for a gateway.
    #[doc(hidden)]
    pub async fn nearest(&self) -> Result<Arc<[String]>, SiteError> {
        let state = self.state();
        if state.nearest.is_due() {
            let own = Arc::clone(state);
            state.tasks.spawn(async move { own.nearest.note(own.list(false).await) });
        }
        state.nearest.names().await
    }

    /// Asks the program on a gateway of another site.
    #[doc(hidden)]
    pub async fn call(&self, call: Call) -> Result<Vec<u8>, SiteError> {
        self.state().call(call).await
    }

    /// What other sites ask of a [hosted](Gateway::hosted) gateway. Only the first call returns it.
    #[doc(hidden)]
    pub fn inquiries(&self) -> Option<mpsc::Receiver<Inquiry>> {
        self.state().sources.hosting.take()
    }

    /// Says what other sites may see from now on. With `None`, this gateway serves them nothing.
    #[doc(hidden)]
    pub fn export(&self, visibility: Option<Visibility>) {
        self.state().sources.hosting.visibility.change(|shown| *shown = visibility.map(Arc::new));
    }

    /// For how long this gateway has missed members of its site that may only be cut off from it.
    #[doc(hidden)]
    pub fn in_doubt_for(&self) -> Option<std::time::Duration> {
        Some(self.state().sources.knowledge.get()?.in_doubt_since?.elapsed())
    }

    /// What is wrong, as far as this node knows.
    #[doc(hidden)]
    pub fn health(&self) -> SiteHealth {
        SiteHealth::of(self.state())
    }
}

impl State {
    /// What a gateway serves to the members of its site.
    pub(crate) fn served_at_home(self: &Arc<State>) -> Option<(Protocol, Handler)> {
        self.is_gateway.then(|| serving::served(self, Side::Site))
    }

    /// What its second node serves to other gateways.
    pub(crate) fn served_in_pool(self: &Arc<State>) -> (Protocol, Handler) {
        serving::served(self, Side::Pool)
    }
}

/// The name of the cluster of gateways. No site may have it, so none can merge with the pool.
pub(crate) const POOL_CLUSTER: &str = ".pool";
/// The folder of the pool's node in the data directory of a gateway.
pub(crate) const POOL_FOLDER: &str = "pool";
