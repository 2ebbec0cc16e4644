//! Client sessions. The header `X-Tidings-Session` of a request says what the client has seen; the
//! agent catches up first, and returns the session with the new reads and writes. A read with
//! `?consistent` catches up in the same way, with the last writes of all members.

use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use tidings::Error;
use tidings::errors::CommandError;
use tidings::kv::{EntryView, Policy, PolicyError, Token};
use tidings::session::{Coverage, RoundError, SESSION_WAIT, Session};
use tidings_proto::View;
use tidings_proto::base::session::SESSION_WRITERS_MAX;
use tidings_server::api::kv::Stale;
use tidings_server::os;
use tidings_settings::duration;

use crate::server::message::query::Query;
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App};

const HEADER: HeaderName = HeaderName::from_static("x-tidings-session");
/// The longest wait that a client gets.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The session of a request as text, if it has one.
#[derive(Debug)]
pub(crate) struct SessionHeader(Option<String>);

impl<S: Sync> FromRequestParts<S> for SessionHeader {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<SessionHeader, !> {
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        Ok(SessionHeader(parts.headers.get(HEADER).map(text)))
    }
}

/// A session that this agent has caught up with.
pub(crate) struct InSession {
    /// `None`: the client has no session.
    session: Option<Session>,
}

impl SessionHeader {
    /// Refuses a consistency that gossip cannot give, and waits until the agent has everything that
    /// the session has seen.
    pub(crate) async fn enter(
        self,
        app: &App,
        keyspace: &str,
        query: &Query,
        writes: bool,
    ) -> Result<InSession, ApiError> {
        check_consistency(query)?;
        let session = match self.0.as_deref().map(str::trim) {
            None => None,
            Some("") => Some(Session::new()),
            Some(text) => Some(text.parse().map_err(|e: tidings::session::InvalidSession| {
                ApiError::bad(format!("header X-Tidings-Session: {e}"))
            })?),
        };
        let mut session = session.or(writes.then(Session::new));
        let Some(own) = &mut session else {
            let name = keyspace.to_owned();
            let known = app.node.query(move |view, _| view.may_read(&name)).await?;
            return known
                .map(|()| InSession { session: None })
                .map_err(|e| Error::Refused(e).into());
        };
        match app.node.keyspace(keyspace).with(own).wait(wait(query)?).catch_up().await {
            // The first write creates the keyspace.
            Err(Error::Refused(CommandError::UnknownKeyspace { .. })) if writes => {}
            other => other?,
        }
        // A full session is refused before the write, because its client will try again.
        if writes && own.dots().count() >= SESSION_WRITERS_MAX {
            let mut full = own.clone();
            let room =
                move |view: &View<'_>| view.make_room(&mut full, view.writer()).then_some(full);
            let shortened = app.node.query(move |view, _| room(view)).await?;
            *own = shortened.ok_or(Error::Refused(CommandError::SessionFull))?;
        }
        Ok(InSession { session })
    }
}

impl InSession {
    /// Adds writes to the session and returns it to the client.
    pub(crate) fn wrote(mut self, tokens: &[Token], response: Response) -> Response {
        if let Some(session) = &mut self.session {
            for &dot in tokens.iter().flat_map(|token| &token.dots) {
                if !session.add(dot) {
                    return ApiError::from(Error::Refused(CommandError::SessionFull))
                        .into_response();
                }
            }
        }
        self.add_to(response)
    }

    /// Adds a read to the session: of one key, deleted or not, or of a prefix.
    pub(crate) async fn read(
        mut self,
        app: &App,
        (keyspace, key, many): (String, Vec<u8>, bool),
        response: Response,
    ) -> Result<Response, ApiError> {
        if let Some(mut session) = self.session.take() {
            let remember = move |view: &View<'_>| -> Result<Session, CommandError> {
                let entries: Vec<EntryView> = match many {
                    true => view.entries(&keyspace, &key).collect(),
                    false => view.entry(&keyspace, &key).into_iter().collect(),
                };
                entries.iter().try_for_each(|entry| view.add_to_session(entry, &mut session))?;
                Ok(session)
            };
            let session = app.node.query(move |view, _| remember(view)).await?;
            self.session = Some(session.map_err(Error::Refused)?);
        }
        Ok(self.add_to(response))
    }

    fn add_to(mut self, mut response: Response) -> Response {
        if let Some(session) = &mut self.session {
            session.used(os::unix_ms());
            if let Ok(text) = HeaderValue::from_str(&session.to_string()) {
                response.headers_mut().insert(HEADER, text);
            }
        }
        response
    }
}

/// What a read of gossip keys may claim. `None`: it has asked no member.
#[derive(Default)]
pub(crate) struct CaughtUp(Option<Coverage>);

impl CaughtUp {
    /// For `?consistent`, waits for the writes that other members have acknowledged. A blocking
    /// query needs no round, because a write that is still under way wakes it or the next one.
    pub(crate) async fn with_members(
        app: &App,
        keyspace: &str,
        wait: Wait,
        query: &Query,
    ) -> Result<CaughtUp, ApiError> {
        if !query.has("consistent") || wait.may_block() {
            return Ok(CaughtUp(None));
        }

        // The box keeps the futures of all other reads small.
        match Box::pin(app.node.keyspace(keyspace).catch_up_with_members()).await {
            Ok(coverage) => Ok(CaughtUp(Some(coverage))),
            Err(RoundError::Refused(refusal)) => Err(Error::Refused(refusal).into()),
            Err(RoundError::Stopped(stopped)) => Err(stopped.into()),
            Err(error @ RoundError::TooManyMembers { .. }) => {
                Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, error.to_string()))
            }
            // Consul answers the same without a leader, and its clients then try again.
            Err(error) => Err(ApiError::internal(error)),
        }
    }

    pub(crate) fn mark(self, mut response: Response) -> Response {
        let consistency = match self.0 {
            None => return response,
            Some(Coverage::Complete) => "consistent",
            Some(Coverage::Partial) => "stale",
        };
        let value = HeaderValue::from_static(consistency);
        response.headers_mut().insert("x-consul-effective-consistency", value);
        response
    }
}

/// Checks `?consistency=`, and refuses with the reason what the keyspace does not offer.
fn check_consistency(query: &Query) -> Result<(), ApiError> {
    let Some(asked) = query.text("consistency").filter(|asked| asked != "session") else {
        return Ok(());
    };
    Policy::default().set("consistency", &asked).map_err(|error| refused(&error))
}

/// Levels that need consensus are "not implemented"; everything else is a bad request.
pub(crate) fn refused(error: &PolicyError) -> ApiError {
    match error {
        PolicyError::Strong { .. } => ApiError::new(StatusCode::NOT_IMPLEMENTED, error.to_string()),
        _ => ApiError::bad(error.to_string()),
    }
}

fn wait(query: &Query) -> Result<Duration, ApiError> {
    let Some(text) = query.text("session-wait") else { return Ok(SESSION_WAIT) };
    let wait = duration::parse(&text).filter(|&wait| wait <= WAIT_MAX);
    wait.ok_or_else(|| {
        ApiError::bad(format!("session-wait {text:?}: expected a duration of at most 60s"))
    })
}

/// The writes that the session has seen and this agent lacks, for programs.
pub(crate) fn stale(missing: &[tidings::kv::Dot], text: &str) -> Response {
    let missing: Vec<String> =
        missing.iter().map(|dot| format!("{}:{}", dot.origin, dot.seq)).collect();
    (StatusCode::CONFLICT, crate::server::json(&Stale { error: text, missing }, false))
        .into_response()
}
