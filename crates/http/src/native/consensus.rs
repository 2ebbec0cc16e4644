//! `/v1/tidings/consensus`: the state of the Raft log, and the operations on it.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, HttpBody};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use tidings_consensus::access::{Secret, for_client};
use tidings_consensus::model::{Bytes, Prefix, Role, Status, VoterStatus, VoterTrouble};
use tidings_consensus::{Consensus, Error};
use tidings_server::acl::Resource::Operator;
use tidings_server::api::consensus::{self as api, Absence, BACKUP_BYTES_MAX, SALVAGED_FROM};
use tidings_server::backup::record::RECOVERY_KEYSPACE;
use tidings_server::config::strong::{self, ALL_KEYS, PREFIX_EXPECTED};
use tidings_server::health::log::as_written;
use tidings_server::text;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use crate::server::message::body::body_until;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, Claim, Need, Routes, body_within, json};

const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// How long a backup may take to arrive.
const UPLOAD_TIME_MAX: Duration = Duration::from_secs(3600);
/// How long the status with `?brief` waits for a voter, and how long it is reused.
const BRIEF_WAIT: Duration = Duration::from_millis(850);
const BRIEF_REUSE: Duration = Duration::from_secs(1);
/// This gossip key names the backup while `tidings restore` replaces a lost log. Once the log and
/// the ring work again, nothing else tells a repetition of that command from an ordinary restore.
const RESTORING_KEY: &str = "restoring";

/// The last status with `?brief`, and when it came. Viewers wait here while one of them asks.
type Brief = Arc<Mutex<Option<(Result<Status, Error>, Instant)>>>;

pub(super) fn routes() -> Routes {
    Routes::new()
        .get("/v1/tidings/consensus", Need::Read(Operator), Claim::Relayed, status)
        .taking("brief")
        .sharing(Brief::default())
        .merge(super::locks::routes())
        .put("/v1/tidings/consensus/init", Need::Write(Operator), Claim::Relayed, init)
        .get("/v1/tidings/consensus/prefix", Need::AnyRight, Claim::Replica, prefixes)
        .put("/v1/tidings/consensus/prefix", Need::Write(Operator), Claim::Relayed, add_prefix)
        .taking("prefix import")
        .delete(
            "/v1/tidings/consensus/prefix",
            Need::Write(Operator),
            Claim::Relayed,
            cancel_prefix,
        )
        .taking("prefix")
        .put("/v1/tidings/consensus/voters", Need::Write(Operator), Claim::Relayed, set_voters)
        .get("/v1/tidings/consensus/backup", Need::Backup, Claim::Local, backup)
        .taking("salvage")
        .put("/v1/tidings/consensus/recover", Need::Restore, Claim::Local, recover)
        .taking("voter force empty restoring")
        .delete("/v1/tidings/consensus/recover", Need::Restore, Claim::Local, end_restoring)
        .put(
            "/v1/tidings/consensus/allow-locks",
            Need::Write(Operator),
            Claim::Relayed,
            allow_locks,
        )
}

async fn status(
    State(app): State<Arc<App>>,
    Extension(brief): Extension<Brief>,
    query: Query,
) -> Result<Response, ApiError> {
    if !switch(&query, "brief")? {
        return json(&full_status(&app).await?, query.pretty());
    }
    let mut last = brief.lock().await;
    let (status, _) = match last.as_ref().filter(|(_, at)| at.elapsed() < BRIEF_REUSE) {
        Some(recent) => recent,
        None => last.insert((app.node.consensus().status_within(BRIEF_WAIT).await, Instant::now())),
    };
    json(&shape(status.clone()?), query.pretty())
}

/// With what `tidings restore` needs to know before it replaces the log.
async fn full_status(app: &App) -> Result<api::Status, ApiError> {
    let mut status = shape(app.node.consensus().status().await?);
    for voter in &mut status.voters {
        if voter.absence == Some(Absence::Silent) {
            voter.absence = Some(why_silent(app, &voter.name).await);
        }
    }

    status.unfinished = app.node.consensus().directory().is_some_and(|directory| {
        let open = || directory.prefixes.iter().filter(|prefix| prefix.open);
        let is_open = |inherited: &Bytes| open().any(|prefix| inherited.starts_with(&prefix.bytes));
        !directory.founding.inherited.iter().all(is_open)
    });

    let restoring = app.node.query(|view, _| {
        let value = view.entry(RECOVERY_KEYSPACE, RESTORING_KEY.as_bytes())?.value?;
        std::str::from_utf8(&value).ok()?.parse::<u64>().ok()
    });
    status.restoring = restoring.await?;
    Ok(status)
}

/// For a voter or a member of the store that does not answer.
pub(super) async fn why_silent(app: &App, name: &str) -> Absence {
    if app.node.consensus().was_removed(name).await {
        Absence::Removed
    } else if app.node.members().get(name).is_none() {
        Absence::Forgotten
    } else {
        Absence::Silent
    }
}

async fn init(State(app): State<Arc<App>>, query: Query, body: Body) -> Result<Response, ApiError> {
    let api::Init { voters, import } = request(body).await?;
    let status = detached(&app, "init", |log| async move { log.init(voters, import).await });
    json(&shape(status.await?), query.pretty())
}

/// What this agent keeps away from gossip. Unlike the status, this asks no voter.
async fn prefixes(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let prefixes = app.node.consensus().prefixes();
    json(&Vec::from_iter(prefixes.iter().map(|bytes| as_written(bytes))), query.pretty())
}

async fn add_prefix(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let ((prefix, bytes), import) = (prefix_of(&query)?, switch(&query, "import")?);
    let add = |log: Consensus| async move { log.add_prefix(bytes, import).await };
    let imported = detached(&app, "prefix add", add).await?;
    json(&api::Added { prefix, imported }, query.pretty())
}

async fn cancel_prefix(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let (prefix, bytes) = prefix_of(&query)?;
    // The Raft log accepts any prefix, but a typing error must not look like success.
    if app.node.consensus().status().await?.prefixes.iter().all(|known| known.bytes != bytes) {
        let text =
            format!("the Raft log has no prefix {prefix:?}: see `tidings consensus prefix list`");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    detached(&app, "prefix cancel", |log| async move { log.cancel_prefix(bytes).await }).await?;
    json(&true, false)
}

async fn set_voters(
    State(app): State<Arc<App>>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let api::Voters { voters } = request(body).await?;
    let status = detached(&app, "voters set", |log| async move { log.set_voters(voters).await });
    json(&shape(status.await?), query.pretty())
}

/// Keeps its turn until the client has all of it, or has gone.
struct BackupFile {
    file: Vec<u8>,
    _turn: OwnedMutexGuard<()>,
}

impl AsRef<[u8]> for BackupFile {
    fn as_ref(&self) -> &[u8] {
        &self.file
    }
}

async fn backup(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    const PATIENCE: Duration = Duration::from_secs(60);

    let busy = |_| Error::Blocked { reason: "another backup is under way: try again".to_owned() };
    let turn = timeout(PATIENCE, Arc::clone(&app.backing_up).lock_owned()).await.map_err(busy)?;
    let body = |file| axum::body::Bytes::from_owner(BackupFile { file, _turn: turn });

    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    if !switch(&query, "salvage")? {
        // If this agent has no role, the voters decide by the token.
        let secret = app.acl().and_then(|acl| acl.secret_or_default(caller.secret()));
        let log = app.node.consensus();
        let file = for_client(secret.map(|text| Secret { text }), log.backup()).await?;
        return Ok((kind, body(file)).into_response());
    }
    let (voter, file) = app.node.consensus().salvage().await?;
    let voter = [(SALVAGED_FROM, utf8_percent_encode(&voter, NON_ALPHANUMERIC).to_string())];
    Ok((kind, voter, body(file)).into_response())
}

async fn recover(
    State(app): State<Arc<App>>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    // The turn outlasts a client that disconnects, or its repetition would run at the same time.
    tokio::spawn(recover_in_turn(app, query, body)).await.map_err(ApiError::internal)?
}

async fn recover_in_turn(app: Arc<App>, query: Query, body: Body) -> Result<Response, ApiError> {
    let (voters, force) = (query.all("voter").collect(), switch(&query, "force")?);
    let announced = body.size_hint().lower();
    if announced > BACKUP_BYTES_MAX as u64 {
        return Err(ApiError::too_large("backup", announced, BACKUP_BYTES_MAX));
    }
    // Only one such body is in memory at a time.
    let _turn = app.restoring.lock().await;
    let file = body_until(body, BACKUP_BYTES_MAX, "backup", Instant::now() + UPLOAD_TIME_MAX);
    let file = Vec::from(file.await?);
    let empty = switch(&query, "empty")?;
    if empty && !file.is_empty() {
        return Err(ApiError::bad("expected either a backup or `empty`".to_owned()));
    }
    if let Some(taken_ms) = query.text("restoring") {
        let bad = |_| ApiError::bad(format!("restoring={taken_ms:?}: expected a number"));
        let taken_ms: u64 = taken_ms.parse().map_err(bad)?;
        app.node.keyspace(RECOVERY_KEYSPACE).set(RESTORING_KEY, taken_ms.to_string()).await?;
    }
    let recover = |log: Consensus| async move {
        match empty {
            true => log.recover_empty(voters, force).await,
            false => log.recover(voters, file, force).await,
        }
    };
    let done = detached(&app, "recover", recover).await?;
    let recovered = api::Recovered {
        status: shape(done.status),
        kept_until: done.kept_until,
        sessions_ended: done.sessions_ended,
        locks_withheld_ms: done.locks_withheld.as_millis() as u64,
    };
    json(&recovered, query.pretty())
}

async fn end_restoring(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    app.node.keyspace(RECOVERY_KEYSPACE).delete(RESTORING_KEY).await?;
    json(&true, false)
}

async fn allow_locks(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    detached(&app, "allow-locks", |log| async move { log.allow_locks().await }).await?;
    json(&true, false)
}

/// Runs an operation to its end even if the client disconnects, and logs what came of it.
async fn detached<T, F>(
    app: &App,
    name: &'static str,
    operation: impl FnOnce(Consensus) -> F,
) -> Result<T, ApiError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Error>> + Send + 'static,
{
    let operation = operation(app.node.consensus().clone());
    let task = tokio::spawn(async move {
        let result = operation.await;
        match &result {
            Ok(_) => tracing::info!("consensus {name}: done"),
            Err(error) => tracing::warn!("consensus {name}: {error}"),
        }
        result
    });
    Ok(task.await.map_err(ApiError::internal)??)
}

async fn request<T: DeserializeOwned>(body: Body) -> Result<T, ApiError> {
    parse(&body_within(body, REQUEST_BYTES_MAX, "request").await?)
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let expected = r#"expected JSON such as {"voters":["a","b","c"]}"#;
    let bad = |error: &dyn std::fmt::Display| ApiError::bad(format!("{error}: {expected}"));
    let body = text::read_from(body, REQUEST_BYTES_MAX as u64).map_err(|it| bad(&it))?;
    serde_json::from_str(&body).map_err(|it| bad(&it))
}

/// `force=false` must not force anything.
pub(super) fn switch(query: &Query, name: &str) -> Result<bool, ApiError> {
    match query.text(name).map(|value| text::word(&value)).as_deref() {
        None | Some("false" | "0") => Ok(false),
        Some("" | "true" | "1") => Ok(true),
        Some(other) => Err(ApiError::bad(format!("{name}={other:?}: expected true or false"))),
    }
}

/// The prefix as people write it, and as the Raft log has it.
fn prefix_of(query: &Query) -> Result<(String, Bytes), ApiError> {
    let typed = query.bytes("prefix").unwrap_or_default();
    let prefix = std::str::from_utf8(typed).ok().and_then(strong::prefix).ok_or_else(|| {
        let typed = String::from_utf8_lossy(typed);
        ApiError::bad(format!("prefix {typed:?}: expected {PREFIX_EXPECTED}"))
    })?;
    let bytes = prefix.trim_start_matches(ALL_KEYS).as_bytes().into();
    Ok((prefix, bytes))
}

/// The strong prefixes that are in use, as far as this agent knows. It asks no voter.
pub(super) fn open_prefixes(app: &App) -> Vec<String> {
    let directory = app.node.consensus().directory();
    let open = directory.iter().flat_map(|it| &it.prefixes).filter(|prefix| prefix.open);
    open.map(|prefix| as_written(&prefix.bytes)).collect()
}

fn shape(status: Status) -> api::Status {
    let prefix = |Prefix { bytes, open }| api::Prefix { prefix: as_written(&bytes), open };
    api::Status {
        log: status.log.to_string(),
        predecessors: status.predecessors.iter().map(ToString::to_string).collect(),
        leader: status.leader,
        voters: status.voters.into_iter().map(voter_shape).collect(),
        prefixes: status.prefixes.into_iter().map(prefix).collect(),
        term: status.term,
        index: status.index,
        keys: status.keys,
        sessions: status.sessions,
        bytes: status.bytes,
        withholds_locks: status.withholds_locks,
        remedy: status.remedy,
        ..api::Status::default()
    }
}

fn voter_shape(status: VoterStatus) -> api::Voter {
    let VoterStatus { voter, role, last, applied, trouble } = status;
    let absence = match trouble {
        Some(VoterTrouble::Silent) => Some(Absence::Silent),
        Some(VoterTrouble::Wiped(_)) => Some(Absence::Wiped),
        _ => None,
    };
    let trouble = trouble.map(|trouble| trouble.to_string());
    let role = match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Learner => "learner",
        Role::Spare => "spare",
    };
    let (id, role) = (voter.id.to_string(), role.to_owned());
    api::Voter { name: voter.name, id, role, last, applied, trouble, absence }
}
