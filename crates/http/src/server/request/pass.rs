//! Ends the answers that are still under way when their token loses its rights.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use tidings_server::config::tokens::{Access, Token, Tokens};
use tokio::sync::watch;

use crate::server::ApiError;

/// What has let a request in, on an agent without ACLs.
pub(crate) struct Pass {
    pub(crate) presented: Vec<Token>,
    /// `None` for a route that is open to all.
    pub(crate) needed: Option<Access>,
    pub(crate) tokens: watch::Receiver<Option<Tokens>>,
}

/// A body of unknown length that breaks off when its pass is withdrawn.
struct Guarded {
    body: BodyDataStream,
    /// `None` once that has happened.
    withdrawn: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Pass {
    /// Waits for an answer. A read, which may block, is refused as soon as its token is gone. A write
    /// has begun, so it gets its answer.
    pub(crate) async fn cover(
        mut self,
        is_read: bool,
        answer: impl Future<Output = Response>,
    ) -> Response {
        let response = tokio::select! {
            biased;
            () = self.withdrawn(), if is_read => {
                return ApiError::new(StatusCode::FORBIDDEN, WITHDRAWN).into_response();
            }
            response = answer => response,
        };
        cut_off(response, async move { self.withdrawn().await })
    }

    async fn withdrawn(&mut self) {
        while self.tokens.changed().await.is_ok() {
            let granted = match &*self.tokens.borrow_and_update() {
                Some(tokens) => self.presented.iter().filter_map(|it| tokens.access_of(*it)).max(),
                None => Some(Access::Write),
            };
            if granted < self.needed {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}

/// The answer, or `None` if the rights change while it waits. Most answers are ready at once, and
/// do not pay for following the rights.
pub(crate) async fn unless(
    changed: impl Future<Output = ()>,
    mut answer: Pin<&mut impl Future<Output = Response>>,
) -> Option<Response> {
    if let Poll::Ready(response) = poll_fn(|cx| Poll::Ready(answer.as_mut().poll(cx))).await {
        return Some(response);
    }
    tokio::select! {
        biased;
        () = changed => None,
        response = answer => Some(response),
    }
}

/// Makes a body of unknown length break off.
pub(crate) fn cut_off(
    response: Response,
    withdrawn: impl Future<Output = ()> + Send + 'static,
) -> Response {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| {
        Body::from_stream(Guarded {
            body: body.into_data_stream(),
            withdrawn: Some(Box::pin(withdrawn)),
        })
    })
}

impl Stream for Guarded {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(withdrawn) = &mut self.withdrawn else { return Poll::Ready(None) };
        if withdrawn.as_mut().poll(cx).is_pending() {
            return Pin::new(&mut self.body).poll_next(cx);
        }
        self.withdrawn = None;
        // An error and not an end, so that no client takes half a backup for a whole one.
        Poll::Ready(Some(Err(axum::Error::new(io::Error::other(
            "the rights of the token have changed",
        )))))
    }
}

const WITHDRAWN: &str = "a reload has removed this token: expected one from the --http-tokens file";
