//! What a stranger with a forged source address and a member that lies can cause: no traffic
//! towards third parties, no endless work, and an alarm for each kind of misbehaviour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::clocks::{Dot, Hlc, Run};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::id::NodeId;
use tidings_proto::convergence::message::ReceiptRequest;
use tidings_proto::detection::message::{Fingerprints, Ping, PingReq, put_answer};
use tidings_proto::dissemination::pull::Pull;
use tidings_proto::io::{Command, Event};
use tidings_proto::membership::facts::Facts;
use tidings_proto::membership::record::{
    Accusers, Precedence, Standing, put_record, record_checksum,
};
use tidings_proto::state::entry::{Advert, Entry, Superseded};
use tidings_proto::state::garbage::CollectRequest;
use tidings_proto::state::write_set::WriteSet;
use tidings_proto::wire::frame::kind;
use tidings_proto::wire::packet::{HEADER_BYTES, begin, seal};
use tidings_proto::{Config, Time};
use tidings_sim::setup::joined;
use tidings_sim::{Record, World, WorldConfig};

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn key() -> HashKey {
    HashKey::for_cluster(&Config::local().cluster)
}

/// A packet in the name of `sender`.
fn packet(sender: NodeId, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    let start = begin(&mut bytes, &key(), sender);
    write(&mut bytes);
    seal(&mut bytes, start, &key());
    bytes
}

/// A cluster of `n`, and a process of another cluster that receives whatever is directed at it.
fn with_bystander(seed: u64, n: usize, config: &Config) -> (World, usize) {
    let recorded = WorldConfig { record: Record::Events, checks: false, ..WorldConfig::default() };
    let mut world = joined(seed, recorded, n, config);
    let other = Config { cluster: "other".to_owned(), ..Config::local() };
    let bystander = world.add_node("bystander", other);
    world.run_for(secs(2));
    (world, bystander)
}

/// Bytes that arrived at a host: datagrams and streams.
fn received(world: &World, host: usize) -> u64 {
    let traffic = world.traffic(host);
    traffic.bytes_received + traffic.stream_bytes_received
}

fn alarms(world: &World, host: usize, part: &str) -> usize {
    let events = world.seen().events(host).iter();
    let text = |event: &Event| matches!(event, Event::Alarm(_)).then(|| format!("{event:?}"));
    events.filter(|(_, event)| text(event).is_some_and(|text| text.contains(part))).count()
}

#[test]
fn a_stranger_gets_no_more_bytes_than_it_sent() {
    let (mut world, bystander) = with_bystander(1, 3, &Config::local());
    let (asked, member) = (world.id(0), world.id(1));
    let large = vec![(b"large".to_vec(), Some(vec![b'v'; 5000]))];
    world.command(1, Command::Write { keyspace: "kv".to_owned(), writes: large });
    let fingerprints = Fingerprints { members: 1, state: 2 };
    let run = Run { origin: member, from: 1, to: 1 };
    let dot = Dot { origin: member, seq: 99 };
    let cut: WriteSet = [run].into_iter().collect();
    let collect = CollectRequest {
        pass: 1,
        round: 1,
        head: 0,
        cut,
        upto: Hlc(0),
        gone: 0,
        forced: false,
        of_deleted: false,
        settling: Vec::new(),
    };
    let wait = secs(1);
    let ask = ReceiptRequest { now: true, number: 1, wait, runs: vec![run], cut_ms: None };
    let advert = Advert { keyspace: "kv", key: b"k", dot };
    let ping = Ping { seq: 1, target: asked.short(), fingerprints };
    let questions: [(&str, Vec<u8>); 6] = [
        ("ping", packet(member, |out| ping.put(out))),
        ("ping twice", packet(member, |out| (0..2).for_each(|_| ping.put(out)))),
        ("pull", packet(member, |out| Pull::put(out, false, 1, std::iter::empty()))),
        ("ask", packet(member, |out| ask.put(out))),
        ("advert", packet(member, |out| advert.put(out, kind::ADVERT))),
        ("garbage collection", packet(member, |out| collect.put(out))),
    ];
    for (what, question) in questions {
        // There are updates that could go along.
        for i in 0..20 {
            world.set(0, format!("{what}{i}"), vec![b'v'; 40]);
        }
        let before = received(&world, bystander);
        world.inject(0, bystander, &question);
        world.run_for(Duration::from_millis(200));
        let got = received(&world, bystander) - before;
        assert!(got <= question.len() as u64, "{what}: {} bytes for {}", got, question.len());
    }
}

#[test]
fn a_member_cannot_direct_pings_at_a_third_party() {
    let (mut world, bystander) = with_bystander(2, 3, &Config::local());
    let addr = world.addr(bystander);
    let before = received(&world, bystander);
    for (seq, target) in [(1, world.id(2)), (2, NodeId::from_u128(1 << 77)), (3, NodeId::default())]
    {
        let request = PingReq { seq, target, addr, timeout: secs(1) };
        let request = packet(world.id(1), |out| request.put(out));
        world.inject(0, 1, &request);
        world.run_for(secs(2));
    }
    assert_eq!(received(&world, bystander) - before, 0);
}

/// Members that do not exist, all at the address of another process, while there are always updates
/// to send.
#[test]
fn fake_members_get_minimal_pings() {
    let (mut world, bystander) = with_bystander(3, 4, &Config::local());
    for n in 0..60u128 {
        let id = NodeId::from_u128(n << 64 | 1 << 100 | n);
        let (name, addr) = (format!("invented{n}"), world.addr(bystander));
        let accepted = Hlc::new(1_800_000_000_000, 0);
        let facts =
            Facts::new(id, &name, addr, 1, accepted, None, &BTreeMap::new()).expect("small");
        let sum = record_checksum(&key(), 1, &facts.bytes);
        let alive = Precedence::new(1, Standing::Alive, sum);
        let record = packet(world.id(1), |out| {
            put_record(out, alive, &facts.bytes, &Accusers::default());
        });
        world.inject(0, 1, &record);
    }
    world.record_packets_at([bystander].into_iter().collect());
    let before = received(&world, bystander);
    for i in 0..80 {
        world.set(i % 4, format!("k{i}"), vec![b'v'; 100]);
        world.run_for(Duration::from_millis(100));
    }
    let is_ping = |packet: &&Arc<[u8]>| {
        matches!(packet.get(HEADER_BYTES), Some(&(kind::PING | kind::SHORT_PING)))
    };
    let pings: Vec<usize> =
        world.recorded_packets().filter(is_ping).map(|ping| ping.len()).collect();
    let longest = pings.iter().max().expect("they are pinged");
    assert!(*longest <= 150, "{} pings, of up to {longest} bytes", pings.len());
    let bytes = received(&world, bystander) - before;
    println!("{bytes} bytes");
    // Each of the four nodes sends a few rounds of gossip, and then only pings.
    assert!(bytes <= 150_000);
}

/// All numbers that a probe can have, from an address that was not pinged.
#[test]
fn only_the_address_that_was_pinged_can_say_that_a_member_is_gone() {
    let (mut world, bystander) = with_bystander(4, 4, &Config::local());
    let own_suspicions = |w: &World| w.node(0).stats().own_suspicions;
    let before = own_suspicions(&world);
    for _ in 0..20 {
        world.run_for(Duration::from_millis(37));
        // The members do not answer meanwhile, so a probe is under way.
        (1..4).for_each(|host| world.pause(host));
        world.run_for(Duration::from_millis(100));
        for first in (0..=u16::MAX).step_by(256) {
            let all = packet(world.id(1), |out| {
                (first..=first + 255).for_each(|seq| put_answer(out, kind::NOT_ME, seq));
            });
            world.inject(0, bystander, &all);
        }
        (1..4).for_each(|host| world.resume(host));
    }
    assert_eq!(own_suspicions(&world) - before, 0);
}

fn entry(dot: Dot, value: &[u8]) -> Entry {
    Entry {
        keyspace: "kv".into(),
        key: b"k"[..].into(),
        value: Some(value.into()),
        merged: None,
        timestamp: Hlc::new(1_800_000_000_000, 0),
        dot,
        group: (dot.seq, 1),
        superseded: Superseded::default(),
        fields: Default::default(),
    }
}

#[test]
fn one_write_with_two_values_is_reported() {
    let (mut world, _) = with_bystander(5, 3, &Config::local());
    let dot = Dot { origin: world.id(1), seq: 1 };
    for (value, reported) in [("a", 0), ("a", 0), ("b", 1)] {
        let copy = entry(dot, value.as_bytes());
        let packet = packet(world.id(2), |out| copy.put(out, &key(), Time::from_secs(1)));
        world.inject(0, 2, &packet);
        world.run_for(Duration::from_millis(50));
        assert_eq!(alarms(&world, 0, "TwoValues"), reported, "{value}");
    }
    assert_eq!(world.node(0).stats().entries_contradicted, 1);
}

#[test]
fn a_flood_is_reported_with_its_address() {
    let (mut world, bystander) = with_bystander(6, 3, &Config::local());
    let addr = format!("{:?}", world.addr(bystander));
    for _ in 0..5000 {
        world.inject(0, bystander, &[7; 1000]);
    }
    world.run_for(Duration::from_millis(50));
    assert!(world.node(0).stats().drop_limited > 0);
    assert!(alarms(&world, 0, "Flood") > 0 && alarms(&world, 0, &addr) > 0);
}

/// Both sides of a split write nearly as much as a node may hold.
#[test]
fn a_full_quota_refuses_writes_and_the_cluster_becomes_idle() {
    let config = Config { state_bytes_max: 1 << 20, gc_interval: secs(2), ..Config::local() };
    let (mut world, _) = with_bystander(7, 4, &config);
    world.split_off([2, 3]);
    for i in 0..9 {
        for (host, side) in [(0, "a"), (2, "b")] {
            world.set(host, format!("{side}{i}"), vec![b'v'; 100_000]);
        }
    }
    world.run_for(secs(1));
    let refused = world.set(0, "more", vec![b'v'; 200_000]);
    let error = world.reply_to(refused).cloned().expect("an answer").expect_err("it is full");
    let remedy = "delete what you do not need, or raise `state_bytes_max` on all members";
    assert_eq!(error.to_string(), format!("limit of 1048576 state bytes reached: {remedy}"));
    let replaced = world.set(0, "a0", vec![b'w'; 100_000]);
    world.run_for(secs(5));
    assert!(matches!(world.reply_to(replaced), Some(Ok(_))), "it needs no more than before");
    world.net.heal();
    world.run_for(secs(120));
    let sent = |w: &World| (0..4).map(|h| w.node(h).stats().stream_bytes_sent).sum::<u64>();
    let before = sent(&world);
    world.run_for(secs(60));
    let idle = (sent(&world) - before) / 60;
    println!("{idle} bytes a second at four nodes");
    assert!(idle < 20_000, "{idle} bytes a second");
    for host in 0..4 {
        assert!(world.view(host).state_bytes() <= 1 << 20, "host {host}");
        assert!(alarms(&world, host, "state bytes") > 0, "host {host}");
    }
    for i in 0..9 {
        world.delete(0, format!("a{i}"));
    }
    world.run_for(secs(900));
    for host in 0..4 {
        let has = (0..9).filter(|i| world.get(host, format!("b{i}")).is_some()).count();
        assert_eq!(has, 9, "there is capacity again at host {host}");
    }
}
