//! Gives the audit log its line about a request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use tidings_server::audit::{Audit, Change, Client, Effects, Kind};
use tidings_server::tls::Secured;

use crate::server::Caller;
use crate::server::request::routes::is_read;

const BACKUPS: [&str; 4] = [
    "/v1/tidings/snapshot",
    "/v1/tidings/store-backup",
    "/v1/tidings/consensus/backup",
    "/v1/tidings/consensus/recover",
];
const STORE: &str = "/v1/tidings/store/";

/// The extension of an answer that refuses its caller with another status than 403.
#[derive(Clone, Copy)]
pub(crate) struct Denial;

/// The extension of an answer with the ID or accessor of a new policy, role or token.
#[derive(Clone)]
pub(crate) struct Created(pub(crate) String);

/// Writes the line when it is dropped, so that a client cannot hide a write by hanging up.
pub(crate) struct Audited<'a> {
    audit: &'a Audit,
    caller: Caller,
    from: SocketAddr,
    subject: Option<Arc<str>>,
    method: Method,
    uri: Uri,
    /// 0 until there is an answer.
    status: u16,
    is_refused: bool,
    effects: Effects,
}

/// Has the line about this answer name what the request has changed.
pub(crate) fn recording(mut response: Response, changes: Vec<Change>) -> Response {
    response.extensions_mut().insert(changes);
    response
}

impl<'a> Audited<'a> {
    /// `None` without an audit log. The box keeps all other requests small.
    pub(crate) fn begin(
        audit: &'a Audit,
        head: &Parts,
        caller: &Caller,
        from: SocketAddr,
    ) -> Option<Box<Audited<'a>>> {
        audit.is_on().then(|| {
            Box::new(Audited {
                audit,
                caller: caller.clone(),
                from,
                subject: head.extensions.get::<Secured>().and_then(|it| it.subject.clone()),
                method: head.method.clone(),
                uri: head.uri.clone(),
                status: 0,
                is_refused: false,
                effects: Effects::default(),
            })
        })
    }

    pub(crate) fn answered(&mut self, response: &Response) {
        let status = response.status();
        self.status = status.as_u16();
        self.effects.changes = response.extensions().get().cloned().unwrap_or_default();
        self.effects.created = response.extensions().get::<Created>().map(|it| it.0.clone());
        self.is_refused = matches!(status, StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST)
            || response.extensions().get::<Denial>().is_some();
    }
}

impl Drop for Audited<'_> {
    fn drop(&mut self) {
        let kind = match self.uri.path() {
            _ if self.is_refused => Kind::Refusal,
            path if BACKUPS.contains(&path) => Kind::Backup,
            _ if is_read(&self.method, &self.uri) => return,
            path if path.starts_with(STORE) => Kind::StoreWrite,
            _ => Kind::Write,
        };
        // The audit log limits the lines without a name, which anybody can cause.
        let has_acted = self.caller.has_token() || self.status < 300;
        let who = self.caller.known().filter(|_| has_acted).map(|it| &*it.accessor);
        let client = Client { from: self.from, who, subject: self.subject.as_deref() };
        let target = self.uri.path_and_query().map_or("", |target| target.as_str());
        self.audit.http(&client, self.method.as_str(), target, self.status, kind, &self.effects);
    }
}
