//! `CLUSTER`: shows the ring as a Redis Cluster, so that clients send each key to one of its owners.
//!
//! Every agent can serve every key, but some clients renew their map only after `MOVED`. So in
//! cluster mode, an agent outside the newest layout redirects. Members never do, which keeps
//! agents that disagree about a primary from sending a client back and forth.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tidings_server::config::redis::RedisMode;
use tidings_store::Bytes;
use tidings_store::io::Error;
use tidings_store::ring::Ring;
use tidings_store::slot::{Partition, SLOTS, slot_of};

use super::arguments::keyword;
use super::errors::{self, Code, Outcome, plain};
use super::ports::Ports;
use super::refusals;
use super::replies::Replies;
use super::session::Session;

/// Redirections use the ports of other agents for so long.
const PORTS_AGE_MAX: Duration = Duration::from_secs(1);

/// An agent that clients take for a primary without replicas.
struct Primary {
    id: String,
    addr: SocketAddr,
    is_this: bool,
    /// The first and the last slot of each range.
    ranges: Vec<(u16, u16)>,
}

pub(super) async fn run(session: &Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    let server = &session.server;
    if server.mode == RedisMode::Standalone {
        session.note_refusal(refusals::named("cluster", arguments));
        return Err(plain("This instance has cluster support disabled"));
    }
    let ring = server.ring.current();
    let name = keyword(&arguments[0], &["keyslot", "info", "slots", "shards", "nodes"]);
    match (name, &arguments[1..], ring) {
        (Some("keyslot"), [key], _) => replies.integer(slot_of(key).into()),
        (Some("info"), [], None) => replies.text(&info(&[], 0)),
        (Some("slots" | "shards" | "nodes"), [], None) => {
            return Err(Error::NoRing.into());
        }
        (Some(name @ ("info" | "slots" | "shards" | "nodes")), [], Some(ring)) => {
            let ports = server
                .ports
                .get(&server.node, session.local, session.has_tls, Duration::ZERO)
                .await?;
            let primaries = primaries(session, &ring, &ports);
            match name {
                "info" => replies.text(&info(&primaries, ring.epoch)),
                "slots" => slots(&primaries, replies),
                "shards" => shards(&primaries, session.has_tls, replies),
                _ => replies
                    .text(&primaries.iter().map(|it| line(it, ring.epoch)).collect::<String>()),
            }
        }
        (Some(name), ..) => return Err(errors::arity(&format!("cluster|{name}"))),
        (None, ..) => {
            session.note_refusal(refusals::named("cluster", arguments));
            let known = "INFO, KEYSLOT, NODES, SHARDS and SLOTS";
            return Err(errors::subcommand("CLUSTER", &arguments[0], known));
        }
    }
    Ok(())
}

/// Whether the newest layout lacks this agent. That holds from the commit that removes it, so
/// that clients have the whole move of the keys to notice.
pub(super) fn is_outside(session: &mut Session) -> bool {
    let Some(ring) = session.server.ring.current() else { return false };
    let this = session.server.node.name();
    if session.member_at_epoch != ring.epoch
        && ring.layout.members().iter().any(|it| *it.name == *this)
    {
        session.member_at_epoch = ring.epoch;
    }
    session.member_at_epoch != ring.epoch
}

/// Fails with `MOVED`, unless the client can reach no member.
pub(super) async fn redirect(session: &Session, key: &[u8]) -> Outcome {
    let server = &session.server;
    let ports =
        server.ports.get(&server.node, session.local, session.has_tls, PORTS_AGE_MAX).await?;
    let Some(ring) = server.ring.current() else { return Ok(()) };
    match ports.get(primary_of(Partition::of(key), session, &ring, &ports)) {
        Some(addr) => {
            Err(Code::Moved.because(format!("{} {}:{}", slot_of(key), addr.ip(), addr.port())))
        }
        None => Ok(()),
    }
}

/// The first owner with a port that stays a member. Failing that, in cluster mode it is any member
/// with a port, and otherwise this agent.
fn primary_of<'a>(
    partition: Partition,
    session: &'a Session,
    ring: &'a Ring,
    ports: &Ports,
) -> &'a str {
    let this = session.server.node.name();
    let staying = ring.read_layout().owners(partition).filter(|it| ring.layout.has(it.id));
    let is_cluster = session.server.mode == RedisMode::Cluster;
    let others = if is_cluster { ring.layout.members() } else { &[] };
    let mut names = staying.chain(ring.layout.owners(partition)).chain(others).map(|it| &*it.name);
    names.find(|name| *name == this || ports.contains_key(*name)).unwrap_or(this)
}

fn primaries(session: &Session, ring: &Ring, ports: &Ports) -> Vec<Primary> {
    let this = session.server.node.name();
    let mut ranges: BTreeMap<&str, Vec<(u16, u16)>> = BTreeMap::from([(this, Vec::new())]);
    for partition in Partition::all() {
        let name = primary_of(partition, session, ring, ports);
        let (ranges, slots) = (ranges.entry(name).or_default(), partition.slots());
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == slots.start => *last = slots.end - 1,
            _ => ranges.push((slots.start, slots.end - 1)),
        }
    }
    let primary = |(name, ranges): (&str, _)| {
        let id = blake3::hash(name.as_bytes()).to_hex()[..40].to_owned();
        let addr = if name == this { session.local } else { ports[name] };
        Primary { id, addr, is_this: name == this, ranges }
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

fn shards(primaries: &[Primary], has_tls: bool, replies: &mut Replies) {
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
        replies.number_field(if has_tls { "tls-port" } else { "port" }, addr.port().into());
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
