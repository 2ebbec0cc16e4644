//! Members in `warn` and in `require` end with the same, latest write.

use tidings_proto::base::policy::EXTERNALS;
use tidings_proto::trust::Trust;
use tidings_sim::World;

use super::cluster::{SECOND, durable, has, start, write};

#[test]
fn a_late_copy_of_a_signed_write_does_not_undo_a_later_delete() {
    let mut world = start(4, &durable());
    world.split_off([1, 3]);
    let key = write(&mut world, 1, (EXTERNALS, "db"), Some(vec![1]));
    world.run_for(SECOND);

    go_to_warn(&mut world, 0);
    write(&mut world, 0, (EXTERNALS, "db"), None);
    world.run_for(SECOND);

    // Only now does the first author copy its write to the unsigned entries.
    go_to_warn(&mut world, 3);
    assert!(has(&world, 3, EXTERNALS, &key));

    world.net.heal();
    world.run_for(30 * SECOND);
    assert!(world.up().all(|host| !has(&world, host, EXTERNALS, &key)));
}

fn go_to_warn(world: &mut World, host: usize) {
    let trust = Trust { requires: false, ..world.trust(host).unwrap().clone() };
    world.reload_trust(host, trust).unwrap();
    world.run_for(SECOND);
}
