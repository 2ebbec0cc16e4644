//! Asks a server for its health with the gRPC health protocol (`grpc.health.v1.Health/Check`).

pub mod messages;

use std::io;

use hyper::body::Bytes;
use hyper::{HeaderMap, Request, StatusCode};
use percent_encoding::percent_decode;
use tidings::services::Health;
use tokio::task::JoinSet;

use self::messages::{request_message, serving_status};
use super::definition::Tls;
use crate::outbound::{Dialer, Stream};

/// `target` is `HOST:PORT` or `HOST:PORT/SERVICE`.
pub(super) async fn ask(
    target: &str,
    tls: Option<&Tls>,
    dialer: Dialer,
) -> io::Result<(Health, String)> {
    let (addr, service) = target.split_once('/').unwrap_or((target, ""));
    let stream = dialer.connect(addr, tls.map(Tls::verification), &["h2"]).await?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    // An ingress routes by the authority, for which Consul sends the server name.
    let authority = tls.and_then(|tls| tls.server_name.as_deref()).unwrap_or(addr);
    let (health, text) = match call(stream, &format!("{scheme}://{authority}"), service).await {
        Ok(SERVING) => (Health::Passing, "SERVING".to_owned()),
        Ok(2) => (Health::Critical, "NOT_SERVING".to_owned()),
        Ok(3) => (Health::Critical, "SERVICE_UNKNOWN".to_owned()),
        Ok(_) => (Health::Critical, "UNKNOWN".to_owned()),
        Err(error) => (Health::Critical, error.to_string()),
    };
    Ok((health, format!("{target}: {text}")))
}

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Returns the serving status.
async fn call(stream: Box<dyn Stream>, origin: &str, service: &str) -> Result<u64, Error> {
    let mut client = h2::client::Builder::new();
    client.enable_push(false).max_header_list_size(ANSWER_BYTES_MAX as u32);
    let (sender, connection) = client.handshake(stream).await?;
    let mut tasks = JoinSet::new(); // ends with this check, also after a timeout
    tasks.spawn(connection);
    let request = Request::post(format!("{origin}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    let mut sender = sender.ready().await?;
    let (response, mut upload) = sender.send_request(request, false)?;
    upload.send_data(Bytes::from(request_message(service)), true)?;
    let (head, mut body) = response.await?.into_parts();
    if head.headers.contains_key("grpc-status") {
        succeeded(&head.headers)?; // an answer without a message has its status here
    }
    if head.status != StatusCode::OK {
        return Err(format!("HTTP status {}: expected a gRPC server", head.status).into());
    }
    let mut message = Vec::new();
    while let Some(data) = body.data().await {
        message.extend_from_slice(&data?);
        if message.len() > ANSWER_BYTES_MAX {
            return Err(format!("expected an answer of at most {ANSWER_BYTES_MAX} bytes").into());
        }
    }
    succeeded(&body.trailers().await?.unwrap_or(head.headers))?;
    Ok(serving_status(&message).ok_or("expected one uncompressed HealthCheckResponse")?)
}

/// The result of a call is in `grpc-status`, whatever message came before.
fn succeeded(fields: &HeaderMap) -> Result<(), Error> {
    let status = fields.get("grpc-status").ok_or("no grpc-status: expected a gRPC server")?;
    let status = String::from_utf8_lossy(status.as_bytes());
    let name = match status.parse::<usize>() {
        Ok(0) => return Ok(()),
        Ok(code) if code <= ERRORS.len() => ERRORS[code - 1],
        _ => &status,
    };
    let reason = fields.get("grpc-message").filter(|text| !text.is_empty());
    let reason = reason.map(|text| percent_decode(text.as_bytes()));
    let reason = reason.map(|text| format!(": {}", text.decode_utf8_lossy()));
    Err(format!("gRPC status {name}{}", reason.unwrap_or_default()).into())
}

const SERVING: u64 = 1;
/// Of the headers and of the message. It is less than the first window of HTTP/2, so the server
/// never waits for a larger one.
const ANSWER_BYTES_MAX: usize = 16 * 1024;
/// The names of the status codes, from 1.
const ERRORS: [&str; 16] = [
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const HEALTHY: [u8; 7] = [0, 0, 0, 0, 2, 8, 1];

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    }

    fn headers(fields: &[(&str, &str)], is_last: bool) -> Vec<u8> {
        let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        let literal = |(name, value): &(&str, &str)| [vec![0], text(name), text(value)].concat();
        frame(1, 4 | u8::from(is_last), 1, &fields.iter().flat_map(literal).collect::<Vec<_>>())
    }

    /// The result of a check of a server that answers with these frames.
    async fn check(frames: &[Vec<u8>]) -> (Health, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = format!("{}/web", listener.local_addr().unwrap());
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.windows(5).any(|bytes| bytes == b"\n\x03web") {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            stream.write_all(&[frame(4, 0, 0, &[]), frames.concat()].concat()).await.unwrap();
            stream
        };
        let (result, _open) = tokio::join!(ask(&target, None, Dialer::default()), serve);
        let (health, output) = result.unwrap();
        (health, output.strip_prefix(&format!("{target}: ")).unwrap().to_owned())
    }

    #[tokio::test]
    async fn a_graceful_goaway_padding_and_split_messages_leave_a_server_healthy() {
        let (head, end) =
            (headers(&[(":status", "200")], false), headers(&[("grpc-status", "0")], true));
        let goaway = frame(7, 0, 0, &[0, 0, 0, 1, 0, 0, 0, 0]);
        let padded = frame(0, 8, 1, &[&[3][..], &HEALTHY, &[0; 3]].concat());
        let split = [frame(0, 0, 1, &HEALTHY[..3]), frame(0, 0, 1, &HEALTHY[3..])].concat();
        for frames in [
            [goaway, head.clone(), frame(0, 0, 1, &HEALTHY), end.clone()],
            [Vec::new(), head.clone(), padded, end.clone()],
            [Vec::new(), head, split, end],
        ] {
            assert_eq!(check(&frames).await, (Health::Passing, "SERVING".to_owned()));
        }
    }

    #[tokio::test]
    async fn the_status_of_the_call_decides_and_is_named() {
        let (head, healthy) = (headers(&[(":status", "200")], false), frame(0, 0, 1, &HEALTHY));
        let end = |status| headers(&[("grpc-status", status)], true);
        let denied = [(":status", "200"), ("grpc-status", "16"), ("grpc-message", "no%20token")];
        for (frames, output) in [
            (vec![head.clone(), healthy, end("13")], "gRPC status INTERNAL"),
            (vec![headers(&denied, true)], "gRPC status UNAUTHENTICATED: no token"),
            (vec![head.clone(), frame(0, 0, 1, &[0, 0, 0, 0, 2, 8, 2]), end("0")], "NOT_SERVING"),
            (vec![head.clone(), frame(0, 0, 1, &[0; 5]), end("0")], "UNKNOWN"),
            (vec![head.clone(), end("0")], "expected one uncompressed HealthCheckResponse"),
            (vec![head, frame(0, 1, 1, &HEALTHY)], "no grpc-status: expected a gRPC server"),
            (
                vec![headers(&[(":status", "502")], true)],
                "HTTP status 502 Bad Gateway: expected a gRPC server",
            ),
        ] {
            assert_eq!(check(&frames).await, (Health::Critical, output.to_owned()));
        }
    }
}
