//! Applies the settings and files that can change while the agent runs.

use std::sync::Arc;

use tidings::config::Zones;
use tidings::errors::CommandError;
use tidings::keyring::Rekeyed;
use tidings::{Config, Node};
use tidings_http::{App, Guard, ReloadRequest};
use tidings_server::agent::AgentState;
use tidings_server::api::reload::Reloaded;
use tidings_server::checks::{Defined, check_mirror_files, check_services};
use tidings_server::config::flags::Agent;
use tidings_server::config::{self, Loaded, Settings};
use tidings_server::enrolment::{self, Issuing};
use tidings_server::failure::Failure;
use tidings_server::handlers::Handlers;
use tidings_server::joining::Joining;
use tidings_server::log::Log;
use tokio::sync::{mpsc, oneshot};

use super::aside::aside;
use super::{networks, signatures};

/// What a reload changes besides the node and the HTTP interface.
pub(super) struct Parts {
    pub(super) http: Arc<App>,
    pub(super) handlers: Handlers,
    pub(super) joining: Joining,
    pub(super) gate: tidings_redis::Gate,
}

/// All that a reload needs, so that it can move to another thread.
pub(super) struct Reloader {
    pub(super) flags: Agent,
    pub(super) loaded: Loaded,
    pub(super) parts: Parts,
    pub(super) log: Log,
}

impl Reloader {
    pub(super) async fn run(
        mut self: Box<Self>,
        agent: &Arc<AgentState>,
        force: bool,
    ) -> (Box<Reloader>, Result<Reloaded, Failure>) {
        let agent = Arc::clone(agent);
        let reloading = async move || {
            let Reloader { flags, loaded, parts, log } = &mut *self;
            let result = reload(flags, loaded, &agent, parts, log, force).await;
            if result.is_ok() {
                agent.restart.files.send_replace(config::fingerprints::of_files(&loaded.settings));
            }
            (self, result)
        };
        aside(reloading).await
    }
}

/// Asks for a reload of the files that an issuer has given. It is forced, because the cluster has
/// changed already: a host that waited for a straggler would keep an old secret, or stay cut off.
pub(super) async fn follow_issuer(orders: mpsc::Sender<ReloadRequest>) -> Result<(), String> {
    const ENDING: &str = "the agent is shutting down";
    let (answer, answered) = oneshot::channel();
    orders.send(ReloadRequest { force: true, answer }).await.map_err(|_| ENDING)?;

    let reloaded = answered.await.map_err(|_| ENDING)?;
    reloaded.map(drop).map_err(|failure| format!("its reload is refused: {failure}"))
}

/// Takes over what can change while running. An error says what changed all the same.
async fn reload(
    flags: &Agent,
    running: &mut Loaded,
    agent: &AgentState,
    parts: &mut Parts,
    log: &Log,
    force: bool,
) -> Result<Reloaded, Failure> {
    let mut early = Reloaded::default();
    let reloaded = match reload_security(flags, running, agent, force, &mut early).await {
        Ok(newer) => reload_settings(running, newer, agent, parts, log).await,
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
    agent: &AgentState,
    force: bool,
    done: &mut Reloaded,
) -> Result<Loaded, Failure> {
    let settings = &mut running.settings;
    let newer = config::load(flags)
        .and_then(|newer| enrolment::derive_files(&newer.settings).map(|()| newer));
    let wanted = newer.as_ref().ok().map(|newer| &newer.settings.signatures);
    let signed =
        signatures::reload(&mut settings.signatures, wanted, agent, force, &mut done.changed).await;
    let newer = newer?;
    signed?;
    let rekeyed = reload_keyring(settings, &agent.node, force).await?;
    done.changed.extend(rekeyed.changed.then(|| "keyring".to_owned()));
    done.cut_off = rekeyed.cut_off;
    if super::pool::reload(&settings.sites, &agent.node, force).await? {
        done.changed.push("wan_keyring".to_owned());
    }
    if settings.gossip_allow != newer.settings.gossip_allow {
        networks::reload(&newer.settings.gossip_allow, &agent.node, force).await?;
        settings.gossip_allow.clone_from(&newer.settings.gossip_allow);
        done.changed.push("gossip_allow".to_owned());
    }
    done.changed.extend(agent.tls.reload(&newer.settings.tls)?.into_iter().map(str::to_owned));
    settings.tls.clone_from(&newer.settings.tls);
    Ok(newer)
}

async fn reload_keyring(settings: &Settings, node: &Node, force: bool) -> Result<Rekeyed, Failure> {
    if settings.keyring.is_none() {
        return Ok(Rekeyed::default());
    }
    let rekeyed = node.reload_keyring(force).await;
    let rekeyed = rekeyed.map_err(|error| Failure::Misuse(error.to_string()))?;
    for name in &rekeyed.cut_off {
        tracing::warn!("reload: {name} is isolated: it has no key in common with this node");
    }
    Ok(rekeyed)
}

async fn reload_settings(
    running: &mut Loaded,
    newer: Loaded,
    agent: &AgentState,
    parts: &mut Parts,
    log: &Log,
) -> Result<Reloaded, Failure> {
    let guard = Guard::new(&newer, &running.settings)?;
    let issuing = Issuing::read(&newer.settings)?;
    let logins = tidings_redis::Logins::load(&newer, &running.settings)?;
    let services = Defined::of(&newer.settings, tidings_server::checks::reread_files)?;
    check_services(&running.settings.signatures, services.services())?;
    check_mirror_files(&newer.settings.mirror)?;
    parts.handlers.prepare(&newer.settings.handlers)?;
    let (mut changed, restart) = running.differing(&newer);
    apply_settings(&running.settings, &newer.settings, agent, &mut parts.joining).await.map_err(
        |error| match error {
            tidings::Error::Refused(CommandError::Setting(_) | CommandError::Tag { .. }) => {
                Failure::Misuse(error.to_string())
            }
            _ => Failure::Failed(error.to_string()),
        },
    )?;
    log.set_level(newer.settings.log_level);
    agent.about.set_profile(&newer.settings.profile);
    if parts.http.replace_guard(guard) && !changed.iter().any(|key| key == "http_tokens") {
        changed.push("http_tokens".to_owned()); // the same file with other tokens
    }
    if parts.gate.replace(logins) && !changed.iter().any(|key| key == "redis_users") {
        changed.push("redis_users".to_owned());
    }
    if agent.registrar.replace_files(services) && !changed.iter().any(|key| key == "services") {
        changed.push("services".to_owned()); // the same path with other services
    }
    // After the files, so that an instance which moves into one is never withdrawn.
    agent.registrar.mirror(&newer.settings.mirror);
    changed.extend(agent.enrolment.replace(issuing).then(|| "issuer_groups".to_owned()));
    parts.handlers.apply(&newer.settings.handlers).await;
    let mut warnings = agent.registrar.file_warnings();
    warnings.extend(agent.registrar.hidden());
    warnings.extend(signatures::warnings(&running.settings.signatures, &agent.node).await);
    warnings.extend(newer.file_doubts().inspect(|doubt| tracing::warn!("{doubt}")));
    running.reload(newer);
    Ok(Reloaded { changed, restart, cut_off: Vec::new(), warnings })
}

/// Tags may be refused for their size, so they come first.
async fn apply_settings(
    old: &Settings,
    new: &Settings,
    agent: &AgentState,
    joining: &mut Joining,
) -> Result<(), tidings::Error> {
    let AgentState { node, tags, .. } = agent;
    if !tags.follows(&new.tags).await {
        // The tag `zone` and the list of zones may change together: any zone will do meanwhile.
        let any = Config { zones: Zones::default(), ..old.gossip.clone() };
        node.reconfigure(any).await?;
        if let Err(error) = tags.reload(node, &new.tags).await {
            node.reconfigure(old.gossip.clone()).await?;
            return Err(error);
        }
    }
    let cluster = old.gossip.cluster.clone();
    let compression = old.gossip.compression;
    node.reconfigure(Config { cluster, compression, ..new.gossip.clone() }).await?;
    joining.reload(new, node).await
}

/// Says in the verdict, the log and the audit log what a reload came to.
pub(super) fn note_reload(agent: &AgentState, result: &Result<Reloaded, Failure>) {
    agent.restart.facts.send_modify(|facts| {
        facts.refusal = result.as_ref().err().map(ToString::to_string);
        if let Ok(reloaded) = result {
            facts.pending.clone_from(&reloaded.restart);
        }
    });

    agent.audit.reloaded(result.as_ref().ok().map(|it| &it.changed[..]));
    match result {
        Ok(Reloaded { changed, restart, .. }) => {
            for key in restart {
                tracing::warn!("reload: {key} changed in the settings, but needs a restart");
            }
            let changed =
                if changed.is_empty() { "nothing".to_owned() } else { changed.join(", ") };
            tracing::info!("reload done: changed {changed}");
        }
        Err(failure) => tracing::error!("reload refused, {failure}"),
    }
}
