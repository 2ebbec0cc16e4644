//! What the lookups of the catalog and of health share: waiting, indexes and kept answers.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use tidings::Stopped;
use tidings::services::lookup::CutOff;
use tidings::services::{Health, PackedListing, Subject};
use tidings_server::acl::Resource;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::filter::Element;
use super::selection::{Distances, PARAMETERS, Selection};
use crate::server::caches::answers::{Answer, Data, Encoding, Rendered};
use crate::server::caches::indexes::Position;
use crate::server::message::gzip;
use crate::server::message::query::{Query, path_bytes};
use crate::server::message::staleness;
use crate::server::waiting::blocking::{self, IndexKind, Wait};
use crate::server::work::{self, Meter};
use crate::server::{ApiError, App, Caller, Claim, Need, Routes};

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
    /// Those of the node in the path, and of its instances.
    Node,
    /// Those of any node, apart from its health.
    Hosts,
    /// Those of the checks in the state that the path names.
    State,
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
    encoding: Encoding,
    /// The name of another site, and the copy of the service there.
    copy: Option<(String, Arc<PackedListing>)>,
}

/// What a request needs of an answer.
#[derive(Clone, Copy)]
enum Part<'a> {
    Index,
    Body,
    /// The body, in the order of the round trips from this node.
    BodyNear(&'a str),
}

/// Round trips change all the time, so their order is kept only briefly, and is no part of the index.
const ORDER_KEPT: Duration = Duration::from_secs(1);
/// So the watchers of one answer take at most a fifth of a core, unless it costs over a second.
const PAUSE_PER_COST: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// A shorter pause would save less than its timer costs.
const COST_WITHOUT_PAUSE: Duration = Duration::from_millis(1);

pub(super) fn routes(endpoints: &'static [Endpoint]) -> Routes {
    endpoints.iter().fold(Routes::new(), |routes, endpoint| {
        let handler = move |State(app), caller: Caller, request: Request| {
            Arc::new(Lookup::new(app, caller, endpoint, &request.into_parts().0)).answer()
        };
        match endpoint.path.ends_with('/') {
            true => routes.quick_get(
                &format!("{}{{*name}}", endpoint.path),
                Need::ByName,
                Claim::Replica,
                handler,
            ),
            false => routes,
        }
        .quick_get(endpoint.path, Need::ByName, Claim::Replica, handler)
    })
}

impl From<CutOff> for ApiError {
    fn from(cut_off: CutOff) -> ApiError {
        ApiError::internal(format!(
            "{cut_off}, or if they are gone, run `tidings force-leave --failed`"
        ))
    }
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
        let encoding =
            if gzip::accepts(&request.headers) { Encoding::Gzip } else { Encoding::Plain };
        Lookup { app, caller, endpoint, name, query, key, encoding, copy: None }
    }

    /// Answers from this copy, and not from the catalog.
    pub(super) fn of_copy(self, site: &str, listing: Arc<PackedListing>) -> Lookup {
        let key = format!("{}?dc{}={site}", self.key, site.len());
        Lookup { key, copy: Some((site.to_owned(), listing)), ..self }
    }

    /// The index and the answer, without waiting for a change and in the order of the names.
    pub(super) async fn answer_now(self: &Arc<Self>) -> Result<(Position, Response), ApiError> {
        let answer = self.current(Part::Body).await?;
        let position = self.position(&answer);
        Ok((position, self.response(position.shown(), answer).await?))
    }

    async fn answer(self: Arc<Self>) -> Result<Response, ApiError> {
        if self.name.is_empty() && self.endpoint.path.ends_with('/') {
            return Err(ApiError::bad(format!("Missing {}", self.endpoint.name)));
        }
        self.query.check_at(&self.app)?;

        let mut answer = match Wait::parse(&self.query)? {
            wait if wait.may_block() => Box::pin(self.wait(wait)).await?,
            _ => self.current(Part::Index).await?,
        };
        let rising = self.position(&answer).rising;

        if let Some(near) = self.query.text("near").filter(|node| !node.is_empty()) {
            drop(answer);
            answer = self.current(Part::BodyNear(&near)).await?;
        } else if answer.body.is_none() {
            return Ok(Box::pin(self.answer_now()).await?.1);
        }
        // A hash can return, so one that is older than its body could hide a change for good.
        let index = self.position(&answer).hash.unwrap_or(rising);
        self.response(index, answer).await
    }

    /// Waits as the client has asked, without holding a body.
    async fn wait(self: &Arc<Self>, wait: Wait) -> Result<Answer, ApiError> {
        let catalog = &self.app.catalog;
        let mut changes = match (self.endpoint.source, self.subject()) {
            (_, Some(subject)) => catalog.subscribe(subject),
            (Source::Service, None) => catalog.follow_index(&self.name),
            (Source::Registrations, None) => catalog.registered(),
            (_, None) => catalog.latest(),
        };

        // A client that is woken by each change comes back at once, and must pause like the others.
        let began = Instant::now();
        if let Some(patience) = self.patience_for_kept(wait) {
            self.pause(began + patience).await;
        }

        let mut answer = self.current(Part::Index).await?;
        let first = self.position(&answer);
        let Some(patience) = self.app.loops.patience(wait, first) else { return Ok(answer) };
        let deadline = began + patience;

        loop {
            answer.body = None; // the rest keeps its index from being dropped
            let has_changed = matches!(timeout_at(deadline, changes.changed()).await, Ok(Ok(())));
            if has_changed {
                self.pause(deadline).await;
            }
            answer = self.current(Part::Index).await?;
            let is_new = self.position(&answer).shown() != first.shown();
            if !has_changed || is_new || Instant::now() >= deadline {
                return Ok(answer);
            }
        }
    }

    /// How long the client would wait, if it has the answer that was rendered last.
    fn patience_for_kept(&self, wait: Wait) -> Option<Duration> {
        let kept = self.app.answers.get(&self.key_for(&self.data(), Part::Index))?;
        wait.patience(self.position(&kept).shown(), IndexKind::Hash)
    }

    /// Puts off the next rendering of a costly answer, so that one covers many changes.
    async fn pause(&self, deadline: Instant) {
        if let Some(due) = self.next_rendering() {
            sleep_until(due.min(deadline)).await;
        }
    }

    /// `None` if the last answer is still current, or was cheap.
    fn next_rendering(&self) -> Option<Instant> {
        let data = self.data();
        let last = self.app.answers.get(&self.key_for(&data, Part::Index))?;
        let pause = last.cost.saturating_mul(PAUSE_PER_COST).min(PAUSE_MAX);

        let must_pause = last.version != data.version && last.cost > COST_WITHOUT_PAUSE;
        must_pause.then(|| last.rendered_at + pause)
    }

    /// The answer now. It is rendered only if its source has changed.
    async fn current(self: &Arc<Self>, part: Part<'_>) -> Result<Answer, ApiError> {
        let data = self.data();
        let key = self.key_for(&data, part);
        let answer = match self.kept(&key, data.version, part) {
            Some(kept) => kept,
            None => Box::pin(self.render_once(&key, data.version, part)).await?,
        };
        self.caller.noting(!answer.is_filtered);
        Ok(answer)
    }

    fn kept(&self, key: &str, version: u64, part: Part<'_>) -> Option<Answer> {
        let kept = self.app.answers.get(key).filter(|kept| kept.version == version);
        kept.filter(|kept| match part {
            Part::Index => true,
            Part::Body => kept.body.is_some(),
            Part::BodyNear(_) => kept.body.is_some() && kept.rendered_at.elapsed() < ORDER_KEPT,
        })
    }

    /// Of all who need an answer from this version on, the first renders it for the others.
    async fn render_once(
        self: &Arc<Self>,
        key: &str,
        version: u64,
        part: Part<'_>,
    ) -> Result<Answer, ApiError> {
        let answers = &self.app.answers;
        // The versions of a copy can fall. And later data can have names that this caller may not see.
        let serves = |(data, _): &(Data, Answer)| {
            (data.version == version || data.version > version && self.copy.is_none())
                && self.key_for(data, part) == key
        };

        let mut turn = answers.turn(key, None).await;
        if let Some(client) = work::backlogged_client()
            && !turn.as_ref().is_some_and(serves)
        {
            // Otherwise all who want this answer would wait behind that client's other jobs.
            drop(turn);
            turn = answers.turn(key, Some(client)).await;
        }
        if let Some((_, answer)) = turn.as_ref().filter(|last| serves(last)) {
            return Ok(answer.clone());
        }

        let data = self.data();
        let own_key = self.key_for(&data, part);
        let distances = match part {
            Part::BodyNear(near) => {
                Distances::from(&self.app, near, data.listing.as_deref()).await?
            }
            Part::Index | Part::Body => Distances::default(),
        };

        let lookup = Arc::clone(self);
        let source = data.clone();
        let rendering = work::compute({
            let key = own_key.to_string();
            move |meter| Ok((lookup.render(&key, &source, &distances, meter)?, meter.cost()))
        });
        let ((body, hash), cost) = rendering.await?;

        let is_filtered = self.caller.is_filtered();
        let answer = answers.put(&own_key, data.version, body, hash, is_filtered, cost);
        *turn = (own_key == key).then(|| (data, answer.clone()));
        Ok(answer)
    }

    fn data(&self) -> Data {
        let catalog = &self.app.catalog;
        let sees_all = |resource| self.caller.sees_all(resource);
        let version = match (self.endpoint.source, self.subject()) {
            // A header tells whether anything is hidden from the caller, in whichever state.
            (Source::State, _) if !(sees_all(Resource::Node) && sees_all(Resource::Service)) => {
                *catalog.latest().borrow()
            }
            (_, Some(subject)) => catalog.index_of(subject),
            (Source::Service, None) => {
                let copy = self.copy.as_ref().map(|(_, listing)| Arc::clone(listing));
                let listing = copy.unwrap_or_else(|| catalog.packed(&self.name));
                return Data { version: listing.index, listing: Some(listing) };
            }
            (Source::Registrations, None) => *catalog.registered().borrow(),
            (_, None) => *catalog.latest().borrow(),
        };
        Data { version, listing: None }
    }

    /// `None` for a lookup of services, and for the state `any`, which reads the whole catalog.
    fn subject(&self) -> Option<Subject<'_>> {
        match self.endpoint.source {
            Source::Service | Source::Registrations => None,
            Source::Node => Some(Subject::Node(&self.name)),
            Source::Hosts => Some(Subject::Hosts),
            Source::State => [Health::Passing, Health::Warning, Health::Critical]
                .into_iter()
                .find(|health| self.name.eq_ignore_ascii_case(health.as_str()))
                .map(Subject::State),
        }
    }

    fn key_for(&self, data: &Data, part: Part<'_>) -> Cow<'_, str> {
        let key = self.key_with_rights(data.listing.as_deref());
        match part {
            Part::BodyNear(near) => format!("{key}?near{}={near}", near.len()).into(),
            Part::Index | Part::Body => key,
        }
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

    fn position(&self, answer: &Answer) -> Position {
        let follows_all = self.endpoint.source == Source::Registrations;
        Position {
            rising: if follows_all { answer.version } else { answer.index },
            hash: answer.hashed_index.filter(|_| self.app.hashes_for(&self.caller)),
        }
    }

    /// Returns the body and its hashed index.
    fn render(
        &self,
        key: &str,
        data: &Data,
        distances: &Distances,
        meter: &Meter,
    ) -> Result<(Arc<Rendered>, Option<u64>), ApiError> {
        let Lookup { app, caller, endpoint, name, query, .. } = self;
        let mut wanted =
            Selection::new(app, caller, key, name, query, endpoint.element, distances, meter)?;
        wanted.listing = data.listing.as_deref();
        if let Some((site, _)) = &self.copy {
            wanted.datacenter = site;
        }

        let body = (endpoint.render)(&wanted);
        // The catalog of a node that has stopped is empty, which must not reach a proxy.
        if *app.catalog.latest().borrow() == 0 {
            return Err(Stopped.into());
        }

        let last = app.answers.get(key).and_then(|last| last.body);
        let body =
            Rendered::new(body?, wanted.last_known.get(), last.as_ref(), self.encoding, meter);
        Ok((body, wanted.hashed_index()))
    }

    async fn response(&self, index: u64, answer: Answer) -> Result<Response, ApiError> {
        let mut headers = if self.copy.is_some() {
            blocking::headers(index)
        } else {
            staleness::headers(&self.app, index)
        };
        headers
            .insert(header::CONTENT_TYPE, const { HeaderValue::from_static("application/json") });
        headers.insert(header::VARY, const { HeaderValue::from_static("Accept-Encoding") });
        if self.query.has("cached") {
            // Consul says this of an answer that is as fresh as it can be.
            headers.insert("x-cache", HeaderValue::from_static("MISS"));
        }

        let body = answer.body.expect("it was asked for");
        match body.last_known {
            Some(_) if self.query.has("consistent") => return Err(CutOff.into()),
            Some(since) => staleness::mark(&mut headers, since.elapsed()),
            None => {}
        }
        body.response(headers, self.encoding).await
    }
}
