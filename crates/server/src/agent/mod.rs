//! The state of a running agent, which its ports, its monitor and its main loop share.

mod info;
pub mod restart;
mod setup;

use std::sync::Arc;

use tidings::Node;
use tidings::services::Catalog;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub use self::info::AgentInfo;
use self::restart::Restart;
pub use self::setup::Setup;
use crate::acl::{self, Acl};
use crate::audit::Audit;
use crate::checks::Registrar;
use crate::checks::external::Checker;
use crate::config::tokens::Tokens;
use crate::enrolment::Enrolment;
use crate::failure::Failure;
use crate::journal::Journal;
use crate::prepared::Queries;
use crate::tags::Tags;
use crate::tls::Tls;
use crate::traffic::ClientTraffic;

pub struct AgentState {
    pub node: Node,
    pub about: AgentInfo,
    /// Whether `tidings setup` has written its files, so that advice may name that command.
    pub has_setup: bool,
    pub catalog: Arc<Catalog>,
    pub queries: Arc<Queries>,
    pub registrar: Arc<Registrar>,
    /// The daemon starts it, because its probes need sockets.
    pub checker: Arc<Checker>,
    pub tags: Tags,
    /// `None` if the settings turn ACLs off. [`AgentState::acl`] says whether they apply now.
    pub acl: Option<Arc<Acl>>,
    pub audit: Audit,
    pub tls: Tls,
    pub enrolment: Arc<Enrolment>,
    pub journal: Arc<Journal>,
    pub traffic: ClientTraffic,
    /// The `datacenter` of most members, if this agent has another.
    pub foreign_site: watch::Sender<Option<String>>,
    /// When this gateway last refused another site, because too many requests were under way.
    pub gateway_busy_at: watch::Sender<Option<Instant>>,
    pub restart: Restart,
    /// Signalled when a leave that a client has asked for is done.
    pub leaving: Notify,
    /// Added to indexes that count from the start, so that they do not fall over a restart.
    pub index_base: u64,
}

impl AgentState {
    /// Registers the services and starts their checks. `tokens` are those of the token file.
    pub async fn start(
        node: Node,
        setup: Setup,
        about: AgentInfo,
        tokens: Option<Tokens>,
    ) -> Result<Arc<AgentState>, Failure> {
        node.catalog().cuts().follow(setup.cut_policy);
        let Setup { services, saved, last_run, runners, has_setup, .. } = setup;
        let dir = setup.data_dir.as_deref();
        let acl = start_acl(&node, setup.acl, tokens, &about, dir).await?;
        let newest_ms = node.query(|view, _| newest_ms(view)).await.unwrap_or(0);
        let registrar =
            Registrar::start(node.clone(), dir, saved, last_run, services, runners, has_setup)
                .map_err(|error| Failure::Failed(format!("services: {error}")))?;
        registrar.mirror(&setup.mirror);
        let checker = Checker::new(node.clone(), dir).await;
        setup.tags.forget_replaced().await;

        let (name, own) = (node.name().to_owned(), Arc::clone(&registrar));
        let journal = Journal::new(move |filter| filter.admits(&name, &own.services()));
        Ok(Arc::new(AgentState {
            catalog: node.catalog(),
            queries: Queries::new(node.clone(), acl.clone(), &about.datacenter),
            // Microseconds since 1970: no node applies that many changes in its lifetime.
            index_base: about.started_ms.max(newest_ms + 1).saturating_mul(1000),
            node,
            about,
            has_setup,
            registrar,
            checker,
            acl,
            tags: setup.tags,
            audit: setup.audit,
            tls: setup.tls,
            enrolment: setup.enrolment,
            journal: Arc::new(journal),
            traffic: ClientTraffic::default(),
            foreign_site: watch::Sender::default(),
            gateway_busy_at: watch::Sender::default(),
            restart: Restart::default(),
            leaving: Notify::new(),
        }))
    }

    /// `None` while ACLs are off. Without `acl_default_policy`, that can change at any time.
    pub fn acl(&self) -> Option<&Arc<Acl>> {
        self.acl.as_ref().filter(|acl| acl.is_on())
    }

    /// Whether this agent knows a Raft log, is a voter, or has strong prefixes.
    pub fn uses_consensus(&self) -> bool {
        self.node.consensus().is_used()
    }

    /// The name that clients of Consul expect.
    pub fn datacenter(&self) -> &str {
        &self.about.datacenter
    }
}

async fn start_acl(
    node: &Node,
    stated: Option<acl::Options>,
    file: Option<Tokens>,
    about: &AgentInfo,
    data_dir: Option<&std::path::Path>,
) -> Result<Option<Arc<Acl>>, Failure> {
    let node = node.clone();
    if !about.is_acl_chosen {
        return Acl::follow(node, about.datacenter.clone(), file, data_dir).await.map(Some);
    }

    if let Some(Err(error)) = data_dir.map(acl::forget_followed) {
        tracing::warn!("acl: cannot delete the policy that this agent has followed: {error}");
    }
    let Some(options) = stated else { return Ok(None) };
    Acl::start(node, options, file).await.map(Some)
}

/// The latest time that an entry bears.
fn newest_ms(view: &tidings_proto::View<'_>) -> u64 {
    let keyspaces = view.keyspaces();
    let entries = keyspaces.iter().flat_map(|name| view.entries(name, b""));
    entries.map(|entry| entry.timestamp.wall_ms()).max().unwrap_or(0)
}
