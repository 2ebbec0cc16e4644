//! Renders a long list of strong keys or sessions once for all its readers.

use std::sync::LazyLock;

use axum::body::Bytes;
use axum::response::Response;
use parking_lot::Mutex;
use serde::Serialize;
use tidings_consensus::model::{List, Listed};
use tidings_server::memory;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::server::ApiError;
use crate::server::message::body::json_body;
use crate::server::request::budget::SharedBody;

/// A longer list would hold its thread for too long, so each reader renders it in chunks.
const WEIGHT_MAX: usize = 8 << 20;
/// The same goes for further forms of one list.
const FORMS_MAX: usize = 8;
/// And for all lists while their bodies take so many bytes.
static ROOM: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(memory::RENDERINGS.bytes()));

/// All that a body depends on besides its list.
#[derive(PartialEq)]
pub(crate) struct Form {
    pub(crate) shape: Shape,
    pub(crate) is_pretty: bool,
}

#[derive(PartialEq)]
pub(crate) enum Shape {
    Records,
    Names { prefix_bytes: usize, separator: Vec<u8> },
}

#[derive(Default)]
struct Renderings(Mutex<Vec<(Form, Bytes, SemaphorePermit<'static>)>>);

/// The `items` of a list in JSON. `None` leaves the list to the caller.
pub(crate) fn shared<T: Listed>(
    list: &List<T>,
    form: Form,
    items: impl Iterator<Item: Serialize>,
) -> Result<Option<Response>, ApiError> {
    if !list.is_long() || list.weight() > WEIGHT_MAX {
        return Ok(None);
    }

    let mut all = list.annex::<Renderings>().0.lock();
    if let Some((_, body, _)) = all.iter().find(|(rendered, ..)| *rendered == form) {
        return Ok(Some(response(body.clone())));
    }
    if all.len() == FORMS_MAX || ROOM.available_permits() < 2 * list.weight() {
        return Ok(None);
    }

    let body = render(items, &form).map_err(ApiError::internal)?;
    if let Ok(room) = ROOM.try_acquire_many(body.len() as u32) {
        all.push((form, body.clone(), room));
    }
    Ok(Some(response(body)))
}

fn render(items: impl Iterator<Item: Serialize>, form: &Form) -> serde_json::Result<Bytes> {
    use serde::Serializer as _;

    let mut body = Vec::new();
    match form.is_pretty {
        true => serde_json::Serializer::pretty(&mut body).collect_seq(items)?,
        false => serde_json::Serializer::new(&mut body).collect_seq(items)?,
    }
    Ok(body.into_boxed_slice().into())
}

fn response(body: Bytes) -> Response {
    let address = SharedBody(body.as_ptr().addr() as u64);
    let mut response = json_body(body.into());
    response.extensions_mut().insert(address);
    response
}
