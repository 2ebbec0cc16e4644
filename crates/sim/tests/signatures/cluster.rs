//! A small cluster that signs, for tests that write out their steps.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::policy::SERVICES;
use tidings_proto::io::Command;
use tidings_proto::signed::Subject;
use tidings_proto::signed::change::SignedChange;
use tidings_proto::signed::content::Content;
use tidings_proto::wire::packet;
use tidings_sim::{World, WorldConfig};

use super::scenario::roles_of;
use super::scheme;

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) fn durable() -> Config {
    Config { durable: true, ..Config::lan() }
}

pub(super) fn start(members: usize, config: &Config) -> World {
    scheme::reset(None);
    let mut world = World::new(76, WorldConfig::default());
    for _ in 0..members {
        add_member(&mut world, config);
    }
    world.run_for(15 * SECOND);
    world
}

pub(super) fn add_member(world: &mut World, config: &Config) -> usize {
    let name = format!("n{}", world.len());
    let host = world.place(&name, config.clone());
    let issued_ms = WorldConfig::default().wall_start_ms - 1;
    world.set_trust_at_start(host, scheme::issue(&name, roles_of(host), issued_ms));
    world.set_join(host, &[0]);
    world.start(host);
    host
}

/// Returns the key.
pub(super) fn write(
    world: &mut World,
    author: usize,
    (keyspace, name): (&str, &str),
    value: Option<Vec<u8>>,
) -> Vec<u8> {
    let key = key_of(world, author, keyspace, name);
    let writes = vec![(key.clone(), value)];
    let command = match keyspace {
        SERVICES => Command::Offer { writes },
        _ => Command::Write { keyspace: keyspace.to_owned(), writes },
    };

    let command = world.command(author, command);
    let reply = world.reply_to(command);
    assert!(!matches!(reply, Some(Err(_))), "{reply:?}");
    key
}

pub(super) fn offer(world: &mut World, author: usize, name: &str) -> Vec<u8> {
    write(world, author, (SERVICES, name), Some(vec![1; 100]))
}

pub(super) fn key_of(world: &World, author: usize, keyspace: &str, name: &str) -> Vec<u8> {
    match keyspace {
        SERVICES => [&world.id(author).0, name.as_bytes()].concat(),
        _ => name.into(),
    }
}

pub(super) fn has(world: &World, host: usize, keyspace: &str, key: &[u8]) -> bool {
    world.view(host).entry(keyspace, key).is_some_and(|entry| entry.value.is_some())
}

pub(super) fn all_have(world: &World, keyspace: &str, key: &[u8]) -> bool {
    world.up().all(|host| has(world, host, keyspace, key))
}

/// Delivers these frames from a host that was made the liar.
pub(super) fn send_frames(world: &mut World, liar: usize, to: usize, frames: &[u8]) {
    let key = HashKey::for_cluster(world.cluster(liar));
    let mut bytes = Vec::new();
    packet::begin(&mut bytes, &key, world.id(liar));
    bytes.extend_from_slice(frames);
    packet::seal(&mut bytes, 0, &key);

    world.send_as_liar(to, liar, true, &bytes);
    world.run_for(Duration::from_millis(1));
}

/// The services of an author as a change of an empty document, in one frame.
pub(super) fn services_frame(world: &World, author: usize) -> Vec<u8> {
    let subject = Subject::of(SERVICES, world.name(author));
    let mut documents = world.view(author).documents();
    let document = documents.find(|document| document.root.subject == subject).unwrap();

    let edits = document.content.edits_since(Content::empty());
    SignedChange::frames(&document.root, Content::empty(), &edits, 1).unwrap()[0].to_vec()
}
