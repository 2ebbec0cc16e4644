//! Runs an agent: starts the node and its HTTP interface, reacts to signals, and leaves the cluster
//! at the end.

mod aside;
mod networks;
mod pool;
mod ports;
mod quorums;
mod refusal;
mod reloading;
mod renewal;
mod signatures;
mod starting;
mod stopping;
mod systemd;
mod upkeep;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tidings::Node;
use tidings_http::{App, Guard};
use tidings_server::agent::{AgentState, Setup};
use tidings_server::config::flags::Agent;
use tidings_server::config::{self, Loaded};
use tidings_server::enrolment::Enrolled;
use tidings_server::failure::Failure;
use tidings_server::handlers::Handlers;
use tidings_server::joining::Joining;
use tidings_server::log::{self, Log};
use tidings_server::tls::Tls;
use tidings_server::{checks, memory, os};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use self::ports::Ports;
use self::reloading::{Parts, Reloader};
use self::stopping::{Departure, hand_over};
use self::systemd::Supervisor;
use self::upkeep::Upkeep;

/// How long the answer to a leave over HTTP may take to reach its caller.
const LAST_ANSWER_WAIT: Duration = Duration::from_millis(50);
const HTTP_PORT: u16 = 8500;

/// Runs an agent in the foreground until it has left.
pub(crate) fn run(flags: &Agent) -> Result<(), Failure> {
    memory::set_limit(memory::limit());
    if let Some(parent) = flags.die_with_parent
        && !os::die_with_parent(parent)
    {
        return Err(Failure::Failed(format!("--die-with-parent {parent}: that process is gone")));
    }
    let throwaway = flags.dev.then(temporary_dir).transpose()?;
    let temporary_dir = throwaway.as_ref().map(|dir| dir.path().to_owned());
    let flags = &flags.with_temporary_dir(temporary_dir);

    let loaded = config::load(flags)?;
    let shared_heap = os::share_heap_if_limited();
    let log = log::start(loaded.settings.log_level, loaded.settings.log_format);
    loaded.create_default_data_dir()?;
    shared_heap.unwrap_or_else(|why| tracing::warn!("{why}"));
    os::set_heap_thresholds();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::Failed(format!("cannot start the async runtime: {error}")))?;
    let result = runtime.block_on(run_until_stopped(flags, loaded, &log));
    log.flush();
    runtime.shutdown_background();
    result
}

fn temporary_dir() -> Result<TempDir, Failure> {
    TempDir::with_prefix("tidings-dev-").map_err(|error| {
        Failure::Failed(format!("--dev: {error}: expected a writable folder in TMPDIR or /tmp"))
    })
}

/// Reads the files of the ports and of the mirror, for `tidings validate`.
pub(crate) fn check_http(loaded: &Loaded) -> Result<(), Failure> {
    starting::check_logins(loaded)?;
    checks::check_mirror_files(&loaded.settings.mirror)?;
    Tls::load(loaded)?.check_dates()
}

/// Reloads asked for over HTTP that wait; further callers wait for room.
const RELOADS_WAITING_MAX: usize = 4;

/// What a signal asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SignalAction {
    Terminate,
    Interrupt,
    Reload,
}

/// The signals that an agent answers.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    fn install() -> io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// SIGTERM or SIGINT; hangups meanwhile are forgotten.
    async fn end(&mut self) {
        while self.next().await == SignalAction::Reload {}
    }

    async fn next(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.terminate.recv() => SignalAction::Terminate,
            _ = self.interrupt.recv() => SignalAction::Interrupt,
            _ = self.hangup.recv() => SignalAction::Reload,
        }
    }
}

async fn run_until_stopped(flags: &Agent, loaded: Loaded, log: &Log) -> Result<(), Failure> {
    let mut signals = Signals::install()
        .map_err(|error| Failure::Failed(format!("cannot listen for signals: {error}")))?;
    let supervisor = Supervisor::new();
    let enrolled = tokio::select! {
        biased;
        enrolled = Enrolled::begin(&loaded.settings) => enrolled?,
        never = supervisor.report_enrolling() => match never {},
        () = signals.end() => return Ok(()),
    };
    let (guard, setup) = (Guard::new(&loaded, &loaded.settings)?, Setup::read(&loaded)?);
    // These read the file of authorities, which would hold up the probes of a running node.
    let fingerprints = config::fingerprints::of_files(&loaded.settings);
    let doubts = loaded.doubts();

    let ports = Ports::open(&loaded, &setup.tls)?;
    let (node, joining) = tokio::select! {
        started = start(&loaded, &setup) => started?,
        () = signals.end() => return Ok(()),
    };
    let (reload_orders, reloads) = mpsc::channel(RELOADS_WAITING_MAX);
    systemd::reload::serve(reload_orders.clone())?;
    let about = ports.about(&loaded.settings);
    let agent = AgentState::start(node.clone(), setup, about, guard.file()).await?;
    let http = App::new(Arc::clone(&agent), guard, reload_orders.clone());
    agent.checker.start(&agent.registrar, ports.shares.probes);
    agent.restart.files.send_replace(fingerprints);
    note_start(&agent, flags, &loaded);
    if let Some(enrolled) = enrolled {
        let registrar = Arc::clone(&agent.registrar);
        let reload = move || reloading::follow_issuer(reload_orders.clone());
        tokio::spawn(enrolled.keep(node.clone(), registrar, Arc::clone(&agent.enrolment), reload));
    }
    joining.end_alarms_in(Arc::clone(&agent.journal), node.clone());
    let (routes, watches) = mpsc::channel(1);
    let mut handlers =
        Handlers::new(node.clone(), Arc::clone(&agent.registrar), ports.endpoint, routes);
    handlers.prepare(&loaded.settings.handlers)?;
    handlers.apply(&loaded.settings.handlers).await;
    let parts = Parts { http: Arc::clone(&http), handlers, joining, gate: ports.gate.clone() };
    ports.serve(&http, &loaded.settings, watches).await?;
    tokio::spawn(supervisor.supervise(node.clone()));
    tokio::spawn(agent.tls.clone().follow_files());
    warn_about(&loaded, &doubts, &node);
    if let Err(failure) = agent.tls.check_dates() {
        tracing::error!("{failure}");
    }
    let reloader = Reloader { flags: flags.clone(), loaded, parts, log: log.clone() };
    let upkeep = Upkeep::start(reloader, Arc::clone(&agent), reloads);
    let departure =
        serve(&upkeep, &agent, &mut signals).await.inspect_err(|_| agent.audit.flush())?;
    let handed_over = match departure {
        Some(departure) => hand_over(&node, departure, &mut signals).await,
        None => Ok(()),
    };

    let handlers = upkeep.stop().await.map(|parts| parts.handlers);
    agent.registrar.close().await;
    node.stop().await;
    drop(handlers);
    agent.audit.flush();
    tracing::info!("agent ended");
    handed_over
}

/// Answers signals until the agent has to stop. `None` if its node has stopped already.
async fn serve(
    upkeep: &Upkeep,
    agent: &AgentState,
    signals: &mut Signals,
) -> Result<Option<Departure>, Failure> {
    loop {
        tokio::select! {
            action = signals.next() => match action {
                SignalAction::Reload => upkeep.reload(),
                SignalAction::Terminate if !upkeep.leaves_on_terminate() => {
                    tracing::info!("stopping without leaving the cluster");
                    systemd::stopping();
                    return Ok(Some(Departure::StayMember));
                }
                SignalAction::Terminate | SignalAction::Interrupt => {
                    tracing::info!("leaving");
                    systemd::stopping();
                    return Ok(Some(Departure::Leave));
                }
            },
            () = agent.leaving.notified() => {
                tokio::time::sleep(LAST_ANSWER_WAIT).await;
                return Ok(Some(Departure::Leave));
            }
            reason = agent.node.stopped() => match reason {
                Some(reason) => return Err(Failure::Failed(format!("the node ended: {reason}"))),
                None => return Ok(None),
            },
        }
    }
}

/// Logs what an operator may not have meant.
fn warn_about(loaded: &Loaded, doubts: &[String], node: &Node) {
    let settings = &loaded.settings;
    doubts.iter().for_each(|doubt| tracing::warn!("{doubt}"));
    if settings.advertised().is_none() && node.addr().ip().is_loopback() {
        tracing::warn!(
            "this host has no route to others yet: it takes an address once it has one, or from --advertise"
        );
    }
    if settings.plaintext && settings.keyring.is_none() {
        tracing::warn!("no encryption: anyone who can reach {} can write any data", node.addr());
    }
}

/// Gives the verdict and `can-stop` what only the start knows.
fn note_start(agent: &AgentState, flags: &Agent, loaded: &Loaded) {
    // Of several agents on one host, only that with the default port for HTTP needs the one for DNS.
    let settings = &loaded.settings;
    let is_main = settings.http.is_none_or(|addr| addr.port() == HTTP_PORT);
    let lacks_dns = is_main && agent.about.dns.is_none();

    agent.restart.facts.send_modify(|facts| {
        facts.taken_dns = settings.dns.filter(|_| lacks_dns);
        facts.lacks_gateway = settings.sites.bind.is_some() && agent.node.pool().is_none();
    });

    let flags = flags.clone();
    let node = agent.node.clone();
    let data_dir = settings.data_dir.clone();
    agent.restart.check_with(move || starting::check(&flags, &node, data_dir.as_deref()));
}

async fn start(loaded: &Loaded, setup: &Setup) -> Result<(Node, Joining), Failure> {
    let (tags, registered) = (&setup.tags, setup.registered_memory());
    let mut of_node = loaded.clone();
    of_node.settings.tags = tags.current().await;
    if starting::has_gateway_expired(&loaded.settings) {
        of_node.settings.sites.bind = None;
    }
    let builder = of_node.configure(Node::builder(loaded.settings.name.clone()));

    let (mut joining, builder) = Joining::prepare(&loaded.settings, builder).await;
    let node = match builder.start().await {
        Ok(node) => node,
        Err(error) => return Err(refusal::explain(&error, loaded, tags.remedy().await)),
    };
    // Otherwise the first sync would give the room of the registrations to the services of others.
    let counted = node.set_registered_memory(registered).await;
    counted.map_err(|stopped| Failure::Failed(stopped.to_string()))?;
    tokio::spawn(memory::keep_measuring(
        node.clone(),
        loaded.settings.voter.then(Default::default),
    ));
    joining.follow(&loaded.settings, &node);

    if loaded.settings.is_dev {
        let founded = quorums::found_alone(&node).await;
        founded.map_err(|error| Failure::Failed(format!("--dev: {error}")))?;
    }
    if let config::Settings { data_dir: Some(data_dir), voter, store, .. } = &loaded.settings
        && (*voter || *store)
    {
        tokio::spawn(quorums::keep_name(node.clone(), data_dir.clone()));
    }
    Ok((node, joining))
}
