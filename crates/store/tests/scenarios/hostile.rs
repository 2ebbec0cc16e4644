//! Damaged and hostile packets never make a store panic, spin or forget a request.

use std::fs;
use std::path::Path;

use tidings_proto::base::rng::Rng;
use tidings_proto::wire::record::put_nested;
use tidings_store::Wire;
use tidings_store::io::Input;
use tidings_store::slot::{Partition, Position};
use tidings_sweep::soak;

use crate::clients::Clients;
use crate::history::History;
use crate::scenario::config;
use crate::world::{World, ms, target};

fn rounds(usual: u64) -> u64 {
    if soak() { 50 * usual } else { usual }
}

fn damage(rng: &mut Rng, packet: &mut Vec<u8>) {
    // Most damage keeps the lengths, or nearly every packet would be refused at once.
    let at = rng.index(packet.len());
    match rng.below(8) {
        0 => packet.truncate(at),
        1 => packet.insert(at, rng.u32() as u8),
        2 => packet[at..].iter_mut().take(8).for_each(|byte| *byte = 0xFF),
        3 => packet[at] = 0,
        4 => packet[at] = packet[at].wrapping_add(1),
        _ => packet[at] ^= 1 << rng.below(7),
    }
}

#[test]
fn damaged_packets_in_a_working_cluster_stop_no_node() {
    let mut malformed = 0;
    for seed in 0..rounds(8) {
        let mut config = config(None);
        if seed % 4 == 3 {
            config.split_above = 0;
        }
        let (mut world, mut history) = (World::cluster(seed, config, 3, 1), History::default());
        let mut clients = Clients::new(&mut world.rng);
        for turn in 0..200 {
            world.tap = Some(Vec::new());
            if turn == 150 {
                world.change_to(&[1, 2, 3], 3);
            }
            clients.call(&mut world, &mut history);
            // The copy overtakes the packet, so damaged replies find their calls open.
            let (end, mut budget) = (world.now + ms(30), 30);
            while world.step(end) {
                for (to, mut packet) in
                    world.tap.replace(Vec::new()).unwrap().into_iter().take(budget)
                {
                    damage(&mut world.rng, &mut packet);
                    world.input(to, Input::Packet(&packet));
                    budget -= 1;
                }
            }
        }
        world.run(world.config.timeout);
        assert_eq!(world.replies.len(), history.calls.len() + history.open.len(), "seed {seed}");
        malformed += world.count(|it| it.malformed_packets);
    }
    assert!(malformed > 200);
}

/// A well-formed call for the store of the target, with extreme numbers.
fn extreme_call(rng: &mut Rng, world: &World) -> Vec<u8> {
    let span = Partition::of(b"a").positions();
    let numbers = [0, 1, 2, span.start.0, span.end.0, Position::END.0, u64::MAX - 1, u64::MAX];
    let number = |rng: &mut Rng, out: &mut Vec<u8>| numbers[rng.index(numbers.len())].put(out);
    let mut packet = vec![1];
    "n1".to_owned().put(&mut packet);
    packet.push(1);
    let call = |out: &mut Vec<u8>| {
        number(rng, out);
        (world.store(0).id(), 1_u64).put(out);
        (true, Partition::of(b"a")).put(out);
        put_nested(out, |out| {
            (0..2).for_each(|_| put_nested(out, |out| (0..2).for_each(|_| number(rng, out))));
        });
        out.push(1 + rng.below(24) as u8);
        put_nested(out, |out| {
            (0..3).for_each(|_| number(rng, out));
            out.extend([0; 8]);
        });
    };
    put_nested(&mut packet, |out| put_nested(out, call));
    packet
}

#[test]
fn calls_with_extreme_numbers_stop_no_node() {
    let (mut rng, world) = (Rng::from_u64(1), target::busy_world());
    let is_read = |_: &u64| {
        target::receive(&extreme_call(&mut rng, &world)).count(|it| it.malformed_packets) == 0
    };
    assert!((0..rounds(100)).filter(is_read).count() > 30);
}

#[test]
fn the_corpus_of_the_fuzz_target_stops_no_node() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/store_packet");
    if std::env::var_os("WRITE_CORPUS").is_some() {
        fs::create_dir_all(&folder).unwrap();
        let mut packets = target::receive(&[]).tap.unwrap();
        packets.sort_by_key(|(_, packet)| packet.len());
        packets.dedup_by_key(|(_, packet)| packet.len() / 12);
        for (number, (_, packet)) in packets.iter().enumerate() {
            fs::write(folder.join(format!("valid-{number}")), packet).unwrap();
        }
    }
    let files = fs::read_dir(folder).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
    let malformed = files.map(|packet| target::receive(&packet).count(|it| it.malformed_packets));
    assert!(malformed.filter(|&count| count == 0).count() >= 5);
}
