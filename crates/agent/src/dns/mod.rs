//! Answers DNS queries about services and nodes, with the names of Consul: `web.service.consul` and
//! `node-1.node.consul`.
//!
//! All answers come from the catalog and the member table of this node, so they never wait for
//! another node. Queries are handled on a separate thread, so that clients cannot delay gossip.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::name::{CNAME, NS, PTR};
use hickory_proto::rr::rdata::opt::EdnsCode;
use hickory_proto::rr::rdata::{A, AAAA, SOA, SRV, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use ipnet::IpNet;
use tidings::services::{Health, Instance};
use tidings::{Member, Node, NodeId, Status};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::config::Loaded;
use crate::connections::{Activity, Connections};
use crate::failure::Failure;

const DOMAIN: &str = "consul";
/// Clients that do not say how much they accept get at most this in a datagram (RFC 1035).
const PLAIN_BYTES: usize = 512;
/// Larger datagrams may be fragmented on the way and lost (DNS flag day 2020).
const DATAGRAM_BYTES_MAX: usize = 1232;
const STREAM_BYTES_MAX: usize = u16::MAX as usize;
/// Instances whose round trip is at most this much longer than the shortest are equally near.
const EQUALLY_NEAR: Duration = Duration::from_millis(2);
/// Datagrams that one client may send per second. Beyond that, it has to use TCP, which proves its
/// address. Loopback has no limit.
const QUERIES_PER_SECOND: u32 = 1000;
/// Clients that are counted in one second. While there are more, all others have to use TCP.
const CLIENTS_MAX: usize = 10_000;
/// One more closes the connection that is idle for longest.
const CONNECTIONS_MAX: usize = 256;
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The sockets of the DNS interface, and who may use them.
pub(crate) struct Dns {
    addr: SocketAddr,
    datagrams: std::net::UdpSocket,
    streams: std::net::TcpListener,
    clients: Vec<IpNet>,
    datacenter: String,
}

impl Dns {
    /// Binds the sockets. `None` if DNS is off, or if the default address is taken.
    pub(crate) fn bind(loaded: &Loaded) -> Result<Option<Dns>, Failure> {
        let settings = &loaded.settings;
        let Some(addr) = settings.dns else { return Ok(None) };
        if !addr.ip().is_loopback() && settings.dns_clients.is_empty() {
            let expected = "`dns_clients` as well, the networks that may ask, such as 10.0.0.0/8, \
                or a loopback address";
            return Err(loaded.refuse("dns", &addr.to_string(), expected));
        }
        // The TCP port that the system picks may be taken for UDP.
        let tries = if addr.port() == 0 { BIND_TRIES } else { 1 };
        match (1..tries).fold(sockets(addr), |bound, _| bound.or_else(|_| sockets(addr))) {
            Ok((datagrams, streams)) => Ok(Some(Dns {
                addr: streams.local_addr().unwrap_or(addr),
                datagrams,
                streams,
                clients: settings.dns_clients.clone(),
                datacenter: settings.datacenter.clone(),
            })),
            Err(error) if loaded.is_default("dns") => {
                tracing::info!("no DNS: {addr}: {error}; --dns sets another address");
                Ok(None)
            }
            Err(error) => Err(Failure::Failed(format!("dns {addr}: {error}"))),
        }
    }

    pub(crate) fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Answers queries until the process ends, on a separate thread.
    pub(crate) fn start(self, node: Node) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (datagrams, streams) = {
            let _inside = runtime.enter();
            (UdpSocket::from_std(self.datagrams)?, TcpListener::from_std(self.streams)?)
        };
        let zone = Arc::new(Zone { node, datacenter: self.datacenter, clients: self.clients });
        let answer = async move {
            tokio::join!(serve_datagrams(&datagrams, &zone), serve_streams(&streams, &zone));
        };
        let thread = std::thread::Builder::new().name("dns".to_owned());
        thread.spawn(move || runtime.block_on(answer))?;
        Ok(())
    }
}

const BIND_TRIES: usize = 32;

/// Both kinds of socket on one port, which may be 0.
fn sockets(addr: SocketAddr) -> io::Result<(std::net::UdpSocket, std::net::TcpListener)> {
    let streams = std::net::TcpListener::bind(addr)?;
    let datagrams = std::net::UdpSocket::bind(streams.local_addr()?)?;
    streams.set_nonblocking(true)?;
    datagrams.set_nonblocking(true)?;
    Ok((datagrams, streams))
}

async fn serve_datagrams(socket: &UdpSocket, zone: &Zone) {
    let (mut buffer, mut rates) = ([0; 4096], Rates::default());
    loop {
        let Ok((size, from)) = socket.recv_from(&mut buffer).await else { continue };
        if !zone.admits(from.ip()) {
            continue;
        }
        let Some(query) = read(&buffer[..size]) else { continue };
        let reply = match query {
            Ok(query) if rates.admit(from.ip()) => {
                let accepted = query.edns.as_ref().map_or(PLAIN_BYTES, |edns| {
                    usize::from(edns.max_payload()).clamp(PLAIN_BYTES, DATAGRAM_BYTES_MAX)
                });
                encode_truncated(zone.answer(&query).await, accepted)
            }
            Ok(query) => {
                let mut reply = reply_to(&query, ResponseCode::NoError);
                reply.metadata.truncation = true;
                reply.to_vec().ok()
            }
            Err(refusal) => refusal.to_vec().ok(),
        };
        if let Some(reply) = reply {
            let _ = socket.send_to(&reply, from).await; // the client asks again
        }
    }
}

async fn serve_streams(listener: &TcpListener, zone: &Arc<Zone>) {
    let mut connections = Connections::new("dns", CONNECTIONS_MAX);
    loop {
        let (stream, from) = connections.accept(listener).await;
        if !zone.admits(from.ip()) {
            continue;
        }
        let zone = Arc::clone(zone);
        let serve = |activity: Arc<Activity>| async move {
            let _ = serve_stream(stream, &zone, &activity).await; // the client has gone
        };
        connections.add(serve).await;
    }
}

/// Answers the queries of a connection. Only a complete query counts as activity.
async fn serve_stream(mut stream: TcpStream, zone: &Zone, activity: &Activity) -> io::Result<()> {
    loop {
        let size = timeout(IDLE_MAX, stream.read_u16()).await??;
        let mut bytes = vec![0; usize::from(size)];
        timeout(IDLE_MAX, stream.read_exact(&mut bytes)).await??;
        activity.moved();
        let reply = match read(&bytes) {
            Some(Ok(query)) => encode_truncated(zone.answer(&query).await, STREAM_BYTES_MAX),
            Some(Err(refusal)) => refusal.to_vec().ok(),
            None => return Ok(()),
        };
        let Some(reply) = reply else { return Ok(()) };
        let mut framed = (reply.len() as u16).to_be_bytes().to_vec();
        framed.extend(reply);
        timeout(IDLE_MAX, stream.write_all(&framed)).await??;
    }
}

/// Counts the datagrams of each client in the present second.
#[derive(Default)]
struct Rates {
    since: Option<Instant>,
    counts: HashMap<IpAddr, u32>,
}

impl Rates {
    fn admit(&mut self, client: IpAddr) -> bool {
        if client.is_loopback() {
            return true;
        }
        let Rates { since, counts } = self;
        if since.is_none_or(|since| since.elapsed() >= Duration::from_secs(1)) {
            *since = Some(Instant::now());
            counts.clear();
        }
        if counts.len() >= CLIENTS_MAX && !counts.contains_key(&client) {
            return false;
        }
        let count = counts.entry(client).or_default();
        *count += 1;
        *count <= QUERIES_PER_SECOND
    }
}

/// Reads a query. `None` if the bytes deserve no answer, an error reply if they are malformed.
fn read(bytes: &[u8]) -> Option<Result<Message, Message>> {
    let id = u16::from_be_bytes([*bytes.first()?, *bytes.get(1)?]);
    let is_query = bytes.get(2)? & 0x80 == 0 && bytes.len() >= 12;
    match Message::from_vec(bytes) {
        _ if !is_query => None,
        Ok(query) => Some(Ok(query)),
        Err(_) => Some(Err(Message::error_msg(id, OpCode::Query, ResponseCode::FormErr))),
    }
}

fn reply_to(query: &Message, code: ResponseCode) -> Message {
    let mut reply = Message::new(query.metadata.id, MessageType::Response, query.metadata.op_code);
    reply.metadata.recursion_desired = query.metadata.recursion_desired;
    reply.metadata.response_code = code;
    reply.add_queries(query.queries.clone());
    if let Some(asked) = &query.edns {
        let mut edns = Edns::new();
        edns.set_max_payload(DATAGRAM_BYTES_MAX as u16);
        if let Some(subnet) = asked.option(EdnsCode::Subnet) {
            edns.options_mut().insert(subnet.clone());
        }
        reply.set_edns(edns);
    }
    reply
}

/// Encodes a reply, without the last answers if it is too long. As in Consul, each part of the
/// instances is a valid answer, so the reply is only marked as truncated if none fits.
fn encode_truncated(mut reply: Message, bytes_max: usize) -> Option<Vec<u8>> {
    loop {
        let bytes = reply.to_vec().ok()?;
        if bytes.len() <= bytes_max {
            return Some(bytes);
        }
        let answers = reply.answers.len();
        let kept = (answers * bytes_max / bytes.len()).min(answers.saturating_sub(1));
        reply.metadata.truncation = kept == 0;
        reply.answers.truncate(kept);
        let Message { answers: left, additionals, .. } = &mut reply;
        let target = |record: &Record| match &record.data {
            RData::SRV(srv) => Some(srv.target.clone()),
            _ => None,
        };
        let targets: BTreeSet<Name> = left.iter().filter_map(target).collect();
        additionals.retain(|record| targets.contains(&record.name));
        if answers == 0 {
            return None;
        }
    }
}

/// What a name asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    Domain,
    Service {
        name: String,
        tag: Option<String>,
    },
    Node(String),
    /// A name that stands for an address, which SRV records refer to.
    Address(IpAddr),
    Reverse(IpAddr),
}

/// Reads a name. `None` if there is nothing of this name.
fn subject(name: &Name, datacenter: &str) -> Option<Subject> {
    if let Ok(network) = name.parse_arpa_name() {
        return (network.prefix_len() == network.max_prefix_len())
            .then(|| Subject::Reverse(network.addr()));
    }
    let labels: Vec<String> =
        name.iter().map(|label| String::from_utf8_lossy(label).to_lowercase()).collect();
    let (domain, labels) = labels.split_last()?;
    if domain != DOMAIN {
        return None;
    }
    let is_here = |rest: &[String]| match rest {
        [] => true,
        [dc] => *dc == datacenter.to_lowercase(),
        [dc, word] => *dc == datacenter.to_lowercase() && word == "dc",
        _ => false,
    };
    // RFC 2782: `_web._tcp` is the service `web`, and `_web._v1` those of its instances with the tag
    // `v1`.
    if let [service, tag, rest @ ..] = labels
        && let (Some(name), Some(tag)) = (service.strip_prefix('_'), tag.strip_prefix('_'))
    {
        let rest = rest.strip_prefix(&["service".to_owned()]).unwrap_or(rest);
        let tag = (tag != "tcp" && tag != "udp").then(|| tag.to_owned());
        return is_here(rest).then(|| Subject::Service { name: name.to_owned(), tag });
    }
    let is_kind = |label: &String| ["service", "node", "addr"].contains(&label.as_str());
    let Some(at) = labels.iter().rposition(is_kind) else {
        return labels.is_empty().then_some(Subject::Domain);
    };
    let (before, rest) = (&labels[..at], &labels[at + 1..]);
    let (last, tags) = before.split_last().filter(|_| is_here(rest))?;
    match labels[at].as_str() {
        "service" => {
            let tag = (!tags.is_empty()).then(|| tags.join("."));
            Some(Subject::Service { name: last.clone(), tag })
        }
        "node" => Some(Subject::Node(before.join("."))),
        _ => address_of(last).filter(|_| tags.is_empty()).map(Subject::Address),
    }
}

/// An address as a label, such as `0a000001` for 10.0.0.1.
fn label_of(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    }
}

fn address_of(label: &str) -> Option<IpAddr> {
    match label.len() {
        8 => u32::from_str_radix(label, 16).ok().map(|bits| IpAddr::V4(bits.into())),
        32 => u128::from_str_radix(label, 16).ok().map(|bits| IpAddr::V6(bits.into())),
        _ => None,
    }
}

/// The names below `consul.`, and the clients that may ask for them.
struct Zone {
    node: Node,
    datacenter: String,
    clients: Vec<IpNet>,
}

impl Zone {
    fn admits(&self, client: IpAddr) -> bool {
        client.is_loopback() || self.clients.iter().any(|network| network.contains(&client))
    }

    async fn answer(&self, query: &Message) -> Message {
        let refuse = |code| reply_to(query, code);
        let [asked] = &query.queries[..] else { return refuse(ResponseCode::FormErr) };
        let transfer = matches!(asked.query_type, RecordType::AXFR | RecordType::IXFR);
        if query.metadata.op_code != OpCode::Query || transfer {
            return refuse(ResponseCode::NotImp);
        }
        if query.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
            return refuse(ResponseCode::BADVERS);
        }
        let ours = asked.name.parse_arpa_name().is_ok()
            || asked.name.iter().next_back().is_some_and(|l| l.eq_ignore_ascii_case(b"consul"));
        if !ours || asked.query_class != DNSClass::IN {
            return refuse(ResponseCode::Refused);
        }
        let found = match subject(&asked.name, &self.datacenter) {
            Some(subject) => self.find(&subject, asked).await,
            None => None,
        };
        // An agent that has not joined cannot know that a name does not exist.
        if found.is_none() && self.node.joined_within(Duration::ZERO).await.is_err() {
            return refuse(ResponseCode::ServFail);
        }
        let mut reply = refuse(match found {
            Some(_) => ResponseCode::NoError,
            None => ResponseCode::NXDomain,
        });
        reply.metadata.authoritative = true;
        let (answers, additionals) = found.unwrap_or_default();
        if answers.is_empty() {
            reply.add_authorities(self.authority());
        }
        reply.add_answers(answers);
        reply.add_additionals(additionals);
        reply
    }

    /// The answers and the additional records. `None` if there is nothing of this name.
    async fn find(&self, subject: &Subject, asked: &Query) -> Option<(Vec<Record>, Vec<Record>)> {
        let wants = |kind| asked.query_type == kind || asked.query_type == RecordType::ANY;
        let record = |data| Record::from_rdata(asked.name.clone(), 0, data);
        match subject {
            Subject::Domain => {
                let own = self.authority().into_iter().filter(|r| wants(r.record_type()));
                let ns = self.name(&["ns"]).filter(|_| wants(RecordType::NS));
                Some((own.chain(ns.map(|ns| record(RData::NS(NS(ns))))).collect(), Vec::new()))
            }
            Subject::Service { name, tag } => {
                let instances = self.healthy(name, tag.as_deref()).await;
                if instances.is_empty() {
                    return None;
                }
                if wants(RecordType::SRV) {
                    let found = instances.iter().filter_map(|i| self.srv(i, asked));
                    let (answers, addresses): (Vec<_>, Vec<_>) = found.unzip();
                    return Some((answers, addresses.into_iter().flatten().collect()));
                }
                Some((addresses(&instances, asked), Vec::new()))
            }
            Subject::Node(name) => {
                let member = self.member(name.clone()).await?;
                let ip = Some(address(member.addr.ip())).filter(|ip| wants(ip.record_type()));
                let text = |(key, value): (&String, &String)| {
                    TXT::try_from(format!("{key}={value}")).ok().map(RData::TXT)
                };
                let own = |(key, _): &(&String, &String)| !key.starts_with('.');
                let texts = member.tags.iter().filter(own).filter(|_| wants(RecordType::TXT));
                let all = ip.into_iter().chain(texts.filter_map(text)).map(record);
                Some((all.collect(), Vec::new()))
            }
            Subject::Address(ip) => {
                let data = Some(address(*ip)).filter(|ip| wants(ip.record_type()));
                Some((data.map(record).into_iter().collect(), Vec::new()))
            }
            Subject::Reverse(ip) => {
                let name = self.name(&[&self.at(*ip).await?.name, "node", &self.datacenter])?;
                let data = wants(RecordType::PTR).then(|| record(RData::PTR(PTR(name))));
                Some((data.into_iter().collect(), Vec::new()))
            }
        }
    }

    /// The instances without a critical check. The nearest come first, in random order.
    async fn healthy(&self, service: &str, tag: Option<&str>) -> Vec<Arc<Instance>> {
        let catalog = self.node.catalog();
        let has_tag = |i: &Instance| {
            tag.is_none_or(|tag| i.service.tags.iter().any(|own| own.eq_ignore_ascii_case(tag)))
        };
        let mut listing = catalog.service(service);
        if listing.instances.is_empty() {
            // Names in DNS have no case.
            let names = catalog.names().borrow().clone();
            let same = names.tags.keys().find(|name| name.eq_ignore_ascii_case(service));
            listing = same.map_or(listing, |name| catalog.service(name));
        }
        let usable = |i: &&Arc<Instance>| i.health() != Health::Critical && has_tag(i);
        let mut instances: Vec<_> = listing.instances.iter().filter(usable).cloned().collect();
        if instances.len() < 2 {
            return instances;
        }
        let hosts: BTreeSet<NodeId> = instances.iter().map(|i| i.host.id).collect();
        let me = self.node.id();
        let distances = self.node.query(move |view, _| {
            let far = |id| view.rtt(me, id).map_or(Duration::MAX, |rtt| rtt.estimate);
            hosts.into_iter().map(|id| (id, far(id))).collect::<HashMap<_, _>>()
        });
        let distances = distances.await.unwrap_or_default();
        let nearest = distances.values().min().copied().unwrap_or_default();
        let is_far = |i: &Instance| {
            distances.get(&i.host.id).is_some_and(|d| *d > nearest.saturating_add(EQUALLY_NEAR))
        };
        let random = std::hash::RandomState::new(); // a new order for each query
        let order = |i: &Arc<Instance>| {
            let key = (i.host.id, &i.service.id);
            (is_far(i), std::hash::BuildHasher::hash_one(&random, key))
        };
        instances.sort_by_cached_key(order);
        instances
    }

    async fn member(&self, name: String) -> Option<Member> {
        let find = move |view: &tidings_proto::View<'_>| {
            // Names keep their case, and DNS does not.
            let named = |m: &Member| m.name.eq_ignore_ascii_case(&name) && m.status != Status::Left;
            view.member(&name).filter(named).or_else(|| view.members().find(named))
        };
        self.node.query(move |view, _| find(view)).await.ok()?
    }

    async fn at(&self, ip: IpAddr) -> Option<Member> {
        let is_here = move |m: &Member| m.addr.ip() == ip && m.status != Status::Left;
        self.node.query(move |view, _| view.members().find(is_here)).await.ok()?
    }

    /// The SRV record of an instance, and the address of its target unless that is a host name of
    /// another zone.
    fn srv(&self, instance: &Instance, asked: &Query) -> Option<(Record, Option<Record>)> {
        let (own, port) = instance.target();
        let ip: Option<IpAddr> = own.parse().ok();
        let target = match ip {
            Some(_) if instance.service.address.is_empty() => {
                self.name(&[&instance.host.name, "node", &self.datacenter])
            }
            Some(ip) => self.name(&[&label_of(ip), "addr", &self.datacenter]),
            None => Name::from_ascii(&own).ok(),
        }?;
        let weights = instance.service.weights;
        let weight = match instance.health() {
            Health::Passing => weights.passing,
            _ => weights.warning,
        };
        let srv = RData::SRV(SRV::new(1, weight, port, target.clone()));
        let address = ip.map(|ip| Record::from_rdata(target, 0, address(ip)));
        Some((Record::from_rdata(asked.name.clone(), 0, srv), address))
    }

    /// A name below `consul.`. `None` if a label is too long for DNS.
    fn name(&self, labels: &[&str]) -> Option<Name> {
        let dotted = labels.iter().flat_map(|part| part.split('.'));
        Name::from_labels(dotted.chain([DOMAIN]).map(str::as_bytes)).ok()
    }

    /// The SOA record. It allows clients to remember for no time that a name does not exist.
    fn authority(&self) -> Option<Record> {
        let (zone, ns, owner) = (self.name(&[])?, self.name(&["ns"])?, self.name(&["hostmaster"])?);
        Some(Record::from_rdata(zone, 0, RData::SOA(SOA::new(ns, owner, 1, 3600, 600, 86_400, 0))))
    }
}

fn address(ip: IpAddr) -> RData {
    match ip {
        IpAddr::V4(ip) => RData::A(A(ip)),
        IpAddr::V6(ip) => RData::AAAA(AAAA(ip)),
    }
}

/// The addresses of these instances, each once. If all of them have host names, the first of these.
fn addresses(instances: &[Arc<Instance>], asked: &Query) -> Vec<Record> {
    let targets: Vec<String> = instances.iter().map(|instance| instance.target().0).collect();
    let mut known = BTreeSet::new();
    let ips = targets.iter().filter_map(|target| target.parse::<IpAddr>().ok());
    let wanted = |data: &RData| {
        asked.query_type == data.record_type() || asked.query_type == RecordType::ANY
    };
    let data: Vec<RData> = ips.filter(|ip| known.insert(*ip)).map(address).filter(wanted).collect();
    let is_address = matches!(asked.query_type, RecordType::A | RecordType::AAAA | RecordType::ANY);
    let alias = Some(targets).filter(|_| known.is_empty() && is_address);
    let alias = alias.and_then(|targets| Name::from_ascii(targets.first()?).ok());
    let data = data.into_iter().chain(alias.map(|name| RData::CNAME(CNAME(name))));
    data.map(|data| Record::from_rdata(asked.name.clone(), 0, data)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(name: &str) -> Option<Subject> {
        subject(&Name::from_ascii(name).unwrap(), "dc1")
    }

    fn service(name: &str, tag: Option<&str>) -> Option<Subject> {
        Some(Subject::Service { name: name.to_owned(), tag: tag.map(str::to_owned) })
    }

    #[test]
    fn names_mean_what_they_mean_in_consul() {
        assert_eq!(parsed("WEB.service.consul."), service("web", None));
        assert_eq!(parsed("web.service.dc1.consul."), service("web", None));
        assert_eq!(parsed("web.service.dc1.dc.consul."), service("web", None));
        assert_eq!(parsed("v1.2.web.service.consul."), service("web", Some("v1.2")));
        assert_eq!(parsed("_web._tcp.service.consul."), service("web", None));
        assert_eq!(parsed("_web._v1.consul."), service("web", Some("v1")));
        assert_eq!(parsed("n1.node.consul."), Some(Subject::Node("n1".to_owned())));
        let ip = "10.0.0.1".parse().unwrap();
        assert_eq!(parsed("0a000001.addr.dc1.consul."), Some(Subject::Address(ip)));
        assert_eq!(parsed("1.0.0.10.in-addr.arpa."), Some(Subject::Reverse(ip)));
        assert_eq!(parsed("consul."), Some(Subject::Domain));
        for nothing in ["web.service.dc2.consul.", "service.consul.", "web.consul.", "example.com."]
        {
            assert_eq!(parsed(nothing), None, "{nothing}");
        }
    }

    #[test]
    fn a_long_reply_keeps_as_many_answers_as_fit() {
        let name = Name::from_ascii("web.service.consul.").unwrap();
        let query = Query::query(name.clone(), RecordType::A);
        let mut reply = Message::response(7, OpCode::Query);
        reply.add_query(query);
        let record = |n: u32| Record::from_rdata(name.clone(), 0, address(IpAddr::V4(n.into())));
        reply.add_answers((0..200).map(record));
        let bytes = encode_truncated(reply, PLAIN_BYTES).unwrap();
        let kept = Message::from_vec(&bytes).unwrap();
        assert!(bytes.len() <= PLAIN_BYTES && kept.answers.len() > 20, "{}", kept.answers.len());
        assert!(!kept.metadata.truncation);
    }

    #[test]
    fn malformed_queries_get_an_error_and_responses_nothing() {
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii("consul.").unwrap(), RecordType::A));
        let bytes = query.to_vec().unwrap();
        assert!(matches!(read(&bytes), Some(Ok(_))));
        let refusal = read(&bytes[..bytes.len() - 1]).unwrap().unwrap_err();
        assert_eq!(refusal.metadata.response_code, ResponseCode::FormErr);
        assert_eq!(refusal.metadata.id, query.metadata.id);
        assert!(read(&query.into_response().to_vec().unwrap()).is_none());
        assert!((0..12).all(|size| read(&bytes[..size]).is_none()));
    }
}
