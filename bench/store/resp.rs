//! As much of the Redis protocol as `GET`, `SET`, `INCR`, `EXPIRE`, `WAITAOF` and redirections need.

use std::collections::hash_map::{Entry, HashMap};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::ledger::Request;
use crate::{PATIENCE, REDIRECTED_PATIENCE};

const LONG_LIFE_SECONDS: &str = "86400";
const SHORT_LIFE_SECONDS: &str = "2";

pub enum Reply {
    Done,
    Nil,
    Value(Vec<u8>),
    Number(i64),
    List(Vec<Reply>),
    Error(String),
}

pub struct Connection {
    pub socket: BufReader<TcpStream>,
    /// `WAITAOF` follows each write in the same packet, so it costs no round trip.
    pub waits_for_disks: bool,
    unsent: Vec<u8>,
    line: String,
}

impl Connection {
    pub fn open(address: &str, patience: Duration) -> io::Result<Connection> {
        let socket = BufReader::new(crate::socket(address, patience)?);
        Ok(Connection { socket, waits_for_disks: false, unsent: Vec::new(), line: String::new() })
    }

    pub fn configure(&mut self, command: &str) -> io::Result<()> {
        self.push(&command.split(' ').collect::<Vec<_>>())?;
        self.flush()?;
        match self.reply()? {
            Reply::Done => Ok(()),
            _ => Err(io::Error::other(format!("{command}: {}", self.line))),
        }
    }

    /// Returns the number of replies that will come.
    pub fn queue(&mut self, request: Request) -> io::Result<usize> {
        let key = request.key();
        let value = request.value().unwrap_or_default();
        match request {
            Request::Get(_) | Request::Visit(_) => self.push(&["GET", &key]),
            Request::Count(_) => self.push(&["INCR", &key]),
            Request::Set(..) => self.push(&["SET", &key, &value]),
            Request::Create(_) => self.push(&["SET", &key, &value, "NX"]),
            Request::Open(_) => self.push(&["SET", &key, &value, "EX", LONG_LIFE_SECONDS]),
            Request::Touch(_) => self.push(&["EXPIRE", &key, LONG_LIFE_SECONDS]),
            Request::Abandon(_) => self.push(&["SET", &key, &value, "EX", SHORT_LIFE_SECONDS]),
        }?;

        if self.waits_for_disks && matches!(request, Request::Set(..)) {
            return self.push(&["WAITAOF", "1", "1", "0"]).map(|()| 2);
        }
        Ok(1)
    }

    fn push(&mut self, words: &[&str]) -> io::Result<()> {
        write!(self.unsent, "*{}\r\n", words.len())?;
        words.iter().try_for_each(|word| write!(self.unsent, "${}\r\n{word}\r\n", word.len()))
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.socket.get_mut().write_all(&self.unsent)?;
        self.unsent.clear();
        Ok(())
    }

    pub fn reply(&mut self) -> io::Result<Reply> {
        self.line.clear();
        self.socket.read_line(&mut self.line)?;
        let (kind, rest) =
            self.line.trim_end().split_at_checked(1).ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(match (kind, rest.parse::<i64>()) {
            ("+", _) if rest == "OK" => Reply::Done,
            ("-", _) => Reply::Error(rest.to_owned()),
            (":", Ok(number)) => Reply::Number(number),
            ("$", Ok(-1)) => Reply::Nil,
            ("$", Ok(length @ 0..1024)) => {
                let mut value = vec![0; length as usize + 2];
                self.socket.read_exact(&mut value)?;
                value.truncate(length as usize);
                Reply::Value(value)
            }
            ("*", Ok(2)) => Reply::List(vec![self.reply()?, self.reply()?]),
            _ => return Err(io::Error::other(format!("an unexpected reply: {}", self.line))),
        })
    }
}

/// Asks one server, and follows it if it names another.
pub struct Router<'a> {
    home: &'a str,
    connections: HashMap<String, Connection>,
}

impl Router<'_> {
    pub fn new(home: &str) -> Router<'_> {
        Router { home, connections: HashMap::new() }
    }

    pub fn call(&mut self, request: Request) -> Reply {
        match self.call_at(self.home, request) {
            Reply::Error(text) if text.starts_with("MOVED ") => {
                self.call_at(text.rsplit(' ').next().expect("an address"), request)
            }
            reply => reply,
        }
    }

    fn call_at(&mut self, address: &str, request: Request) -> Reply {
        self.attempt(address, request).unwrap_or_else(|error| {
            self.connections.remove(address);
            Reply::Error(format!("{address}: {error}"))
        })
    }

    fn attempt(&mut self, address: &str, request: Request) -> io::Result<Reply> {
        let connection = match self.connections.entry(address.to_owned()) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => {
                let patience = if address == self.home { PATIENCE } else { REDIRECTED_PATIENCE };
                place.insert(Connection::open(address, patience)?)
            }
        };
        connection.queue(request)?;
        connection.flush()?;
        connection.reply()
    }
}
