//! Keys over etcd's gRPC API. This is only as much of HTTP/2 as one small call at a time needs, so
//! it costs about as little as the client for HTTP/1.1.

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;

use crate::Store;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

pub struct Connection {
    socket: BufReader<TcpStream>,
    next_stream: u32,
    /// The method whose headers are the newest in the server's table.
    indexed: &'static str,
    /// Acknowledgements go with the next call, which saves the client and the server a packet.
    unsent: Vec<u8>,
}

impl Store for Connection {
    fn put(&mut self, key: &str, value: &str) -> io::Result<()> {
        let answer = self.call("Put", &[field(1, key), field(2, value)].concat())?;
        find(&answer, 1).map(drop) // the header, with the revision
    }

    fn get(&mut self, key: &str) -> io::Result<Vec<u8>> {
        let answer = self.call("Range", &field(1, key))?;
        Ok(find(find(&answer, 2)?, 5)?.to_vec()) // the value of the first entry
    }
}

impl Connection {
    pub fn open(mut socket: BufReader<TcpStream>) -> io::Result<Connection> {
        let mut out = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        frame(&mut out, SETTINGS, 0, 0, &[]);
        frame(&mut out, WINDOW_UPDATE, 0, 0, &(1u32 << 30).to_be_bytes());
        socket.get_mut().write_all(&out)?;
        Ok(Connection { socket, next_stream: 1, indexed: "", unsent: Vec::new() })
    }

    fn call(&mut self, method: &'static str, message: &[u8]) -> io::Result<Vec<u8>> {
        let (mut out, stream) = (std::mem::take(&mut self.unsent), self.next_stream);
        self.next_stream += 2;
        frame(&mut out, HEADERS, END_HEADERS, stream, &self.headers(method));
        let body = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
        frame(&mut out, DATA, END_STREAM, stream, &body);
        self.socket.get_mut().write_all(&out)?;
        let mut answer = Vec::new();
        loop {
            let mut head = [0; 9];
            self.socket.read_exact(&mut head)?;
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            self.socket.read_exact(&mut payload)?;
            let (kind, flags, ours) = (head[3], head[4], head[5..] == stream.to_be_bytes());
            match kind {
                DATA if ours => answer.extend(payload),
                // A call that fails has no message before its trailers.
                HEADERS if ours && flags & END_STREAM != 0 && answer.len() > 5 => {
                    return Ok(answer.split_off(5));
                }
                HEADERS if ours && flags & END_STREAM != 0 => return Err(failed(method)),
                RESET if ours => return Err(failed(method)),
                GO_AWAY => return Err(failed(method)),
                SETTINGS | PING if flags & ACK == 0 => {
                    frame(
                        &mut self.unsent,
                        kind,
                        ACK,
                        0,
                        if kind == PING { &payload } else { &[] },
                    );
                }
                _ => {}
            }
        }
    }

    /// In HPACK. As with any client, a repeated call only refers to the headers of the first one.
    fn headers(&mut self, method: &'static str) -> Vec<u8> {
        let mut block = vec![0x83, 0x86]; // POST, http
        if std::mem::replace(&mut self.indexed, method) == method {
            block.extend([65, 64, 63, 62].map(|index| 0x80 | index));
            return block;
        }
        for (name, value) in [
            (":path", &*format!("/etcdserverpb.KV/{method}")),
            (":authority", "localhost"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ] {
            block.push(0x40);
            for text in [name, value] {
                block.push(text.len() as u8);
                block.extend(text.bytes());
            }
        }
        block
    }
}

fn frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.extend(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend([kind, flags]);
    out.extend(stream.to_be_bytes());
    out.extend(payload);
}

/// A field of a protocol buffer.
fn field(number: u8, text: &str) -> Vec<u8> {
    assert!(text.len() < 128, "the length must fit one byte");
    [&[number << 3 | 2, text.len() as u8], text.as_bytes()].concat()
}

/// The bytes of a field, in a message that has only integers and bytes.
fn find(mut message: &[u8], number: u64) -> io::Result<&[u8]> {
    while let (Some(tag), Some(value)) = (varint(&mut message), varint(&mut message)) {
        let length = if tag & 7 == 2 { value as usize } else { 0 };
        let Some((bytes, rest)) = message.split_at_checked(length) else { break };
        if tag == number << 3 | 2 {
            return Ok(bytes);
        }
        message = rest;
    }
    Err(io::Error::other(format!("the answer lacks field {number}")))
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let (number, rest) = bytes.split_at(bytes.iter().position(|byte| byte & 0x80 == 0)? + 1);
    *bytes = rest;
    Some(number.iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f)))
}

fn failed(method: &str) -> io::Error {
    io::Error::other(format!("the call {method} has failed"))
}
