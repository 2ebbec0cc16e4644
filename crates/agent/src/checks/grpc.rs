//! Asks a server for its health with the gRPC health protocol (`grpc.health.v1.Health/Check`).
//!
//! The request is always the same and the answer is one small message, so this speaks the little of
//! HTTP/2 that it needs instead of using a library. It never reads the headers of the answer: a
//! healthy server sends the message `SERVING`, and all others are critical.

use std::io;

use tidings::services::Health;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::definition::Tls;
use super::runner::connect;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
/// Flags: the last frame of the stream (for settings and pings: an acknowledgement), and the end of
/// the headers.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// Bytes of a frame that are accepted: the default of HTTP/2, which no server may exceed.
const FRAME_BYTES_MAX: usize = 16_384;

/// `target` is `HOST:PORT` or `HOST:PORT/SERVICE`.
pub(super) async fn ask(target: &str, tls: Option<&Tls>) -> io::Result<(Health, String)> {
    let (addr, service) = target.split_once('/').unwrap_or((target, ""));
    let mut stream = connect(addr, tls, &["h2"]).await?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    stream.write_all(&request(scheme, addr, service)?).await?;
    let mut message = Vec::new();
    loop {
        stream.flush().await?;
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let len = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let (kind, flags) = (head[3], head[4]);
        if len > FRAME_BYTES_MAX {
            return Err(io::Error::other(format!("{addr}: this is not a gRPC server")));
        }
        let mut payload = vec![0; len];
        stream.read_exact(&mut payload).await?;
        match kind {
            SETTINGS if flags & END_STREAM == 0 => {
                stream.write_all(&frame(SETTINGS, END_STREAM, 0, &[])?).await?;
            }
            PING if flags & END_STREAM == 0 => {
                stream.write_all(&frame(PING, END_STREAM, 0, &payload)?).await?;
            }
            DATA => message.extend_from_slice(&payload),
            RST_STREAM | GOAWAY => {
                return Err(io::Error::other(format!("{addr}: the server refused the request")));
            }
            _ => {}
        }
        if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 || message.len() >= 7 {
            break;
        }
    }
    // One byte for compression and four for the length, then the field `status`.
    Ok(match message.get(5..) {
        Some([8, 1, ..]) => (Health::Passing, format!("{target}: SERVING")),
        Some(_) => (Health::Critical, format!("{target}: NOT_SERVING")),
        None => (Health::Critical, format!("{target}: the server does not know this service")),
    })
}

/// Everything that a client sends for one request.
fn request(scheme: &str, authority: &str, service: &str) -> io::Result<Vec<u8>> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", scheme),
        (":path", "/grpc.health.v1.Health/Check"),
        (":authority", authority),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        headers.push(0); // a literal that no table remembers
        for text in [name, value] {
            headers.push(short(text.len())?);
            headers.extend_from_slice(text.as_bytes());
        }
    }
    let mut message = vec![0, 0, 0, 0, 0];
    if !service.is_empty() {
        message[4] = short(service.len() + 2)?;
        message.extend([10, short(service.len())?]);
        message.extend_from_slice(service.as_bytes());
    }
    Ok([
        PREFACE,
        &frame(SETTINGS, 0, 0, &[])?,
        &frame(HEADERS, END_HEADERS, 1, &headers)?,
        &frame(DATA, END_STREAM, 1, &message)?,
    ]
    .concat())
}

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> io::Result<Vec<u8>> {
    let len = u16::try_from(payload.len()).map_err(io::Error::other)?.to_be_bytes();
    Ok([&[0, len[0], len[1], kind, flags, 0, 0, 0, stream], payload].concat())
}

/// A length that fits one byte in both encodings.
fn short(len: usize) -> io::Result<u8> {
    let fits = u8::try_from(len).ok().filter(|len| *len < 127);
    fits.ok_or_else(|| io::Error::other("expected names of at most 124 bytes"))
}
