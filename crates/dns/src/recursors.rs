//! Asks other servers for the names outside the agent's domains. Nothing is cached.

pub mod trials;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use tidings_server::config::dns::DnsAnswers;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::reply::{Answer, Transport, framed, leads_to_address};

#[derive(Clone)]
pub struct Recursors {
    servers: Arc<[SocketAddr]>,
    timeout: Duration,
    turns: Arc<Semaphore>,
}

/// The right to ask the recursors on behalf of one query.
pub(super) struct Turn {
    servers: Arc<[SocketAddr]>,
    timeout: Duration,
    _permit: OwnedSemaphorePermit,
}

/// A recursor's reply to the question that was asked.
pub(super) struct Foreign {
    pub(super) bytes: Vec<u8>,
    metadata: Metadata,
}

impl Recursors {
    pub fn new(settings: &DnsAnswers) -> Recursors {
        Recursors {
            servers: settings.recursors.as_slice().into(),
            timeout: settings.recursor_timeout,
            turns: Arc::new(Semaphore::new(WAITING_MAX)),
        }
    }

    pub(super) fn exist(&self) -> bool {
        !self.servers.is_empty()
    }

    /// `None` if there are no recursors, or too many queries wait for them.
    pub(super) fn turn(&self) -> Option<Turn> {
        let turns = self.exist().then(|| Arc::clone(&self.turns))?;
        let _permit = turns.try_acquire_owned().ok()?;
        Some(Turn { servers: Arc::clone(&self.servers), timeout: self.timeout, _permit })
    }
}

impl Turn {
    /// Asks one server after the other, until one has an answer.
    pub(super) async fn ask(&self, mut query: Message, transport: Transport) -> Option<Foreign> {
        if let Some(edns) = &mut query.edns {
            edns.set_max_payload(edns.max_payload().min(DATAGRAM_BYTES_MAX));
        }
        for &server in self.servers.iter() {
            match timeout(self.timeout, exchange(server, &mut query, transport)).await {
                Ok(Ok(foreign)) => match foreign.metadata.response_code {
                    code @ (ResponseCode::ServFail | ResponseCode::Refused) => {
                        tracing::debug!("DNS recursor {server}: {code}");
                    }
                    _ => return Some(foreign),
                },
                Ok(Err(error)) => tracing::debug!("DNS recursor {server}: {error}"),
                Err(_) => tracing::debug!("DNS recursor {server}: no reply in {:?}", self.timeout),
            }
        }
        None
    }

    /// Adds the addresses of outside names. A client can look up those that stay missing.
    pub(super) async fn complete(&self, answer: &mut Answer, asked: RecordType) {
        let kind = if asked == RecordType::AAAA { asked } else { RecordType::A };
        for (name, group) in std::mem::take(&mut answer.outside).into_iter().take(NAMES_MAX) {
            let Some(records) = self.addresses(name, kind).await else { return };
            match group {
                Some(group) => answer.additionals[group].extend(records),
                None => answer.answers.extend(records),
            }
        }
    }

    async fn addresses(&self, name: Name, kind: RecordType) -> Option<Vec<Record>> {
        let mut query = Message::query();
        query.metadata.recursion_desired = true;
        query.add_query(Query::query(name, kind));
        let mut edns = Edns::new();
        edns.set_max_payload(DATAGRAM_BYTES_MAX);
        query.set_edns(edns);
        let mut foreign = self.ask(query.clone(), Transport::Datagram).await?;
        if foreign.metadata.truncation {
            foreign = self.ask(query, Transport::Stream).await?;
        }
        Some(foreign.addresses())
    }
}

impl Foreign {
    fn addresses(self) -> Vec<Record> {
        let answers = Message::from_vec(&self.bytes).map(|message| message.answers);
        let answers = answers.inspect_err(|error| tracing::debug!("DNS recursor: {error}"));
        answers.into_iter().flatten().filter(leads_to_address).collect()
    }
}

/// Each exchange has a new port and a random id, so that a reply is hard to forge (RFC 5452).
async fn exchange(
    server: SocketAddr,
    query: &mut Message,
    transport: Transport,
) -> io::Result<Foreign> {
    query.metadata.id = getrandom::u32().map_err(|e| io::Error::other(e.to_string()))? as u16;
    let request = query.to_vec().map_err(io::Error::other)?;
    if transport == Transport::Stream {
        let mut stream = TcpStream::connect(server).await?;
        stream.write_all(&framed(&request)).await?;
        let mut bytes = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut bytes).await?;
        return reply_to(query, &bytes).ok_or_else(|| io::Error::other("a reply to another query"));
    }
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(&request).await?;
    let mut buffer = vec![0; usize::from(DATAGRAM_BYTES_MAX)];
    loop {
        let size = socket.recv(&mut buffer).await?;
        if let Some(foreign) = reply_to(query, &buffer[..size]) {
            return Ok(foreign);
        }
    }
}

/// Reads only the header and the question. The rest may be cut off, or unknown to the library.
fn reply_to(query: &Message, bytes: &[u8]) -> Option<Foreign> {
    let mut decoder = BinDecoder::new(bytes);
    let Header { metadata, counts, .. } = Header::read(&mut decoder).ok()?;

    // Only a reply that says nothing about the name may leave out the question.
    let is_about_name =
        matches!(metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
    let fits_question = match counts.queries {
        _ if decoder.is_empty() => metadata.truncation || !is_about_name,
        0 => !is_about_name,
        1 => query.queries == [Query::read(&mut decoder).ok()?],
        _ => false,
    };

    let matches = fits_question
        && metadata.message_type == MessageType::Response
        && metadata.id == query.metadata.id
        && metadata.op_code == query.metadata.op_code;
    matches.then(|| Foreign { bytes: bytes.to_vec(), metadata })
}

/// Queries that wait for recursors at once. Further ones get SERVFAIL, or an alias without address.
const WAITING_MAX: usize = 128;
/// Outside names that are resolved for one answer.
const NAMES_MAX: usize = 8;
const DATAGRAM_BYTES_MAX: u16 = 4096;
