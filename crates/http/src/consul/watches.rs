//! Answers the reads of the handlers that have a `watch`, with the routes that clients use.
//!
//! They need no token, because only the settings file can name a watch.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header};
use axum::response::Response;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tidings_proto::Time;
use tidings_server::handlers::{Answer, Read};
use tokio::sync::mpsc;

use super::events::SentSince;
use crate::server::caches::indexes::Accepts;
use crate::server::{App, Caller, work};

/// A watch with a longer answer fails.
const ANSWER_BYTES_MAX: usize = 64 << 20;

pub(crate) async fn answer(app: Arc<App>, mut reads: mpsc::Receiver<Read>) {
    let mut routes = None; // an agent without watches does not build them
    while let Some(Read { target, events_since, mut answer }) = reads.recv().await {
        let routes: Router = routes.get_or_insert_with(|| super::routes().served_by(&app)).clone();
        work::spawn(async move {
            tokio::select! {
                // A reload may remove the watch at any time.
                result = read(&routes, &target, events_since) => drop(answer.send(result)),
                () = answer.closed() => {}
            }
        });
    }
}

async fn read(routes: &Router, target: &str, since: Time) -> Result<Answer, String> {
    let (mut head, mut body) = get(routes, target.as_bytes(), since).await?.into_parts();
    if let Some(cleaned) = head.headers.remove(header::LOCATION) {
        (head, body) = get(routes, cleaned.as_bytes(), since).await?.into_parts();
    }
    let body = to_bytes(body, ANSWER_BYTES_MAX).await;
    let body =
        body.map_err(|error| format!("{error}: expected at most {ANSWER_BYTES_MAX} bytes"))?;
    let index = head.headers.get("x-consul-index").and_then(|it| it.to_str().ok()?.parse().ok());
    match (head.status, index) {
        (StatusCode::OK, Some(index)) => Ok(Answer { index, json: body }),
        (StatusCode::NOT_FOUND, Some(index)) => Ok(Answer { index, json: "null".into() }),
        (status, _) => Err(format!("{status}: {}", String::from_utf8_lossy(&body).trim())),
    }
}

async fn get(routes: &Router, target: &[u8], since: Time) -> Result<Response, String> {
    // A handler never changes agents, and its script may compare `CONSUL_INDEX`.
    let caller = Caller::trusted().accepting(Accepts::OnlyRising);
    let request = Request::get(target).extension(SentSince(since)).extension(caller);
    let request = request.body(Body::empty()).map_err(|error| error.to_string())?;
    let Ok(response) = TowerToHyperService::new(routes.clone()).call(request).await;
    Ok(response)
}
