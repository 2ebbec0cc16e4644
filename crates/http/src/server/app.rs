//! The state that all handlers share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};

use tidings::Node;
use tidings::services::Catalog;
use tidings::services::last_known::CutPolicy;
use tidings_server::acl::{self, Acl, Resource};
use tidings_server::api::writers::Writers;
use tidings_server::audit::Audit;
use tidings_server::checks::external::Checker;
use tidings_server::checks::{self, Defined, Registrar, Saved};
use tidings_server::config::mirror::MirrorSettings;
use tidings_server::config::tokens::Tokens;
use tidings_server::config::{Loaded, Settings};
use tidings_server::enrolment::Enrolment;
use tidings_server::failure::Failure;
use tidings_server::journal::Journal;
use tidings_server::last_run::LastRun;
use tidings_server::os;
use tidings_server::prepared::Queries;
use tidings_server::tags::Tags;
use tidings_server::tls::Tls;
use tidings_server::traffic::ClientTraffic;
use tidings_server::verdict::setup::has_setup;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::time::Instant;

use super::answers::Answers;
use super::digests::Registrations;
use super::free_space::FreeSpace;
use super::guard::Guard;
use super::indexes::Accepts;
use super::loops::Loops;
use super::materialized::Materialized;
use super::polls::Polls;
use super::reload::ReloadRequest;
use super::reported::Reported;
use super::restart::Restart;
use super::samples::Samples;
use super::{Caller, feed, keys, listing};

/// Further values wait here, because a registration has to wait for all that the disk got before.
const UNDER_WAY_BYTES_MAX: usize = 2 * tidings_proto::limits::VALUE_BYTES_MAX;

/// What the routes need from files. It is read first, so that a bad file starts no node.
pub struct Setup {
    guard: Guard,
    acl: Option<acl::Options>,
    audit: Audit,
    pub tls: Tls,
    enrolment: Arc<Enrolment>,
    services: Defined,
    mirror: MirrorSettings,
    data_dir: Option<PathBuf>,
    saved: Saved,
    pub tags: Tags,
    runners: Option<Handle>,
    last_run: Option<LastRun>,
    cut_policy: CutPolicy,
    has_setup: bool,
}

impl Setup {
    pub fn read(loaded: &Loaded) -> Result<Setup, Failure> {
        let settings = &loaded.settings;
        let guard = Guard::new(loaded, settings)?;
        let services = Defined::of(settings, checks::read_files)?;
        checks::check_services(&settings.signatures, services.services())?;
        checks::check_mirror_files(&settings.mirror)?;
        let data_dir = settings.data_dir.clone();
        let saved = Saved::read(data_dir.as_deref()).map_err(Failure::Failed)?;
        let (tls, enrolment) = (Tls::load(loaded)?, Enrolment::read(settings)?);
        let (acl, audit) = (acl::Options::of(settings), Audit::open(loaded)?);
        Ok(Setup {
            guard,
            acl,
            audit,
            tls,
            enrolment,
            services,
            mirror: settings.mirror.clone(),
            data_dir,
            saved,
            tags: Tags::read(settings)?,
            runners: None,
            last_run: LastRun::read(settings.data_dir.as_deref()),
            cut_policy: CutPolicy {
                offers_last_known: settings.last_known_instances,
                grace: settings.last_known_limit,
            },
            has_setup: has_setup(&settings.signatures),
        })
    }

    /// The memory of the services and checks with which the agent starts.
    pub fn registered_memory(&self) -> usize {
        checks::memory_at_start(&self.saved, &self.services)
    }

    /// Runs the checks on this runtime and not on a thread of their own, so that they follow its
    /// clock if a test has paused it.
    pub fn with_checks_on(self, runtime: Handle) -> Setup {
        Setup { runners: Some(runtime), ..self }
    }
}

/// State that all handlers share.
pub struct App {
    pub node: Node,
    pub about: AgentInfo,
    /// Whether `tidings setup` has written its files, so that advice may name that command.
    pub(crate) has_setup: bool,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) answers: Answers,
    pub(crate) materialized: Materialized,
    pub(crate) loops: Loops,
    pub(crate) registrations: Registrations,
    pub queries: Arc<Queries>,
    pub registrar: Arc<Registrar>,
    /// The daemon starts it, because its probes need sockets.
    pub checker: Arc<Checker>,
    pub tags: Tags,
    pub(crate) guard: Mutex<Guard>,
    /// Those of the guard, for the answers that are under way.
    pub(crate) tokens: watch::Sender<Option<Tokens>>,
    /// `None` if the settings turn ACLs off. [`App::acl`] says whether they apply now.
    pub acl: Option<Arc<Acl>>,
    /// Whether the agent has joined, and has checked the changes from before that.
    pub(crate) knows_policy: watch::Sender<bool>,
    /// Locked during each of these changes, so that the check cannot pass between its steps.
    pub(crate) early_change: Mutex<()>,
    pub audit: Audit,
    pub tls: Tls,
    pub enrolment: Arc<Enrolment>,
    pub journal: Arc<Journal>,
    pub traffic: ClientTraffic,
    pub(crate) samples: Samples,
    pub(crate) crossings: super::crossings::Crossings,
    /// The `datacenter` of most members, if this agent has another.
    pub foreign_site: watch::Sender<Option<String>>,
    pub(crate) polls: Polls,
    pub(crate) reported: Reported,
    pub restart: Restart,
    pub(crate) free_space: FreeSpace,
    /// One permit for each byte of the gossip values that are on their way to the disk.
    pub(crate) values_under_way: Semaphore,
    /// Signalled when a leave over HTTP is done.
    pub leaving: Notify,
    pub(crate) reloads: mpsc::Sender<ReloadRequest>,
    pub(crate) feed: feed::Feed,
    pub(crate) watch_missed: AtomicU64,
    /// Added to indexes that count from the start, so that they do not fall over a restart.
    pub(crate) index_base: u64,
    pub(crate) keys: keys::Keys,
    pub(crate) stages: super::stages::Stages,
    pub(crate) sums: super::sums::Sums,
    pub(crate) listings: listing::Listings,
    /// A voter has memory for only one backup of the Raft log.
    pub(crate) backing_up: Arc<tokio::sync::Mutex<()>>,
    /// Two restores at once would both add what a counter lacks.
    pub(crate) restoring: tokio::sync::Mutex<()>,
    /// Only one version of a protected keyspace is read at a time, because it can be large.
    pub(crate) publishing: tokio::sync::Mutex<()>,
}

/// Facts about the agent itself. Only a reload changes some of them.
pub struct AgentInfo {
    pub(crate) http: Option<SocketAddr>,
    pub https: Option<SocketAddr>,
    /// Where DNS queries are answered, if anywhere.
    pub dns: Option<SocketAddr>,
    pub(crate) cluster: String,
    pub(crate) datacenter: String,
    pub(crate) wan_access: tidings_server::config::sites::WanAccess,
    pub(crate) has_wan_seeds: bool,
    pub(crate) profile: Mutex<String>,
    pub(crate) data_dir: Option<String>,
    /// Whether signatures are on.
    pub(crate) signs: bool,
    pub(crate) is_acl_chosen: bool,
    pub(crate) keyring_warning: Option<String>,
    votes_or_stores: bool,
    pub(crate) hashes_indexes: bool,
    pub(crate) is_voter: bool,
    pub(crate) offers_store: bool,
    pub(crate) started: Instant,
    pub(crate) started_ms: u64,
}

impl App {
    /// Registers the services and starts their checks. Requests for a reload go to `reloads`.
    pub async fn start(
        node: Node,
        setup: Setup,
        about: AgentInfo,
        reloads: mpsc::Sender<ReloadRequest>,
    ) -> Result<Arc<App>, Failure> {
        node.catalog().cuts().follow(setup.cut_policy);
        let (last_run, has_setup) = (setup.last_run, setup.has_setup);
        let Setup { guard, acl, audit, tls, enrolment, services, data_dir, saved, runners, .. } =
            setup;
        let acl = start_acl(&node, acl, &guard, &about, data_dir.as_deref()).await?;
        let newest_ms = node.query(|view, _| newest_ms(view)).await.unwrap_or(0);
        let dir = data_dir.as_deref();
        let registrar =
            Registrar::start(node.clone(), dir, saved, last_run, services, runners, has_setup)
                .map_err(|error| Failure::Failed(format!("services: {error}")))?;
        registrar.mirror(&setup.mirror);
        let checker = Checker::new(node.clone(), dir).await;
        setup.tags.forget_replaced().await;
        // Microseconds since 1970: no node applies that many changes in its lifetime.
        let index_base = about.started_ms.max(newest_ms + 1).saturating_mul(1000);
        let (name, own) = (node.name().to_owned(), Arc::clone(&registrar));
        let journal = Journal::new(move |filter| filter.admits(&name, &own.services()));
        Ok(Arc::new(App {
            catalog: node.catalog(),
            keys: keys::Keys::new(node.clone(), index_base, about.hashes_indexes),
            stages: super::stages::Stages::new(),
            answers: Answers::default(),
            materialized: Materialized::default(),
            loops: Loops::default(),
            registrations: Registrations::default(),
            queries: Queries::new(node.clone(), acl.clone(), &about.datacenter),
            registrar,
            checker,
            tags: setup.tags,
            polls: Polls::new(about.votes_or_stores),
            foreign_site: watch::Sender::new(None),
            reported: Reported::default(),
            restart: Restart::default(),
            free_space: FreeSpace::new(data_dir),
            values_under_way: Semaphore::new(UNDER_WAY_BYTES_MAX),
            node,
            about,
            has_setup,
            tokens: watch::Sender::new(guard.tokens()),
            guard: Mutex::new(guard),
            journal: Arc::new(journal),
            traffic: ClientTraffic::default(),
            samples: Samples::default(),
            crossings: super::crossings::Crossings::default(),
            leaving: Notify::new(),
            reloads,
            feed: feed::Feed::new(acl.is_some()),
            acl,
            knows_policy: watch::Sender::new(false),
            early_change: Mutex::default(),
            audit,
            tls,
            enrolment,
            watch_missed: AtomicU64::new(0),
            index_base,
            sums: super::sums::Sums::default(),
            listings: listing::Listings::default(),
            backing_up: Arc::default(),
            restoring: tokio::sync::Mutex::default(),
            publishing: tokio::sync::Mutex::default(),
        }))
    }

    /// `None` while ACLs are off. Without `acl_default_policy`, that can change at any time.
    pub(crate) fn acl(&self) -> Option<&Arc<Acl>> {
        self.acl.as_ref().filter(|acl| acl.is_on())
    }

    /// Finds the members that made writes, among those that the caller sees.
    pub(crate) fn writers(&self, caller: &Caller) -> Writers {
        let writers = Writers::new(self.node.members());
        if caller.sees_all(Resource::Node) {
            return writers;
        }
        let rights = Arc::clone(caller.rights());
        writers.showing(move |name| rights.may_read(Resource::Node, name))
    }

    /// Whether this agent knows a Raft log, is a voter, or has strong prefixes.
    pub(crate) fn uses_consensus(&self) -> bool {
        self.node.consensus().is_used()
    }

    /// Whether this caller gets hashed indexes.
    pub(crate) fn hashes_for(&self, caller: &Caller) -> bool {
        self.about.hashes_indexes && caller.accepts() == Accepts::Any
    }

    /// The name that clients of Consul expect.
    pub(crate) fn datacenter(&self) -> &str {
        &self.about.datacenter
    }

    /// Returns whether the tokens have changed.
    pub fn replace_guard(&self, guard: Guard) -> bool {
        let mut current = self.guard.lock().unwrap_or_else(PoisonError::into_inner);
        let differ = !guard.has_tokens_of(&current);
        self.tokens.send_replace(guard.tokens());
        if let Some(acl) = &self.acl {
            acl.replace_file(guard.file());
        }
        *current = guard;
        differ
    }
}

async fn start_acl(
    node: &Node,
    stated: Option<acl::Options>,
    guard: &Guard,
    about: &AgentInfo,
    data_dir: Option<&std::path::Path>,
) -> Result<Option<Arc<Acl>>, Failure> {
    let (node, file) = (node.clone(), guard.file());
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

impl AgentInfo {
    pub fn new(
        settings: &Settings,
        http: Option<SocketAddr>,
        dns: Option<SocketAddr>,
    ) -> AgentInfo {
        AgentInfo {
            http,
            https: settings.https,
            dns,
            cluster: settings.gossip.cluster.clone(),
            datacenter: settings.datacenter.clone(),
            wan_access: settings.sites.access,
            has_wan_seeds: !settings.sites.join.is_empty(),
            profile: Mutex::new(settings.profile.clone()),
            data_dir: settings.data_dir.as_ref().map(|dir| dir.display().to_string()),
            signs: settings.signatures.is_on(),
            is_acl_chosen: settings.is_acl_chosen,
            keyring_warning: settings.keyring_warning(),
            votes_or_stores: settings.voter || settings.store,
            hashes_indexes: settings.hashed_indexes,
            is_voter: settings.voter,
            offers_store: settings.store,
            started: Instant::now(),
            started_ms: os::unix_ms(),
        }
    }

    pub fn set_profile(&self, name: &str) {
        if let Ok(mut profile) = self.profile.lock() {
            name.clone_into(&mut profile);
        }
    }

    pub(crate) fn profile(&self) -> String {
        self.profile.lock().map(|profile| profile.clone()).unwrap_or_default()
    }
}
