//! The fuzz target `store_packet`: no packet makes a store panic, spin or forget a request.

use tidings_store::Config;
use tidings_store::io::{Command, Input, Level, Operation};
use tidings_store::record::{Edit, Selection};

use super::{World, ms};

/// Always the same cluster, with records of each kind and requests under way. So the ids in the
/// packets of its tap stay valid.
pub(crate) fn busy_world() -> World {
    let config = Config { upkeep: ms(500), gathering: ms(0), split_above: 0, ..Config::default() };
    let mut world = World::new(1, config, 3);
    world.tap = Some(Vec::new());
    world.form(&[0, 1, 2], 3);
    world.set(0, "{a}plain", "value").unwrap();
    submit_edits(&mut world);
    world.run(ms(50));
    submit_edits(&mut world);
    world
}

pub(crate) fn receive(packet: &[u8]) -> World {
    let mut world = busy_world();
    (0..4).for_each(|node| world.input(node, Input::Packet(packet)));
    submit_edits(&mut world);
    world.run(world.config.timeout);
    assert!(world.unanswered.is_empty(), "a command has no reply");
    world
}

fn submit_edits(world: &mut World) {
    let name = || b"name"[..].into();
    for (node, key, operation) in [
        (0, "{a}count", Operation::Edit(Edit::Add(1))),
        (1, "{a}hash", Operation::Edit(Edit::SetFields(vec![(name(), name())]))),
        (0, "{a}hash", Operation::Select(Selection::Page { from: 0, count: 1 })),
        (1, "{a}absent", Operation::Get),
        (2, "{a}plain", Operation::Delete),
        (3, "{a}set", Operation::Edit(Edit::Insert(vec![name()]))),
    ] {
        let key = tidings_store::Bytes::from(key.as_bytes());
        // The first is ordered, and the second merges.
        for is_sloppy in [false, true] {
            let level = Level { is_sloppy, ..Level::default() };
            world.submit(
                node,
                Command::Key { key: key.clone().into(), operation: operation.clone(), level },
            );
        }
    }
}
