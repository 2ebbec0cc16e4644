//! `CLUSTER`: shows the ring as a Redis Cluster, so that clients send each key to one of its owners.
//!
//! Every agent accepts every key. So a client with an old map only costs a hop, and gets no `MOVED`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tidings::members::Status;
use tidings_store::Bytes;
use tidings_store::io::Error;
use tidings_store::ring::Ring;
use tidings_store::slot::{Partition, SLOTS, slot_of};

use super::arguments::keyword;
use super::errors::{self, Outcome};
use super::replies::Replies;
use super::session::Session;

/// The tag in which an agent announces the address of its Redis port.
pub(super) const TAG: &str = ".redis";

/// An agent that clients take for a primary without replicas.
struct Primary {
    id: String,
    addr: SocketAddr,
    is_this: bool,
    /// The first and the last slot of each range.
    ranges: Vec<(u16, u16)>,
}

pub(super) async fn run(session: &Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    let ring = session.server.node.ring().current();
    let name = keyword(&arguments[0], &["keyslot", "info", "slots", "shards", "nodes"]);
    match (name, &arguments[1..], ring) {
        (Some("keyslot"), [key], _) => replies.integer(slot_of(key).into()),
        (Some("info"), [], None) => replies.text(&info(&[], 0)),
        (Some("slots" | "shards" | "nodes"), [], None) => {
            return Err(errors::of_store(Error::NoRing));
        }
        (Some(name @ ("info" | "slots" | "shards" | "nodes")), [], Some(ring)) => {
            let primaries = primaries(&ring, session.server.node.name(), ports(session).await?);
            match name {
                "info" => replies.text(&info(&primaries, ring.epoch)),
                "slots" => slots(&primaries, replies),
                "shards" => shards(&primaries, replies),
                _ => replies
                    .text(&primaries.iter().map(|it| line(it, ring.epoch)).collect::<String>()),
            }
        }
        (Some(name), ..) => return Err(errors::arity(&format!("cluster|{name}"))),
        (None, ..) => {
            let known = "INFO, KEYSLOT, NODES, SHARDS and SLOTS";
            return Err(errors::subcommand("CLUSTER", &arguments[0], known));
        }
    }
    Ok(())
}

/// The Redis ports that this client can reach, of this agent and of the live members.
async fn ports(session: &Session) -> Outcome<BTreeMap<String, SocketAddr>> {
    let node = &session.server.node;
    let announced = node.query(|view, _| {
        let alive = view.tag(TAG).filter(|(_, status, _)| *status == Status::Alive);
        let ports =
            alive.filter_map(|(name, _, addr)| Some((name.to_owned(), addr?.parse().ok()?)));
        ports.collect::<Vec<(String, SocketAddr)>>()
    });
    let announced = announced.await.map_err(|error| format!("ERR {error}"))?;
    let members = node.members();
    let reachable = announced.into_iter().filter_map(|(name, mut addr)| {
        let host = members.get(&name)?.addr.ip();
        if addr.ip().is_unspecified() {
            addr.set_ip(host);
        }
        let is_beside_client =
            session.local.ip().is_loopback() && (host.is_loopback() || host == node.addr().ip());
        (is_beside_client || !addr.ip().to_canonical().is_loopback()).then_some((name, addr))
    });
    let mut ports: BTreeMap<_, _> = reachable.collect();
    ports.insert(node.name().to_owned(), session.local);
    Ok(ports)
}

/// Gives each partition to its first owner with a port, or else to this agent.
fn primaries(ring: &Ring, this: &str, ports: BTreeMap<String, SocketAddr>) -> Vec<Primary> {
    let mut ranges: BTreeMap<&str, Vec<(u16, u16)>> = BTreeMap::from([(this, Vec::new())]);
    for partition in Partition::all() {
        let mut owners = ring.read_layout().owners(partition).map(|owner| &*owner.name);
        let name = owners.find(|name| ports.contains_key(*name)).unwrap_or(this);
        let (ranges, slots) = (ranges.entry(name).or_default(), partition.slots());
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == slots.start => *last = slots.end - 1,
            _ => ranges.push((slots.start, slots.end - 1)),
        }
    }
    let primary = |(name, ranges): (&str, _)| {
        let id = blake3::hash(name.as_bytes()).to_hex()[..40].to_owned();
        Primary { id, addr: ports[name], is_this: name == this, ranges }
    };
    ranges.into_iter().map(primary).collect()
}

fn slots(primaries: &[Primary], replies: &mut Replies) {
    let mut ranges: Vec<_> =
        primaries.iter().flat_map(|it| it.ranges.iter().map(move |range| (*range, it))).collect();
    ranges.sort_unstable_by_key(|(range, _)| *range);
    replies.array(ranges.len());
    for ((first, last), primary) in ranges {
        replies.array(3);
        replies.integer(first.into());
        replies.integer(last.into());
        replies.array(4);
        replies.bulk(primary.addr.ip().to_string());
        replies.integer(primary.addr.port().into());
        replies.bulk(&primary.id);
        replies.map(0);
    }
}

fn shards(primaries: &[Primary], replies: &mut Replies) {
    replies.array(primaries.len());
    for Primary { id, addr, ranges, .. } in primaries {
        replies.map(2);
        replies.bulk("slots");
        replies.array(2 * ranges.len());
        for &(first, last) in ranges {
            replies.integer(first.into());
            replies.integer(last.into());
        }
        replies.bulk("nodes");
        replies.array(1);
        replies.map(7);
        replies.text_field("id", id);
        replies.number_field("port", addr.port().into());
        replies.text_field("ip", &addr.ip().to_string());
        replies.text_field("endpoint", &addr.ip().to_string());
        replies.text_field("role", "master");
        replies.number_field("replication-offset", 0);
        replies.text_field("health", "online");
    }
}

/// One line of `CLUSTER NODES`. There is no port for the bus of a cluster, so that is 0.
fn line(Primary { id, addr, is_this, ranges }: &Primary, epoch: u64) -> String {
    let flags = if *is_this { "myself,master" } else { "master" };
    let ranges: String = ranges.iter().map(|(first, last)| format!(" {first}-{last}")).collect();
    format!("{id} {}:{}@0 {flags} - 0 0 {epoch} connected{ranges}\n", addr.ip(), addr.port())
}

fn info(primaries: &[Primary], epoch: u64) -> String {
    let (state, slots) = if primaries.is_empty() { ("fail", 0) } else { ("ok", SLOTS) };
    format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{slots}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:{}\r\n\
         cluster_size:{}\r\ncluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\n",
        primaries.len().max(1),
        primaries.iter().filter(|primary| !primary.ranges.is_empty()).count(),
    )
}
