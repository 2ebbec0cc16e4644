//! Keys over Consul's HTTP API, which Tidings has too.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use crate::Store;

pub struct Connection(pub BufReader<TcpStream>);

impl Store for Connection {
    fn put(&mut self, key: &str, value: &str) -> io::Result<()> {
        let length = value.len();
        let head = format!("PUT /v1/kv/{key} HTTP/1.1\r\nHost: localhost\r\n");
        match self.ask(&format!("{head}Content-Length: {length}\r\n\r\n{value}"))?.trim_ascii() {
            b"true" => Ok(()),
            other => Err(io::Error::other(format!("PUT {key}: {}", other.escape_ascii()))),
        }
    }

    fn get(&mut self, key: &str) -> io::Result<Vec<u8>> {
        self.ask(&format!("GET /v1/kv/{key}?consistent&raw HTTP/1.1\r\nHost: localhost\r\n\r\n"))
    }
}

impl Connection {
    fn ask(&mut self, request: &str) -> io::Result<Vec<u8>> {
        self.0.get_mut().write_all(request.as_bytes())?;
        let (mut status, mut line, mut length) = (String::new(), String::new(), None);
        self.0.read_line(&mut status)?;
        while self.0.read_line(&mut line)? > 2 {
            match line.split_once(':') {
                Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                    length = value.trim().parse().ok();
                }
                _ => {}
            }
            line.clear();
        }
        let mut body = vec![0; length.unwrap_or(0)];
        self.0.read_exact(&mut body)?;
        match status.starts_with("HTTP/1.1 200") && length.is_some() {
            true => Ok(body),
            false => Err(io::Error::other(format!("{}: {}", status.trim(), body.escape_ascii()))),
        }
    }
}
