//! Answers that are rendered piece by piece, as fast as the client reads them.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes};
use serde::Serialize;

use crate::server::work;

/// Pieces are joined until a chunk has this size.
pub(crate) const CHUNK_BYTES: usize = 64 * 1024;

/// A body from `render`, which appends the next piece and returns whether more will follow. If all
/// fit into one chunk, the answer has a `Content-Length`.
pub(crate) fn body<R>(render: R) -> io::Result<Body>
where
    R: FnMut(&mut Vec<u8>) -> io::Result<bool> + Send + Unpin + 'static,
{
    Ok(match chunk_of(render)? {
        (only, None) => Body::from(only),
        first => Body::from_stream(Chunks(Some(Box::pin(std::future::ready(Ok(first)))))),
    })
}

/// A list in JSON, indented on request.
pub(crate) fn json_list<T: Serialize + Send + Unpin + 'static>(
    items: impl Iterator<Item = T> + Send + Unpin + 'static,
    pretty: bool,
) -> io::Result<Body> {
    json_list_between("", items, "", pretty)
}

/// The same as a part of a larger document.
pub(crate) fn json_list_between<T: Serialize + Send + Unpin + 'static>(
    mut before: &'static str,
    items: impl Iterator<Item = T> + Send + Unpin + 'static,
    after: &'static str,
    pretty: bool,
) -> io::Result<Body> {
    let (mut items, mut opening) = (items.peekable(), b'[');
    body(move |out| {
        out.extend_from_slice(std::mem::take(&mut before).as_bytes());
        out.push(std::mem::replace(&mut opening, b','));
        match items.next() {
            Some(item) if pretty => {
                for line in serde_json::to_string_pretty(&item)?.lines() {
                    out.extend_from_slice(b"\n  ");
                    out.extend_from_slice(line.as_bytes());
                }
                out.extend(items.peek().is_none().then_some(b'\n'));
            }
            Some(item) => serde_json::to_writer(&mut *out, &item)?,
            None => {}
        }
        if items.peek().is_none() {
            out.push(b']');
            out.extend_from_slice(after.as_bytes());
        }
        Ok(items.peek().is_some())
    })
}

/// A chunk, and what renders the rest if there is any.
type Chunk<R> = io::Result<(Bytes, Option<R>)>;

struct Chunks<R>(Option<Pin<Box<dyn Future<Output = Chunk<R>> + Send>>>);

fn chunk_of<R: FnMut(&mut Vec<u8>) -> io::Result<bool>>(mut render: R) -> Chunk<R> {
    let mut chunk = Vec::with_capacity(256);
    while chunk.len() < CHUNK_BYTES {
        if !render(&mut chunk)? {
            return Ok((chunk.into(), None));
        }
    }
    Ok((chunk.into(), Some(render)))
}

impl<R: FnMut(&mut Vec<u8>) -> io::Result<bool> + Send + 'static> futures_core::Stream
    for Chunks<R>
{
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(next) = &mut self.0 else { return Poll::Ready(None) };
        let rendered = ready!(next.as_mut().poll(cx));
        self.0 = None;

        let (chunk, rest) = rendered?;
        if let Some(render) = rest {
            self.0 = Some(Box::pin(work::beside(async move { chunk_of(render) })));
        }
        Poll::Ready(Some(Ok(chunk)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_list_has_the_same_bytes_as_one_that_is_rendered_at_once() {
        for count in [0, 1, 2, 10_000] {
            let items: Vec<_> = (0..count).map(|n| json!({ "n": [n], "text": "a\nb" })).collect();
            let forms = [serde_json::to_vec(&items), serde_json::to_vec_pretty(&items)];
            for (pretty, expected) in [false, true].into_iter().zip(forms) {
                let body = json_list(items.clone().into_iter(), pretty).unwrap();
                let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap();
                assert_eq!(bytes, expected.unwrap());
            }
        }
    }
}
