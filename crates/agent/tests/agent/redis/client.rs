//! Connects to the Redis port of a real agent.

#[path = "../../../../redis/tests/port/client.rs"]
mod lines;

use std::io::BufReader;
use std::net::TcpStream;

pub(super) use self::lines::Client;
use crate::support::{Agent, PATIENCE};

pub(super) fn port_of(agent: &Agent) -> String {
    address_of(agent, "redis=")
}

pub(super) fn address_of(agent: &Agent, field: &str) -> String {
    let log = agent.log();
    let rest = log.split(field).nth(1).unwrap_or_else(|| panic!("no {field} in {log}"));
    rest.split_whitespace().next().unwrap().to_owned()
}

pub(super) fn connect(addr: &str) -> TcpStream {
    let stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream
}

impl Client<TcpStream> {
    pub(super) fn of(agent: &Agent) -> Self {
        Client(BufReader::new(connect(&port_of(agent))))
    }
}
