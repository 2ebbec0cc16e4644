//! Syncs, joins and large values are compressed for the members that can read that.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::policy::ACL;
use tidings_proto::io::Command;
use tidings_proto::limits::STREAM_BYTES_MAX;
use tidings_proto::wire::compression::compress_frames;
use tidings_proto::wire::packet;
use tidings_sim::WorldConfig;
use tidings_sim::setup::joined;

const WAIT: Duration = Duration::from_secs(5);
const KEYS: usize = 300;
const VALUE: [u8; 2000] = [b'a'; 2000];

/// What a node receives when it joins a founder that has several pages of keys.
pub(crate) fn bytes_of_a_join(founder: &Config, joiner: &Config) -> u64 {
    let mut world = joined(1, WorldConfig::default(), 1, founder);
    for key in 0..KEYS {
        world.set(0, key.to_string(), VALUE);
    }
    world.run_for(WAIT);

    let joiner = world.add_node_with("joiner", joiner.clone(), &[], &[0]);
    world.run_for(WAIT);
    assert!((0..KEYS).all(|key| world.get(joiner, key.to_string()) == Some(VALUE.to_vec())));
    world.traffic(joiner).stream_bytes_received
}

#[test]
fn a_join_is_compressed_unless_the_sender_turns_that_off() {
    let plain = (KEYS * VALUE.len()) as u64;
    let usual = Config::lan();
    let off = Config { compression: false, ..Config::lan() };

    assert!(bytes_of_a_join(&usual, &usual) < plain / 10);
    assert!(bytes_of_a_join(&usual, &off) < plain / 10);
    assert!(bytes_of_a_join(&off, &usual) > plain);
}

#[test]
fn a_sync_with_a_record_of_acls_is_not_compressed() {
    let mut world = joined(1, WorldConfig::default(), 1, &Config::lan());
    world.set(0, "guess", vec![b'a'; 50_000]);
    let writes = vec![(b"token".to_vec(), Some(b"secret".to_vec()))];
    world.command(0, Command::Write { keyspace: ACL.to_owned(), writes });
    world.run_for(WAIT);

    let joiner = world.add_node_with("joiner", Config::lan(), &[], &[0]);
    world.run_for(WAIT);
    assert!(world.view(joiner).entry(ACL, b"token").is_some());
    assert!(world.traffic(joiner).stream_bytes_received > 50_000);
}

#[test]
fn with_acls_a_right_guess_at_a_secret_costs_as_many_bytes_as_a_wrong_one() {
    let text = |seed: u64| Vec::from_iter((0..400).map(|n| (n * n * seed % 251) as u8));
    let saved_by_the_right_guess = |has_acls: bool| {
        let [wrong, right] = [text(2), text(1)].map(|guess| {
            let mut world = joined(1, WorldConfig::default(), 2, &Config::lan());
            if has_acls {
                let writes = vec![(b"token".to_vec(), Some(b"secret".to_vec()))];
                world.command(0, Command::Write { keyspace: ACL.to_owned(), writes });
            }
            world.run_for(WAIT);

            let padding = (b"padding".to_vec(), Some(VALUE.to_vec()));
            let secret = (b"secret".to_vec(), Some(text(1)));
            let writes = vec![(b"guess".to_vec(), Some(guess)), secret, padding];
            world.command(0, Command::Write { keyspace: "kv".to_owned(), writes });
            world.run_for(WAIT);
            assert_eq!(world.get(1, "secret"), Some(text(1)));
            let sent = world.traffic(0);
            sent.stream_bytes_sent + sent.bytes_sent
        });
        wrong.abs_diff(right)
    };
    assert!(saved_by_the_right_guess(false) > 100);
    assert_eq!(saved_by_the_right_guess(true), 0);
}

#[test]
fn a_large_value_of_one_letter_costs_each_member_a_hundredth_of_its_size() {
    let mut world = joined(2, WorldConfig::default(), 10, &Config::lan());
    world.run_for(WAIT);
    let before = Vec::from_iter(world.up().map(|host| world.traffic(host)));

    let value = vec![b'a'; 400_000];
    world.set(0, "large", value.clone());
    world.run_for(WAIT);

    for host in world.up() {
        let received = (world.traffic(host) - before[host]).stream_bytes_received;
        assert!(received < 4000, "{received}");
        assert_eq!(world.get(host, "large").as_ref(), Some(&value));
    }
}

#[test]
fn the_limit_of_a_message_applies_to_its_decompressed_size() {
    let config = Config::lan();
    let unchecked = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = joined(3, unchecked, 2, &config);
    let key = HashKey::for_cluster(&config.cluster);

    let mut request = Vec::new();
    packet::begin(&mut request, &key, world.id(1));
    request.resize(STREAM_BYTES_MAX + 1, 0);
    compress_frames(&mut request, packet::HEADER_BYTES);
    packet::seal(&mut request, 0, &key);
    assert!(request.len() < 10_000);

    world.inject_request(0, 1, &request);
    world.run_for(WAIT);
    assert_eq!(world.node(0).stats().drop_oversized, 1);
}
