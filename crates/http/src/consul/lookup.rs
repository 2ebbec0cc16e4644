//! What the lookups of the catalog and of health share: waiting, indexes and kept answers.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use tidings::Stopped;
use tidings::services::PackedListing;
use tidings_server::acl::Resource;

use super::filter::Element;
use super::selection::{Distances, PARAMETERS, Selection};
use crate::server::answers::{Answer, Rendered};
use crate::server::blocking::{self, IndexKind, ReadResult, Wait};
use crate::server::publication::JOIN_WAIT;
use crate::server::query::{Query, path_bytes};
use crate::server::{ApiError, App, Caller, Need, Routes, gzip};

pub(super) struct Endpoint {
    /// If it ends with a slash, a name follows, which can contain further slashes.
    pub(super) path: &'static str,
    /// What that name is.
    pub(super) name: &'static str,
    pub(super) source: Source,
    /// What a filter applies to.
    pub(super) element: Element,
    pub(super) render: fn(&Selection<'_>) -> Result<Vec<u8>, ApiError>,
}

/// The changes after which an answer may differ.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Source {
    /// Those of the service with the name in the path.
    Service,
    /// Those of any instance, apart from its health. Each raises the index even if the answer stays
    /// the same, because clients wait here to learn when to look up their services again.
    Registrations,
    Everything,
}

/// One request.
pub(super) struct Lookup {
    app: Arc<App>,
    caller: Caller,
    endpoint: &'static Endpoint,
    name: String,
    query: Query,
    /// The same for all requests that get the same answer with the same rights.
    key: String,
    accepts_gzip: bool,
    /// The name of another site, and the copy of the service there.
    copy: Option<(String, Arc<PackedListing>)>,
}

pub(super) fn routes(endpoints: &'static [Endpoint]) -> Routes {
    endpoints.iter().fold(Routes::new(), |routes, endpoint| {
        let handler = move |State(app), caller: Caller, request: Request| {
            Lookup::new(app, caller, endpoint, &request.into_parts().0).answer()
        };
        match endpoint.path.ends_with('/') {
            true => routes.get(&format!("{}{{*name}}", endpoint.path), Need::ByName, handler),
            false => routes,
        }
        .get(endpoint.path, Need::ByName, handler)
    })
}

/// Checks the parameters that all lookups share, and that this agent knows the catalog. After an
/// empty answer, a proxy would drop all its backends; after an error, it keeps them.
pub(super) async fn may_look_up(app: &App, query: &Query) -> Result<(), ApiError> {
    query.check_common(app.datacenter())?;
    if app.has_joined() {
        return Ok(());
    }
    // The box keeps parked requests small.
    let joined = Box::pin(app.node.joined_within(JOIN_WAIT)).await;
    joined.map_err(|error| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
}

impl Lookup {
    pub(super) fn new(
        app: Arc<App>,
        caller: Caller,
        endpoint: &'static Endpoint,
        request: &Parts,
    ) -> Lookup {
        let name = path_bytes(request.uri.path(), endpoint.path);
        let name = String::from_utf8_lossy(&name).into_owned();
        let query = Query::parse(request.uri.query().unwrap_or_default());
        let mut key = request.uri.path().to_owned();
        for parameter in PARAMETERS {
            for value in query.all(parameter) {
                let _ = write!(key, "?{parameter}{}={value}", value.len()); // never fails
            }
        }
        let accepts_gzip = gzip::accepts(&request.headers);
        Lookup { app, caller, endpoint, name, query, key, accepts_gzip, copy: None }
    }

    /// Answers from this copy, and not from the catalog.
    #[cfg(feature = "sites")]
    pub(super) fn of_copy(self, site: &str, listing: Arc<PackedListing>) -> Lookup {
        let key = format!("{}?dc{}={site}", self.key, site.len());
        Lookup { key, copy: Some((site.to_owned(), listing)), ..self }
    }

    /// The index and the answer, without waiting and in the order of the names.
    pub(super) fn answer_now(&self) -> Result<(u64, Response), ApiError> {
        let answer = self.current(true)?;
        let index = self.index(&answer);
        Ok((index, self.response(index, answer.body.as_ref().expect("asked for"))))
    }

    async fn answer(self) -> Result<Response, ApiError> {
        if self.name.is_empty() && self.endpoint.path.ends_with('/') {
            return Err(ApiError::bad(format!("Missing {}", self.endpoint.name)));
        }
        may_look_up(&self.app, &self.query).await?;
        let wait = Wait::parse(&self.query)?;
        if wait.may_block() {
            Box::pin(self.wait(wait)).await?;
        }
        let Some(near) = self.query.text("near").filter(|node| !node.is_empty()) else {
            return Ok(self.answer_now()?.1);
        };
        // Round trips change all the time, so this order is neither kept nor part of the index.
        let index = self.index(&*self.current(false)?);
        let service = (self.endpoint.source == Source::Service).then_some(&*self.name);
        let distances = Box::pin(Distances::from(&self.app, near, service)).await?;
        Ok(self.response(index, &Rendered::new(self.render(distances)?)))
    }

    /// Waits as the client has asked, without holding a body.
    async fn wait(&self, wait: Wait) -> Result<(), ApiError> {
        let read = || {
            let read = |answer: Arc<Answer>| {
                let index = self.index(&answer);
                ReadResult { index, signature: index, value: () }
            };
            std::future::ready(self.current(false).map(read))
        };
        let (catalog, kind) = (&self.app.catalog, IndexKind::Counter);
        let changes = match self.endpoint.source {
            Source::Service => catalog.follow_index(&self.name),
            Source::Registrations => catalog.registered(),
            Source::Everything => catalog.latest(),
        };
        wait.read(changes, |index| *index, kind, read).await.map(drop)
    }

    /// The answer now. It is rendered only if its source has changed.
    fn current(&self, needs_body: bool) -> Result<Arc<Answer>, ApiError> {
        let App { catalog, answers, .. } = &*self.app;
        let (version, key) = match self.endpoint.source {
            Source::Service => {
                let copy = self.copy.as_ref().map(|(_, listing)| Arc::clone(listing));
                let listing = copy.unwrap_or_else(|| catalog.packed(&self.name));
                (listing.index, self.key_with_rights(Some(&listing)))
            }
            Source::Registrations => (*catalog.registered().borrow(), self.key_with_rights(None)),
            Source::Everything => (*catalog.latest().borrow(), self.key_with_rights(None)),
        };
        if let Some(kept) = answers.get(&key, version).filter(|it| it.body.is_some() || !needs_body)
        {
            self.caller.noting(!kept.is_filtered);
            return Ok(kept);
        }
        let body = self.render(Distances::default())?;
        Ok(answers.put(&key, version, body, self.caller.is_filtered()))
    }

    /// Callers share an answer if their rules hide the same. So all that may read a service and all
    /// nodes share one for that service, however their other rules differ.
    fn key_with_rights(&self, service: Option<&PackedListing>) -> Cow<'_, str> {
        let rights = self.caller.rights();
        let sees_each_spelling = |listing: &PackedListing| {
            let mut last = None;
            let mut names = listing.instances.iter().map(|it| it.service.name());
            names.all(|it| last.replace(it) == Some(it) || rights.may_read(Resource::Service, it))
        };
        let rules =
            |resource| (!self.caller.sees_all(resource)).then(|| rights.fingerprint(resource));
        let services =
            rules(Resource::Service).filter(|_| !service.is_some_and(sees_each_spelling));
        match (rules(Resource::Node), services) {
            (None, None) => Cow::Borrowed(&self.key),
            // The rules come first, where no request can put its own text.
            (nodes, services) => {
                let (nodes, services) = (nodes.unwrap_or(0), services.unwrap_or(0));
                format!("{nodes:x} {services:x} {}", self.key).into()
            }
        }
    }

    fn index(&self, answer: &Answer) -> u64 {
        if self.endpoint.source == Source::Registrations { answer.version } else { answer.index }
    }

    fn render(&self, distances: Distances) -> Result<Vec<u8>, ApiError> {
        let Lookup { app, caller, endpoint, name, query, .. } = self;
        let mut wanted = Selection::new(app, caller, name, query, endpoint.element, distances)?;
        if let Some((site, listing)) = &self.copy {
            (wanted.datacenter, wanted.copy) = (site, Some(Arc::clone(listing)));
        }
        let body = (endpoint.render)(&wanted);
        // The catalog of a node that has stopped is empty, which must not reach a proxy.
        if *app.catalog.latest().borrow() == 0 {
            return Err(Stopped.into());
        }
        body
    }

    fn response(&self, index: u64, body: &Rendered) -> Response {
        let mut headers = blocking::headers(index);
        let mut put = |name, value| headers.insert(name, HeaderValue::from_static(value));
        put(header::CONTENT_TYPE, "application/json");
        put(header::VARY, "Accept-Encoding");
        let compressed = self.accepts_gzip.then(|| body.compressed()).flatten();
        if compressed.is_some() {
            put(header::CONTENT_ENCODING, "gzip");
        }
        if self.query.has("cached") {
            // Consul says this of an answer that is as fresh as it can be.
            headers.insert("x-cache", HeaderValue::from_static("MISS"));
        }
        let mut response = Response::new(Body::from(compressed.unwrap_or(body.plain.clone())));
        *response.headers_mut() = headers;
        response
    }
}
