//! An agent that answers DNS, and a client for it.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};

use hickory_proto::op::{Edns, Message, Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use serde_json::Value;

use crate::support::{Agent, PATIENCE, eventually, tidings};

pub(super) struct Server {
    pub(super) agent: Agent,
    pub(super) addr: SocketAddr,
}

impl Server {
    /// An agent with the name `N1`, the tag `rack=r1` and these lines of settings.
    pub(super) fn start(listen: &str, settings: &str) -> Server {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(settings.as_bytes()).unwrap();
        let flags =
            ["--dns", listen, "--tag", "rack=r1", "--config", file.path().to_str().unwrap()];
        let agent = Agent::start_by(tidings(), "N1", &flags);
        agent.wait_until_ready();
        Server { addr: address_of(&agent).parse().unwrap(), agent }
    }

    /// Registers a service, and waits until the catalog has it.
    pub(super) fn register(&self, service: Value) {
        let answer = self.agent.put("/v1/agent/service/register", service.to_string().as_bytes());
        assert_eq!(answer.status, 200, "{}", answer.text());
        let id = service.get("ID").unwrap_or(&service["Name"]).as_str().unwrap();
        eventually("the catalog has the service", || {
            self.agent.get("/v1/catalog/node/N1").json()["Services"].get(id).map(drop)
        });
    }

    /// The quotes of the labels are left out.
    #[track_caller]
    pub(super) fn expect_metric(&self, sample: &str) {
        let page = self.agent.get("/metrics").text().replace('"', "");
        let samples =
            Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("tidings_dns_")));
        assert!(samples.contains(&sample), "{sample} in {samples:#?}");
    }

    pub(super) fn ask(&self, name: &str, kind: RecordType) -> Message {
        over_udp(self.addr, &query(name, kind, None))
    }

    /// The code unless it is NOERROR, the answers, and after `+` the additional records.
    pub(super) fn summary(&self, name: &str, kind: RecordType) -> String {
        let reply = self.ask(name, kind);
        let code = reply.metadata.response_code;
        let mut parts =
            Vec::from_iter((code != ResponseCode::NoError).then(|| format!("{code:?}")));
        parts.extend(reply.answers.iter().map(|record| record.data.to_string()));
        parts.extend(reply.additionals.iter().map(|r: &Record| format!("+{} {}", r.name, r.data)));
        parts.join(", ")
    }

    pub(super) fn expect(&self, cases: &[(&str, RecordType, &str)]) {
        for (name, kind, expected) in cases {
            assert_eq!(self.summary(name, *kind), *expected, "{name} {kind}");
        }
    }
}

pub(crate) fn address_of(agent: &Agent) -> String {
    let line = eventually("the agent answers DNS", || {
        agent.log().lines().find(|line| line.contains("dns=")).map(str::to_owned)
    });
    line.split("dns=").nth(1).unwrap().split_whitespace().next().unwrap().to_owned()
}

/// `accepted` is the size that it announces with EDNS.
pub(super) fn query(name: &str, kind: RecordType, accepted: Option<u16>) -> Message {
    let mut query = Message::query();
    query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    if let Some(accepted) = accepted {
        let mut edns = Edns::new();
        edns.set_max_payload(accepted);
        query.set_edns(edns);
    }
    query
}

/// The socket is connected, so it takes a reply only from the address that it has asked.
pub(super) fn over_udp(addr: SocketAddr, query: &Message) -> Message {
    let socket = UdpSocket::bind(if addr.is_ipv4() { "127.0.0.1:0" } else { "[::1]:0" }).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.connect(addr).unwrap();
    socket.send(&query.to_vec().unwrap()).unwrap();
    let mut bytes = vec![0; 65_535];
    let size = socket.recv(&mut bytes).unwrap();
    assert!(size <= usize::from(query.max_payload()), "{size} bytes");
    let reply = Message::from_vec(&bytes[..size]).unwrap();
    assert_eq!(reply.metadata.id, query.metadata.id);
    reply
}

pub(super) fn over_tcp(addr: SocketAddr, query: &Message) -> Message {
    let mut stream = TcpStream::connect(addr).unwrap();
    write_framed(&mut stream, query);
    read_framed(&mut stream)
}

pub(super) fn write_framed(stream: &mut TcpStream, message: &Message) {
    let bytes = message.to_vec().unwrap();
    stream.write_all(&[&(bytes.len() as u16).to_be_bytes()[..], &bytes].concat()).unwrap();
}

pub(super) fn read_framed(stream: &mut TcpStream) -> Message {
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut size = [0; 2];
    stream.read_exact(&mut size).unwrap();
    let mut bytes = vec![0; usize::from(u16::from_be_bytes(size))];
    stream.read_exact(&mut bytes).unwrap();
    Message::from_vec(&bytes).unwrap()
}
