//! Runs an agent: starts the node and its HTTP interface, reacts to signals, and leaves the cluster
//! at the end.

mod networks;
mod renewal;
mod signatures;
mod systemd;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings::config::Zones;
use tidings::errors::CommandError;
use tidings::keyring::Rekeyed;
use tidings::{Config, Node, StartError};
#[cfg(feature = "dns")]
use tidings_dns::Dns;
use tidings_http::{AgentInfo, App, Guard, ReloadRequest, Setup};
use tidings_server::api::reload::Reloaded;
use tidings_server::checks::{Defined, check_services};
use tidings_server::config::flags::Agent;
use tidings_server::config::{self, Loaded, Settings};
use tidings_server::failure::{Failure, bind_reason};
use tidings_server::handlers::Handlers;
use tidings_server::joining::Joining;
use tidings_server::log::{self, Log};
use tidings_server::os;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::open_files::Shares;

/// How long a leaving agent waits for its peers to hear of it.
const LEAVE_WAIT: Duration = Duration::from_secs(5);
/// How long the answer to a leave over HTTP may take to reach its caller.
const LAST_ANSWER_WAIT: Duration = Duration::from_millis(50);

/// Runs an agent in the foreground until it has left.
pub(crate) fn run(flags: &Agent) -> Result<(), Failure> {
    if let Some(parent) = flags.die_with_parent
        && !os::die_with_parent(parent)
    {
        return Err(Failure::Failed(format!("--die-with-parent {parent}: that process is gone")));
    }
    let loaded = config::load(flags)?;
    let log = log::start(loaded.settings.log_level);
    os::set_mmap_threshold();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::Failed(format!("cannot start the async runtime: {error}")))?;
    let result = runtime.block_on(run_until_stopped(flags, loaded, &log));
    log.flush();
    runtime.shutdown_background();
    result
}

pub(crate) fn check_http(loaded: &Loaded) -> Result<(), Failure> {
    Guard::new(loaded, &loaded.settings).map(drop)
}

/// Reloads asked for over HTTP that wait; further callers wait for room.
const RELOADS_WAITING_MAX: usize = 4;

/// What runs the programs of the settings file.
struct Programs {
    handlers: Handlers,
    joining: Joining,
}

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

async fn run_until_stopped(flags: &Agent, mut loaded: Loaded, log: &Log) -> Result<(), Failure> {
    let mut signals = Signals::install()
        .map_err(|error| Failure::Failed(format!("cannot listen for signals: {error}")))?;
    let shares = Shares::of(os::raise_file_limit(), loaded.settings.store);
    let wanted = loaded.settings.http;
    let setup = Setup::read(&loaded)?;
    let listener = tidings_http::listen(wanted).map_err(|error| {
        Failure::Failed(format!("http {wanted}: {}", bind_reason(&error, "Consul", "--http")))
    })?;
    let http = listener.local_addr().unwrap_or(wanted);
    #[cfg(feature = "dns")]
    let dns = Dns::bind(&loaded)?;
    #[cfg(not(feature = "dns"))]
    if loaded.settings.dns.is_some() && !loaded.is_default("dns") {
        tracing::warn!("this build has no DNS: run `make build`, then use target/release/tidings");
    }
    #[cfg(feature = "store")]
    let redis = loaded.settings.redis.map(listen_for_redis).transpose()?;
    let (node, joining) = tokio::select! {
        started = start(&loaded) => started?,
        () = signals.end() => return Ok(()),
    };
    let (reload_orders, reloads) = mpsc::channel(RELOADS_WAITING_MAX);
    systemd::reload::serve(reload_orders.clone())?;
    #[cfg(feature = "dns")]
    let about = AgentInfo::new(&loaded.settings, http, dns.as_ref().map(Dns::addr));
    #[cfg(not(feature = "dns"))]
    let about = AgentInfo::new(&loaded.settings, http, None);
    let app = App::start(node.clone(), setup, about, reload_orders).await?;
    joining.end_alarms_in(Arc::clone(&app.journal), node.clone());
    let (routes, watches) = mpsc::channel(1);
    let mut handlers = Handlers::new(node.clone(), Arc::clone(&app.registrar), http, routes);
    handlers.prepare(&loaded.settings.handlers)?;
    handlers.apply(&loaded.settings.handlers).await;
    let listener = listener.into_std();
    listener
        .and_then(|listener| tidings_http::start(listener, Arc::clone(&app), shares.http, watches))
        .map_err(|error| Failure::Failed(format!("http {http}: {error}")))?;
    #[cfg(feature = "dns")]
    if let Some(dns) = dns {
        tracing::info!(dns = %dns.addr(), "answering DNS queries");
        dns.start(node.clone(), shares.dns)
            .map_err(|error| Failure::Failed(format!("dns: {error}")))?;
    }
    #[cfg(feature = "store")]
    if let Some(listener) = redis {
        let (tokens, mode) = (app.tokens.subscribe(), loaded.settings.redis_mode);
        let started =
            tidings_redis::start(listener, node.clone(), tokens, mode, shares.redis).await;
        started.map_err(|error| Failure::Failed(format!("redis: {error}")))?;
    }
    tokio::spawn(systemd::supervise(node.clone()));
    tracing::info!(id = %node.id(), gossip = %node.addr(), %http, "agent {} started", node.name());
    warn_about(&loaded, &node);
    let mut programs = Programs { handlers, joining };
    serve(flags, &mut loaded, &app, &mut programs, log, &mut signals, reloads).await?;
    drop(programs.joining);
    app.registrar.close().await;
    node.stop().await;
    drop(programs.handlers);
    tracing::info!("agent ended");
    Ok(())
}

/// Answers signals and requests for a reload until the agent has to stop.
async fn serve(
    flags: &Agent,
    loaded: &mut Loaded,
    app: &App,
    programs: &mut Programs,
    log: &Log,
    signals: &mut Signals,
    mut reloads: mpsc::Receiver<ReloadRequest>,
) -> Result<(), Failure> {
    let mut renewal = renewal::Renewal::default();
    loop {
        tokio::select! {
            expires_ms = renewal::due(&app.node) => {
                renewal.look(&mut loaded.settings.signatures, app, expires_ms).await;
            }
            action = signals.next() => match action {
                SignalAction::Reload => {
                    note_reload(&reload(flags, loaded, app, programs, log, false).await);
                }
                SignalAction::Terminate if !loaded.settings.leave_on_terminate => {
                    tracing::info!("stopping without leaving the cluster");
                    systemd::stopping();
                    return Ok(());
                }
                SignalAction::Terminate | SignalAction::Interrupt => {
                    tracing::info!("leaving");
                    systemd::stopping();
                    leave(&app.node, signals).await;
                    return Ok(());
                }
            },
            Some(ReloadRequest { force, answer }) = reloads.recv() => {
                let result = reload(flags, loaded, app, programs, log, force).await;
                note_reload(&result);
                let _ = answer.send(result); // who asked may have gone
            }
            () = app.leaving.notified() => {
                tokio::time::sleep(LAST_ANSWER_WAIT).await;
                return Ok(());
            }
            reason = app.node.stopped() => match reason {
                Some(reason) => return Err(Failure::Failed(format!("the node ended: {reason}"))),
                None => return Ok(()),
            },
        }
    }
}

/// Logs what an operator may not have meant.
fn warn_about(loaded: &Loaded, node: &Node) {
    let settings = &loaded.settings;
    loaded.doubts().iter().for_each(|doubt| tracing::warn!("{doubt}"));
    if settings.advertised().is_none() && node.addr().ip().is_loopback() {
        tracing::warn!(
            "this host has no route to others yet: it takes an address once it has one, or from --advertise"
        );
    }
    if settings.plaintext && settings.keyring.is_none() {
        tracing::warn!("no encryption: anyone who can reach {} can write any data", node.addr());
    }
}

async fn start(loaded: &Loaded) -> Result<(Node, Joining), Failure> {
    let builder = loaded.configure(Node::builder(loaded.settings.name.clone()));
    let (mut joining, builder) = Joining::prepare(&loaded.settings, builder).await;
    let node = builder.start().await.map_err(|error: StartError| {
        let text = match &error {
            StartError::Bind { addr, source } => {
                format!("gossip {addr}: {}", bind_reason(source, "Serf", "--bind"))
            }
            error => error.to_string(),
        };
        if error.misuse() { Failure::Misuse(text) } else { Failure::Failed(text) }
    })?;
    joining.follow(&loaded.settings, &node);
    Ok((node, joining))
}

/// Tells the cluster; a second signal ends the wait.
async fn leave(node: &Node, signals: &mut Signals) {
    tokio::select! {
        result = tokio::time::timeout(LEAVE_WAIT, node.leave()) => match result {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!("cannot leave: {error}"),
            Err(_) => tracing::warn!("leaving the cluster timed out: stopping anyway"),
        },
        () = signals.end() => tracing::warn!("stopping without waiting for the leave to finish"),
    }
}

/// Takes over what can change while running. An error says what changed all the same.
async fn reload(
    flags: &Agent,
    running: &mut Loaded,
    app: &App,
    programs: &mut Programs,
    log: &Log,
    force: bool,
) -> Result<Reloaded, Failure> {
    let mut early = Reloaded::default();
    let reloaded = match reload_security(flags, running, app, force, &mut early).await {
        Ok(newer) => reload_settings(running, newer, app, programs, log).await,
        Err(failure) => Err(failure),
    };
    match reloaded {
        Ok(mut reloaded) => {
            reloaded.changed.extend(early.changed);
            Ok(Reloaded { cut_off: early.cut_off, ..reloaded })
        }
        Err(failure) if early.changed.is_empty() => Err(failure.after("nothing changed")),
        Err(failure) => {
            Err(failure.after(&format!("nothing changed but the {}", early.changed.join(" and "))))
        }
    }
}

/// Reads the settings, and applies those that keep hosts out. They can be urgent, so they come first,
/// and stay if a later step fails.
async fn reload_security(
    flags: &Agent,
    running: &mut Loaded,
    app: &App,
    force: bool,
    done: &mut Reloaded,
) -> Result<Loaded, Failure> {
    let (newer, settings) = (config::load(flags), &mut running.settings);
    let wanted = newer.as_ref().ok().map(|newer| &newer.settings.signatures);
    let signed =
        signatures::reload(&mut settings.signatures, wanted, app, force, &mut done.changed).await;
    let newer = newer?;
    signed?;
    let rekeyed = reload_keyring(settings, &app.node, force).await?;
    done.changed.extend(rekeyed.changed.then(|| "keyring".to_owned()));
    done.cut_off = rekeyed.cut_off;
    if settings.gossip_allow != newer.settings.gossip_allow {
        networks::reload(&newer.settings.gossip_allow, &app.node, force).await?;
        settings.gossip_allow.clone_from(&newer.settings.gossip_allow);
        done.changed.push("gossip_allow".to_owned());
    }
    Ok(newer)
}

async fn reload_keyring(settings: &Settings, node: &Node, force: bool) -> Result<Rekeyed, Failure> {
    if settings.keyring.is_none() {
        return Ok(Rekeyed::default());
    }
    let rekeyed = node.reload_keyring(force).await;
    let rekeyed = rekeyed.map_err(|error| Failure::Misuse(error.to_string()))?;
    for name in &rekeyed.cut_off {
        tracing::warn!("reload: {name} is cut off: it has no key in common with this node");
    }
    Ok(rekeyed)
}

async fn reload_settings(
    running: &mut Loaded,
    newer: Loaded,
    app: &App,
    programs: &mut Programs,
    log: &Log,
) -> Result<Reloaded, Failure> {
    let guard = Guard::new(&newer, &running.settings)?;
    let services =
        Defined::of(&newer.settings, |path, scripts| app.registrar.reread_files(path, scripts))?;
    check_services(&running.settings.signatures, services.services())?;
    programs.handlers.prepare(&newer.settings.handlers)?;
    let (mut changed, restart) = running.differing(&newer);
    apply_settings(&running.settings, &newer.settings, &app.node, &mut programs.joining)
        .await
        .map_err(|error| match error {
            tidings::Error::Refused(CommandError::Setting(_) | CommandError::Tag { .. }) => {
                Failure::Misuse(error.to_string())
            }
            _ => Failure::Failed(error.to_string()),
        })?;
    log.set_level(newer.settings.log_level);
    app.about.set_profile(&newer.settings.profile);
    if app.replace_guard(guard) && !changed.iter().any(|key| key == "http_tokens") {
        changed.push("http_tokens".to_owned()); // the same file with other tokens
    }
    if app.registrar.replace_files(services) && !changed.iter().any(|key| key == "services") {
        changed.push("services".to_owned()); // the same path with other services
    }
    programs.handlers.apply(&newer.settings.handlers).await;
    let mut warnings = app.registrar.file_warnings();
    warnings.extend(app.registrar.hidden());
    warnings.extend(signatures::warnings(&running.settings.signatures, &app.node).await);
    warnings.extend(newer.file_doubts().inspect(|doubt| tracing::warn!("{doubt}")));
    running.apply_reloadable(newer);
    Ok(Reloaded { changed, restart, cut_off: Vec::new(), warnings })
}

/// Tags may be refused for their size, so they come first.
async fn apply_settings(
    old: &Settings,
    new: &Settings,
    node: &Node,
    joining: &mut Joining,
) -> Result<(), tidings::Error> {
    let differs = |(key, value): &(&String, &String)| old.tags.get(*key) != Some(*value);
    let set: Vec<(String, String)> =
        new.tags.iter().filter(differs).map(|(key, value)| (key.clone(), value.clone())).collect();
    let unset: Vec<String> =
        old.tags.keys().filter(|key| !new.tags.contains_key(*key)).cloned().collect();
    if !set.is_empty() || !unset.is_empty() {
        // The tag `zone` and the list of zones may change together: any zone will do meanwhile.
        let any = Config { zones: Zones::default(), ..old.gossip.clone() };
        node.reconfigure(any).await?;
        if let Err(error) = node.set_tags(set, unset).await {
            node.reconfigure(old.gossip.clone()).await?;
            return Err(error);
        }
    }
    let cluster = old.gossip.cluster.clone();
    node.reconfigure(Config { cluster, ..new.gossip.clone() }).await?;
    joining.reload(new, node).await
}

/// Says in the log what a reload came to.
fn note_reload(result: &Result<Reloaded, Failure>) {
    match result {
        Ok(Reloaded { changed, restart, .. }) => {
            for key in restart {
                tracing::warn!("reload: {key} changed in the settings, but needs a restart");
            }
            let changed =
                if changed.is_empty() { "nothing".to_owned() } else { changed.join(", ") };
            tracing::info!("reload done: changed {changed}");
        }
        Err(Failure::Misuse(text) | Failure::Failed(text)) => {
            tracing::error!("reload refused, {text}");
        }
        Err(Failure::PipeClosed) => {}
    }
}

#[cfg(feature = "store")]
fn listen_for_redis(addr: std::net::SocketAddr) -> Result<tokio::net::TcpListener, Failure> {
    tidings_http::listen(addr).map_err(|error| {
        Failure::Failed(format!("redis {addr}: {}", bind_reason(&error, "Redis", "--redis")))
    })
}
