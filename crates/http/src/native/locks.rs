//! `/v1/tidings/consensus/locks`: the sessions, and the keys that they hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings_consensus::Error;
use tidings_consensus::model::{Behavior, Lock, LockSearch, Locks, Session, SessionId};
use tidings_server::acl::Resource;
use tidings_server::api::consensus as api;
use tokio::time::Instant;

use crate::server::caches::kept::Kept;
use crate::server::message::page::Page;
use crate::server::message::query::Query;
use crate::server::waiting::hurried::Hurried;
use crate::server::{ApiError, App, Caller, Claim, Need, Routes, json};

/// An answer that took several steps is reused this long for each step after the first.
const REUSE_PER_STEP: Duration = Duration::from_millis(800);
const ANSWERS_MAX: usize = 32;

/// By search and limit, each with the end of its use.
type Recent = Kept<(String, usize), (Arc<api::Locks>, Instant), ANSWERS_MAX>;

pub(super) fn routes() -> Routes {
    Routes::new()
        .get("/v1/tidings/consensus/locks", Need::AnyRight, Claim::Relayed, locks)
        .taking("search limit")
        .sharing(Arc::new(Recent::new()))
}

async fn locks(
    State(app): State<Arc<App>>,
    caller: Caller,
    Extension(recent): Extension<Arc<Recent>>,
    query: Query,
) -> Result<Response, ApiError> {
    let page = Page::parse(&query)?;
    let asked = (page.search().to_owned(), page.rows()?);
    if !caller.sees_all(Resource::Key) || !caller.sees_all(Resource::Session) {
        let (locks, _) = collect(&app, &asked.0, asked.1, Some((&caller, &page))).await?;
        return json(&locks, query.pretty());
    }
    if let Some((locks, _)) = recent.get(&asked).filter(|(_, until)| Instant::now() < *until) {
        return json(&*locks, query.pretty());
    }
    let (locks, steps) = collect(&app, &asked.0, asked.1, None).await?;
    let response = json(&locks, query.pretty());
    if steps > 1 {
        recent.put(asked, (Arc::new(locks), Instant::now() + REUSE_PER_STEP * (steps - 1)));
    }
    response
}

/// Also returns the number of steps. For a `narrow` caller, this agent does the search.
async fn collect(
    app: &App,
    search: &str,
    limit: usize,
    narrow: Option<(&Caller, &Page)>,
) -> Result<(api::Locks, u32), Error> {
    let (log, mut reads, mut steps) = (app.node.consensus(), Hurried::default(), 0);
    let mut all = Locks { next: Some(SessionId([0; 16])), ..Locks::default() };
    while let Some(from) = all.next {
        let asked = match narrow {
            Some(_) => LockSearch { from, limit: u32::MAX.into(), search: String::new() },
            None => LockSearch { from, limit: limit as u64, search: search.to_owned() },
        };
        let mut more = reads.read(|consistency| log.locks(asked.clone(), consistency)).await?;
        if let Some((caller, page)) = narrow {
            narrow_down(&mut more, caller, page);
        }
        all.sessions.extend(more.sessions);
        all.sessions.sort_by(|(a, _), (b, _)| (&a.spec.name, a.id).cmp(&(&b.spec.name, b.id)));
        all.sessions.truncate(limit);
        all.sessions_total += more.sessions_total;
        all.locks.extend(more.locks);
        all.locks.sort_by(|a, b| a.key.cmp(&b.key));
        all.locks.truncate(limit);
        all.locks_total += more.locks_total;
        (all.next, steps) = (more.next, steps + 1);
    }
    let locks = api::Locks {
        sessions: all
            .sessions
            .iter()
            .map(|(session, keys)| session_shape(session, *keys))
            .collect(),
        sessions_total: all.sessions_total,
        locks: all.locks.into_iter().map(lock_shape).collect(),
        locks_total: all.locks_total,
        stale: reads.is_stale,
    };
    Ok((locks, steps))
}

/// Keeps what the caller sees, and searches in that as a voter does.
fn narrow_down(step: &mut Locks, caller: &Caller, page: &Page) {
    step.sessions.retain(|(it, _)| caller.sees(Resource::Session, &it.spec.node));
    step.locks.retain(|it| {
        caller.sees(Resource::Session, &it.node) && caller.sees(Resource::Key, &it.key)
    });
    let mut held = BTreeMap::new();
    step.locks.iter().for_each(|it| *held.entry(it.holder.session).or_insert(0) += 1);
    let is_named = |id: SessionId, name: &str, node: &str| {
        [&id.to_string(), name, node].iter().any(|it| page.matches(it))
    };
    step.locks.retain(|it| {
        is_named(it.holder.session, &it.session_name, &it.node)
            || page.matches(&String::from_utf8_lossy(&it.key))
    });
    let holders = BTreeSet::from_iter(step.locks.iter().map(|it| it.holder.session));
    step.sessions.retain_mut(|(it, keys)| {
        *keys = held.get(&it.id).copied().unwrap_or(0);
        holders.contains(&it.id) || is_named(it.id, &it.spec.name, &it.spec.node)
    });
    (step.sessions_total, step.locks_total) = (step.sessions.len() as u64, step.locks.len() as u64);
}

fn session_shape(Session { id, spec, .. }: &Session, keys: u64) -> api::Session {
    let health = spec.follows_node.then(|| "serfHealth".to_owned());
    let others = spec.node_checks.iter().chain(&spec.service_checks).cloned();
    let behavior = match spec.behavior {
        Behavior::Release => "release",
        Behavior::Delete => "delete",
    };
    api::Session {
        id: id.to_string(),
        name: spec.name.clone(),
        node: spec.node.clone(),
        ttl_ms: spec.ttl.map(|ttl| ttl.as_millis() as u64),
        lock_delay_ms: spec.lock_delay.as_millis() as u64,
        behavior: behavior.to_owned(),
        checks: health.into_iter().chain(others).collect(),
        keys,
    }
}

fn lock_shape(Lock { key, holder, session_name, node }: Lock) -> api::Lock {
    api::Lock {
        key: String::from_utf8_lossy(&key).into_owned(),
        key_b64: str::from_utf8(&key).is_err().then(|| BASE64_STANDARD.encode(&key)),
        session: holder.session.to_string(),
        session_name,
        node,
        token: holder.token,
    }
}
