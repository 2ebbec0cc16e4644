//! Runs the cluster of the picture, and records its datagrams and what each member learns.

use std::time::Duration;

use tidings_proto::io::{Event, MemberChange};
use tidings_proto::wire::frame::Frames;
use tidings_proto::wire::packet::HEADER_BYTES;
use tidings_proto::{Config, Time};
use tidings_sim::trace::Text;
use tidings_sim::{Record, World, WorldConfig};

/// The members in the order that the tree and the probes follow, which keeps the arrows tidy. There
/// is no "I", because it would read as a pronoun in a caption.
pub(super) const NAMES: [&str; 12] = ["A", "B", "C", "D", "E", "F", "G", "H", "J", "K", "L", "M"];
pub(super) const WRITER: usize = 0;
pub(super) const VICTIM: usize = 6;

pub(super) struct Recording {
    pub(super) written: Time,
    pub(super) died: Time,
    /// In the order in which they were sent.
    pub(super) datagrams: Vec<Datagram>,
    /// In the order in which they happened.
    pub(super) changes: Vec<Change>,
    /// The simulator's number for each member.
    hosts: Vec<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct Datagram {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) sent: Time,
    /// `None` if it was lost.
    pub(super) arrived: Option<Time>,
    /// The kinds of its frames.
    pub(super) kinds: Vec<u8>,
    length: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) member: usize,
    pub(super) at: Time,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    HasUpdate,
    Dead,
    Suspects,
    HasVerdict,
}

impl Recording {
    pub(super) fn new(seed: u64) -> Recording {
        let mut world = cluster(seed);
        let mut hosts = Vec::from_iter(0..world.len());
        hosts.sort_by_key(|&host| world.facts_at_start(host).place);
        let (writer, victim) = (hosts[WRITER], hosts[VICTIM]);

        let mut recording = Recording {
            written: world.now(),
            died: world.now() + Duration::from_secs(2),
            datagrams: Vec::new(),
            changes: Vec::new(),
            hosts,
        };

        world.set(writer, "greeting", "hello");
        recording.follow(&mut world, recording.died);

        // Without the cut, the host would report a closed port, as it does for a killed process.
        world.crash(victim);
        world.split_off([victim]);
        recording.changes.push(Change { member: VICTIM, at: recording.died, state: State::Dead });
        recording.follow(&mut world, recording.died + Duration::from_secs(20));

        assert!(world.violations().is_empty(), "seed {seed}: {:?}", world.violations());
        recording
    }

    /// Takes one event at a time, because the text of the trace rounds times to milliseconds.
    fn follow(&mut self, world: &mut World, until: Time) {
        loop {
            self.read_datagrams(world);
            self.read_changes(world);
            if world.next_time().is_none_or(|next| next > until) {
                return world.run_until(until);
            }
            world.step();
        }
    }

    /// The trace has the addresses of each packet, and `sent_last` has its bytes.
    fn read_datagrams(&mut self, world: &mut World) {
        let lines = world.trace_lines();
        let mut receivers = Vec::new();

        for line in &lines {
            match Vec::from_iter(line.split(' '))[..] {
                [_, _, "->", "datagram", _, "to", addr] => {
                    receivers.push(self.member_at(world, addr));
                }
                [_, name, "<-", "datagram", length, "from", addr] => {
                    let receiver = self.member(world.host_named(name).expect(line));
                    let path = (self.member_at(world, addr), receiver);
                    self.arrive(path, length.parse().expect(line), world.now());
                }
                _ => {}
            }
        }

        let newest = world.sent_last().filter(|packet| !packet.stream);
        let packets = Vec::from_iter(newest.take(receivers.len()));
        assert_eq!(packets.len(), receivers.len(), "too few packets are kept");

        for (packet, to) in packets.into_iter().rev().zip(receivers) {
            let frames = Frames::new(&packet.bytes[HEADER_BYTES..]);
            self.datagrams.push(Datagram {
                from: self.member(packet.host),
                to,
                sent: world.now(),
                arrived: None,
                kinds: frames.map(|frame| frame.expect("a node sends whole frames").0).collect(),
                length: packet.bytes.len(),
            });
        }
    }

    /// A datagram that was sent before the recording began is left out.
    fn arrive(&mut self, path: (usize, usize), length: usize, now: Time) {
        let mut under_way = self.datagrams.iter_mut().filter(|datagram| datagram.arrived.is_none());
        let fits = |datagram: &&mut Datagram| {
            (datagram.from, datagram.to) == path && datagram.length == length
        };
        if let Some(datagram) = under_way.find(fits) {
            datagram.arrived = Some(now);
        }
    }

    fn read_changes(&mut self, world: &mut World) {
        for recorded in world.take_events() {
            let state = match recorded.event {
                Event::Key { .. } => State::HasUpdate,
                Event::Member { change, member } => {
                    let victim = world.id(self.hosts[VICTIM]);
                    assert_eq!(member.id, victim, "{change:?} of a healthy member");
                    match change {
                        MemberChange::Suspect => State::Suspects,
                        MemberChange::Failed => State::HasVerdict,
                        _ => continue,
                    }
                }
                _ => continue,
            };
            let member = self.member(recorded.host);
            self.changes.push(Change { member, at: recorded.at, state });
        }
    }

    fn member(&self, host: usize) -> usize {
        self.hosts.iter().position(|&known| known == host).expect("each host is a member")
    }

    fn member_at(&self, world: &World, addr: &str) -> usize {
        self.hosts.iter().position(|&host| world.addr(host).to_string() == addr).expect(addr)
    }
}

/// A cluster with the default settings that has run for a while, and has nothing to spread.
fn cluster(seed: u64) -> World {
    let config = WorldConfig {
        text: Text::All,
        record: Record::InOrder,
        packets_kept: 256,
        ..WorldConfig::default()
    };
    let mut world = World::converged(seed, config, NAMES.len(), &Config::lan());
    world.run_for(Duration::from_secs(30));

    world.trace_lines();
    world.take_events();
    world
}
