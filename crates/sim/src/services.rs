//! Gives hosts services that change, as the library's publisher would, and remembers what each has
//! really offered. Rules compare that with what the members hold.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::policy::SERVICES;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Command, CommandId};
use tidings_proto::wire::codec::{Reader, put_bytes, put_varint};
use tidings_proto::{NodeId, Time, View};

use crate::world::World;

/// The services of all hosts of a world.
pub struct Services {
    by_host: BTreeMap<usize, Offered>,
    /// Its own, so that a run has the same faults with and without deployments.
    rng: Rng,
}

/// A change of the services of one host.
#[derive(Clone, Debug)]
pub struct Deployment {
    pub host: usize,
    pub at: Time,
    pub command: CommandId,
    /// The last of the instances that it has written.
    pub instance: Instance,
}

/// One revision of an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    pub key: Vec<u8>,
    pub revision: u64,
}

struct Offered {
    /// The present revision of each instance.
    revisions: Vec<u64>,
    /// The [`World::life`] of the last process that has registered them.
    registered_by: Option<u64>,
}

impl Services {
    pub fn new(seed: u64) -> Services {
        let rng = Rng::fork(&Rng::from_u64(seed).bytes32(), "services");
        Services { by_host: BTreeMap::new(), rng }
    }

    /// Adds instances to a host. [`Services::register`] passes them to each of its processes.
    pub fn add(&mut self, host: usize, instances: usize) {
        assert!(instances > 0, "a host with services has an instance to deploy");
        let mut revisions = self.by_host.remove(&host).map_or(Vec::new(), |old| old.revisions);
        revisions.resize(revisions.len() + instances, 1);
        self.by_host.insert(host, Offered { revisions, registered_by: None });
    }

    pub fn has_instances(&self, host: usize) -> bool {
        self.by_host.contains_key(&host)
    }

    /// Has the processes that have become ready write the instances which they lack.
    pub fn register(&mut self, world: &mut World) -> Vec<Deployment> {
        let mut registrations = Vec::new();
        for (&host, offered) in &mut self.by_host {
            if offered.registered_by == Some(world.life(host)) || !accepts_writes(world, host) {
                continue;
            }
            offered.registered_by = Some(world.life(host));

            // Writing all of them would hide a node that does not spread its stored ones again.
            let is_missing = |&number: &usize| {
                !offered.instance(world.id(host), number).is_shown(&world.view(host))
            };
            let missing = Vec::from_iter((0..offered.revisions.len()).filter(is_missing));
            registrations.extend(offered.write(world, host, &missing));
        }
        registrations
    }

    /// Changes some instances of one of these hosts. `None` if none of them offers any now.
    pub fn deploy(
        &mut self,
        world: &mut World,
        is_candidate: impl Fn(usize) -> bool,
        instances: usize,
    ) -> Option<Deployment> {
        let hosts = Vec::from_iter(self.authors(world).filter(|&host| is_candidate(host)));
        if hosts.is_empty() {
            return None;
        }

        let host = hosts[self.rng.index(hosts.len())];
        let offered = self.by_host.get_mut(&host).expect("an author has instances");
        let mut numbers = Vec::from_iter(0..offered.revisions.len());
        self.rng.shuffle(&mut numbers);
        numbers.truncate(instances);

        numbers.iter().for_each(|&number| offered.revisions[number] += 1);
        offered.write(world, host, &numbers)
    }

    /// Each pair of a member and a running host of which it lacks an instance, or has an old one.
    pub fn outdated(&self, world: &World) -> Vec<(usize, usize)> {
        let mut pairs = Vec::new();
        for author in world.members().filter(|&host| self.has_instances(host)) {
            let offered = &self.by_host[&author];
            let instance = |number| offered.instance(world.id(author), number);
            let instances = Vec::from_iter((0..offered.revisions.len()).map(instance));

            let lacks_one = |&member: &usize| {
                instances.iter().any(|instance| !instance.is_shown(&world.view(member)))
            };
            pairs.extend(world.members().filter(lacks_one).map(|member| (member, author)));
        }
        pairs
    }

    fn authors(&self, world: &World) -> impl Iterator<Item = usize> {
        self.by_host.iter().filter_map(|(&host, offered)| {
            let is_registered = offered.registered_by == Some(world.life(host));
            (is_registered && accepts_writes(world, host)).then_some(host)
        })
    }
}

impl Instance {
    pub fn owner(&self) -> NodeId {
        NodeId(*self.key.first_chunk().expect("the key of an instance begins with its owner"))
    }

    /// Whether a record has this revision or a later one.
    pub fn is_in(&self, record: &[u8]) -> bool {
        revision_of(record).is_some_and(|revision| revision >= self.revision)
    }

    pub fn is_shown(&self, view: &View<'_>) -> bool {
        let record = view.entry(SERVICES, &self.key).and_then(|entry| entry.value);
        record.is_some_and(|record| self.is_in(&record))
    }
}

/// The instances of an identity that a node holds.
pub fn instances_held(view: &View<'_>, owner: NodeId) -> usize {
    view.entries(SERVICES, &owner.0).filter(|entry| entry.value.is_some()).count()
}

/// How often [`Services::register`] should be called.
pub const REGISTER_EVERY: Duration = Duration::from_millis(100);

impl Offered {
    fn instance(&self, owner: NodeId, number: usize) -> Instance {
        let key = [&owner.0[..], service_name(number).as_bytes()].concat();
        Instance { key, revision: self.revisions[number] }
    }

    fn write(&self, world: &mut World, host: usize, numbers: &[usize]) -> Option<Deployment> {
        let owner = world.id(host);
        let instance = self.instance(owner, *numbers.last()?);
        let write = |&number: &usize| {
            let Instance { key, revision } = self.instance(owner, number);
            (key, Some(record(owner, number, revision)))
        };

        let writes = numbers.iter().map(write).collect();
        let command = world.command(host, Command::Offer { writes });
        Some(Deployment { host, at: world.now(), command, instance })
    }
}

fn accepts_writes(world: &World, host: usize) -> bool {
    world.hosts[host].running() && {
        let view = world.view(host);
        view.synced() && !view.is_leaving() && !view.left()
    }
}

fn service_name(number: usize) -> String {
    format!("service-{number:02}")
}

/// About 130 bytes in the library's format: two tags, an address, one entry of meta and a check.
/// Some fields are random, or compression would shorten a catalog more than a real one.
fn record(owner: NodeId, number: usize, revision: u64) -> Vec<u8> {
    let mut rng = Rng::from_u64(owner.short() ^ ((number as u64) << 32) ^ revision);
    let put_texts = |out: &mut Vec<u8>, texts: &[&str]| {
        texts.iter().for_each(|text| put_bytes(out, text.as_bytes()));
    };
    let name = service_name(number);

    let mut check = vec![0]; // passing
    put_texts(&mut check, &[&format!("service:{name}"), &format!("Service '{name}' check")]);
    put_texts(&mut check, &["", "http"]);

    let mut out = Vec::new();
    put_texts(&mut out, &[&name]);
    out.push(2);
    put_texts(&mut out, &[&format!("v{revision}"), "production"]);
    put_texts(&mut out, &[&format!("172.16.{}.{}", rng.below(256), rng.below(256))]);
    put_varint(&mut out, 20_000 + rng.below(12_000));
    out.push(1);
    put_texts(&mut out, &["commit", &format!("{:016x}", rng.u64())]);
    out.extend([0, 1, 1, 1]); // no other addresses, two weights and one check
    put_bytes(&mut out, &check);
    out
}

/// The revision is the first tag.
fn revision_of(record: &[u8]) -> Option<u64> {
    let mut reader = Reader::new(record);
    reader.text(record.len(), "name").ok()?;
    reader.varint("tags").ok()?;
    reader.text(record.len(), "tag").ok()?.strip_prefix('v')?.parse().ok()
}
