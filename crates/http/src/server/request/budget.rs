//! Limits the memory of large answers that their clients have not read yet, and of large requests.
//!
//! Such an answer holds a part of a common budget until its last byte is sent. If the budget is
//! used up, further ones wait, and clients that have stopped reading lose their connection. Requests
//! have budgets of their own, and wait for them before their body is read.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tidings::kv::EntryView;
use tidings_consensus::model::{List, Listed};
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_server::connections::Activity;
use tidings_server::memory;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};

use crate::server::ApiError;
use crate::server::caches::keys::Listing;
use crate::server::message::chunks::CHUNK_BYTES;
use crate::server::message::query::Query;
use crate::server::request::routes::is_read;

const HEALTH_ROUTES: [&str; 2] = ["/v1/agent/service/", "/v1/agent/check/"];
/// A request's body counts so many times, for what is parsed and written from it.
const REQUEST_COPIES: usize = 8;
/// Requests with a body up to this size never wait. That includes the report of a check.
pub(crate) const FREE_REQUEST_BYTES: u64 = 8 * 1024;
/// Answers up to this size never wait: they fit into the buffer of the socket.
pub(crate) const FREE_BYTES: usize = 128 * 1024;
/// How long an answer or a request waits for its part. Then the client gets 503.
const ROOM_WAIT: Duration = Duration::from_secs(60);
/// How long a client may read nothing of a large answer.
const STALL_MAX: Duration = Duration::from_secs(60);
/// The same while other answers wait.
const STALL_CONTENDED_MAX: Duration = Duration::from_secs(2);
const STALL_CHECK_PERIOD: Duration = Duration::from_millis(500);

pub(crate) struct Budget {
    room: Arc<Semaphore>,
    for_requests: RequestBudget,
    /// A writer holds its part while it waits for copies, which must delay no change of health.
    for_health: RequestBudget,
    /// The parts that several answers hold together, by [`Footprint::shared`].
    shared: Mutex<BTreeMap<u64, Weak<OwnedSemaphorePermit>>>,
}

struct RequestBudget {
    room: Semaphore,
    bytes: usize,
}

/// The memory that an answer keeps. One that is rendered in chunks has this as an extension.
#[derive(Clone, Copy)]
pub(crate) struct Footprint {
    data_bytes: usize,
    /// Identifies the data, if other answers may use the same copy.
    shared: Option<u64>,
    chunk_bytes: usize,
}

/// The extension of an answer that has only read from the Raft log. Without room it becomes 500,
/// because clients abandon their locks after 503.
#[derive(Clone, Copy)]
pub(crate) struct StrongRead;

/// The extension of an answer whose bytes other answers send too, with their address.
#[derive(Clone, Copy)]
pub(crate) struct SharedBody(pub(crate) u64);

/// The part of the budget that one answer holds.
pub(crate) struct Charge {
    _data: Arc<OwnedSemaphorePermit>,
    own: OwnedSemaphorePermit,
}

impl Footprint {
    /// Of an answer that renders these entries. Their keys and values belong to the node.
    pub(crate) fn of<'a>(
        entries: impl Iterator<Item = &'a EntryView>,
        shared: Option<u64>,
    ) -> Footprint {
        let (mut data_bytes, mut largest) = (0, 0);
        for entry in entries {
            data_bytes += size_of::<EntryView>();
            largest = largest.max(entry.value.as_ref().map_or(0, |value| value.len()));
        }
        Footprint::new(data_bytes, largest, shared)
    }

    /// Of an answer with its own copy of entries of these sizes.
    pub(crate) fn of_copies(sizes: impl Iterator<Item = usize>) -> Footprint {
        let (sum, largest) = sizes.fold((0, 0), |(sum, most), size| (sum + size, size.max(most)));
        Footprint::new(sum, largest, None)
    }

    /// Of an answer that renders a list from the Raft log, which other answers may share.
    pub(crate) fn of_list<T: Listed>(list: &List<T>) -> Footprint {
        let largest = list.iter().map(|item| item.text_bytes()).max().unwrap_or(0);
        // With its bits inverted, the id is no address, by which other data is known.
        Footprint::new(list.weight(), largest, Some(!list.id()))
    }

    /// Of an answer that also has its own copy of entries of these sizes.
    pub(crate) fn and_copies(self, sizes: impl Iterator<Item = usize>) -> Footprint {
        let copies = Footprint::of_copies(sizes);
        Footprint {
            data_bytes: self.data_bytes + copies.data_bytes,
            shared: self.shared.filter(|_| copies.data_bytes == 0),
            chunk_bytes: self.chunk_bytes.max(copies.chunk_bytes),
        }
    }

    /// Of an answer that keeps `data_bytes`, and whose longest value has `largest` bytes.
    pub(crate) fn new(data_bytes: usize, largest: usize, shared: Option<u64>) -> Footprint {
        // One chunk is being sent and the next one is prepared, both in base64.
        Footprint { data_bytes, shared, chunk_bytes: 2 * CHUNK_BYTES + 3 * largest }
    }

    /// Of an answer that renders a listing, which other answers may share.
    pub(crate) fn of_listing(listing: &Arc<Listing>) -> Footprint {
        let entries = listing.entries.iter().map(|entry| &**entry);
        Footprint::of(entries, Some(Arc::as_ptr(listing).addr() as u64))
    }

    /// `None` for small answers and for watches, which have a limit of their own.
    fn of_response(response: &Response) -> Option<Footprint> {
        let Some(bytes) = response.body().size_hint().exact() else {
            return response.extensions().get().copied();
        };
        let shared = response.extensions().get().map(|&SharedBody(address)| address);
        let whole = Footprint { data_bytes: bytes as usize, shared, chunk_bytes: 0 };
        (whole.data_bytes > FREE_BYTES).then_some(whole)
    }

    /// A larger answer counts as less, so that it can be sent, and smaller ones beside it.
    fn counted_data(self) -> usize {
        self.data_bytes.min(budget_bytes() / 4 * 3)
    }

    fn counted(self) -> usize {
        (self.counted_data() + self.chunk_bytes).min(budget_bytes())
    }
}

impl Budget {
    pub(crate) fn new() -> Budget {
        Budget {
            room: Arc::new(Semaphore::new(budget_bytes())),
            for_requests: RequestBudget::new(memory::REQUESTS.bytes()),
            for_health: RequestBudget::new(memory::HEALTH_REQUESTS.bytes()),
            shared: Mutex::default(),
        }
    }

    /// Answers a request with `handle`. If there is no room, a read waits and is handled again.
    pub(crate) async fn limit<F: Future<Output = Result<Response, !>>>(
        &self,
        head: &Parts,
        body: Body,
        handle: impl Fn(Request) -> F,
    ) -> Response {
        // A body without a length may be as long as a value.
        let announced = body.size_hint().upper().unwrap_or(VALUE_BYTES_MAX as u64);
        let mut part = None;
        if announced > FREE_REQUEST_BYTES {
            let is_health = HEALTH_ROUTES.iter().any(|it| head.uri.path().starts_with(it));
            let budget = if is_health { &self.for_health } else { &self.for_requests };
            part = Box::pin(budget.charge(announced)).await;
            if part.is_none() {
                let why = "other clients are still sending large requests: try again";
                return ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why).into_response();
            }
        }

        let Ok(response) = handle(Request::from_parts(head.clone(), body)).await;
        drop(part);
        let Some(footprint) = Footprint::of_response(&response) else { return response };
        if let Some(charge) = self.try_charge(footprint) {
            return charge.attach(response);
        }
        let is_strong = response.extensions().get::<StrongRead>().is_some();
        if !is_read(&head.method, &head.uri) {
            // The answer to a write cannot be made again, and must not get lost.
            return if is_strong { no_room(is_strong) } else { response };
        }
        drop(response);
        // The box keeps every other request small.
        let repeat = Box::pin(async move {
            let Some(charge) = self.charge(footprint).await else { return no_room(is_strong) };
            let mut head = head.clone();
            head.uri = without_blocking(&head.uri);
            let Ok(response) = handle(Request::from_parts(head, Body::empty())).await;
            charge.attach(response)
        });
        repeat.await
    }

    /// Takes a part of the budget if there is room now.
    fn try_charge(&self, footprint: Footprint) -> Option<Charge> {
        let take = |bytes: usize| Arc::clone(&self.room).try_acquire_many_owned(bytes as u32).ok();
        let mut shared = self.shared.lock();
        shared.retain(|_, part| part.strong_count() > 0);
        let data = match footprint.shared.and_then(|id| shared.get(&id)?.upgrade()) {
            Some(data) => data,
            None => Arc::new(take(footprint.counted_data())?),
        };
        shared.extend(footprint.shared.map(|id| (id, Arc::downgrade(&data))));
        Some(Charge { _data: data, own: take(footprint.chunk_bytes)? })
    }

    /// Waits for a part of the budget, in the order of arrival.
    async fn charge(&self, footprint: Footprint) -> Option<Charge> {
        let room = Arc::clone(&self.room).acquire_many_owned(footprint.counted() as u32);
        let mut own = tokio::time::timeout(ROOM_WAIT, room).await.ok()?.ok()?;
        Some(Charge { _data: Arc::new(own.split(footprint.counted_data())?), own })
    }
}

impl RequestBudget {
    fn new(bytes: usize) -> RequestBudget {
        RequestBudget { room: Semaphore::new(bytes), bytes }
    }

    /// A request counts as a third of the budget at most, so that others pass beside a backup.
    async fn charge(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        let counted = bytes.saturating_mul(REQUEST_COPIES as u64).min(self.bytes as u64 / 3);
        let part = self.room.acquire_many(counted as u32);
        tokio::time::timeout(ROOM_WAIT, part).await.ok()?.ok()
    }
}

impl Charge {
    fn stall_max(&self) -> Duration {
        // The first answer that waits takes all the room that is left.
        match self.own.semaphore().available_permits() {
            0 => STALL_CONTENDED_MAX,
            _ => STALL_MAX,
        }
    }

    /// Holds the charge for as long as the body or any of its bytes exists.
    fn attach(self, mut response: Response) -> Response {
        let charge = Arc::new(self);
        response.extensions_mut().insert(Arc::downgrade(&charge));
        if let Some(bytes) = response.body().size_hint().exact() {
            response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
        }
        let unsent = move |bytes| Bytes::from_owner(Unsent { bytes, _charge: Arc::clone(&charge) });
        response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&unsent))))
    }
}

/// Completes when a client has stopped reading the latest large answer of its connection.
pub(crate) async fn stalled(mut latest: watch::Receiver<Weak<Charge>>, activity: &Activity) {
    while latest.changed().await.is_ok() {
        // Counts checks, not time: a pause of this process is not the fault of the client.
        let (mut moved, mut quiet) = (activity.last_moved(), Duration::ZERO);
        loop {
            tokio::time::sleep(STALL_CHECK_PERIOD).await;
            let Some(charge) = latest.borrow().upgrade() else { break };
            let before = std::mem::replace(&mut moved, activity.last_moved());
            quiet = if moved == before { quiet + STALL_CHECK_PERIOD } else { Duration::ZERO };
            if quiet >= charge.stall_max() {
                return;
            }
        }
    }
    std::future::pending::<()>().await;
}

fn budget_bytes() -> usize {
    memory::ANSWERS.bytes()
}

fn no_room(is_strong: bool) -> Response {
    let status =
        if is_strong { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::SERVICE_UNAVAILABLE };
    let refusal = ApiError::new(status, "other clients are still reading large answers: try again");
    ApiError { retry_after: Some(STALL_CONTENDED_MAX), ..refusal }.into_response()
}

/// A blocking query has waited already when it is repeated. Of two parameters, the first counts.
pub(crate) fn without_blocking(uri: &Uri) -> Uri {
    let query = Query::parse(uri.query().unwrap_or(""));
    if !query.has("index") && !query.has("hash") {
        return uri.clone(); // some routes refuse these parameters
    }
    let text = format!("{}?index=&hash=&{}", uri.path(), uri.query().unwrap_or(""));
    text.parse().unwrap_or_else(|_| uri.clone())
}

struct Unsent {
    bytes: Bytes,
    _charge: Arc<Charge>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_data_counts_once_and_until_its_last_reader_is_done() {
        let budget = Budget::new();
        let huge = |id| Footprint { data_bytes: 1 << 30, shared: Some(id), chunk_bytes: 1000 };
        let first = budget.try_charge(huge(1)).unwrap();
        let second = budget.try_charge(huge(1)).unwrap();
        drop(first);
        assert!(budget.try_charge(huge(2)).is_none());
        drop(second);
        assert_eq!(budget.room.available_permits(), budget_bytes());
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_report_of_a_check_passes_while_writers_hold_their_budget() {
        let budget = Budget::new();
        let _all = budget.for_requests.room.try_acquire_many(budget.for_requests.bytes as u32);
        for (path, expected) in [("/v1/agent/check/update/c", 200), ("/v1/kv/k", 503)] {
            let (head, body) = Request::put(path).body(vec![0; 9000].into()).unwrap().into_parts();
            let handle = |_| async { Ok(().into_response()) };
            assert_eq!(budget.limit(&head, body, handle).await.status(), expected);
        }
    }

    #[tokio::test]
    async fn without_room_a_transaction_that_only_reads_is_refused_and_a_write_is_answered() {
        let budget = Budget::new();
        let _all = budget.room.try_acquire_many(budget_bytes() as u32).unwrap();
        for (mark, expected) in [(Some(StrongRead), 500), (None, 200)] {
            let (head, body) = Request::put("/v1/txn").body(Body::empty()).unwrap().into_parts();
            let handle = |_| async move {
                Ok((mark.map(axum::Extension), vec![0; FREE_BYTES + 1]).into_response())
            };
            assert_eq!(budget.limit(&head, body, handle).await.status(), expected);
        }
    }
}
