//! Deadlines of commands and lifetimes of keys do not depend on the clock of the client's node.

use tidings_store::Fault;
use tidings_store::io::{Command, Error, Lifetime, Operation};
use tidings_store::record::Value;
use tidings_store::transaction::{Action, If};

use super::{DELETE, GUEST, KEY, command, needs, on_key};
use crate::clients::SLOPPY;
use crate::world::ms;
use crate::{bytes, text};

const LIFETIME: Lifetime = Lifetime::For { ms: 3000 };

#[test]
fn a_delete_that_was_given_up_deletes_no_later_value() {
    for error_ms in [0, 4000] {
        needs(&[Fault::BeginsLate], 1, |world, owners @ [_, b, _]| {
            world.machines[GUEST].clock_error_ms = error_ms;
            assert!(world.acquires(GUEST, "old"));
            let delay = world.config.timeout + ms(200);
            world.network.detours.extend(owners.map(|owner| ((GUEST, owner), delay)));
            assert!(matches!(world.act(GUEST, DELETE), Err(Error::Unknown(_))));

            world.act(b, DELETE).unwrap();
            assert!(world.acquires(b, "new"));
            world.run(delay);
            world.get(b, KEY) == Ok(text("new"))
        });
    }
}

#[test]
fn one_wrong_clock_changes_no_lifetime() {
    let value = Value::Bytes(bytes("value"));
    let set = Operation::Set { value: value.clone(), lifetime: LIFETIME };
    let sloppy = |operation| Command::Key { key: bytes(KEY).into(), operation, level: SLOPPY };
    let writes = [
        on_key(Action::Set { value, lifetime: LIFETIME, only: If::Present, gets: false }),
        command(set.clone()),
        command(Operation::Expire(LIFETIME)),
        sloppy(set),
        sloppy(Operation::Expire(LIFETIME)),
    ];

    for write in writes {
        needs(&[Fault::TakesSendersClock], 1, |world, [a, b, c]| {
            let cases = [GUEST, a, b].into_iter().flat_map(|node| [(node, -4000), (node, 4000)]);
            Vec::from_iter(cases).into_iter().all(|(node, error_ms)| {
                world.set(c, KEY, "value").unwrap();
                world.machines[node].clock_error_ms = error_ms;
                world.run(ms(3000));
                world.command(node, write.clone()).unwrap();

                world.run(ms(2900));
                let is_held = !world.acquires(c, "early");
                world.run(ms(200));
                let is_free = world.acquires(c, "in time");
                world.machines[node].clock_error_ms = 0;
                is_held && is_free
            })
        });
    }
}

#[test]
fn a_clock_that_was_corrected_shortens_no_lifetime() {
    let set = Operation::Set { value: Value::Bytes(bytes("value")), lifetime: LIFETIME };
    needs(&[], 1, |world, [a, b, c]| {
        [(a, b), (b, c), (c, a), (c, b)].into_iter().all(|(corrected, slow)| {
            world.machines[corrected].clock_error_ms = -4000;
            world.machines[slow].clock_error_ms = -4000;
            world.command(GUEST, command(set.clone())).unwrap();
            world.run(ms(50));

            world.machines[corrected].clock_error_ms = 0;
            world.command(GUEST, command(set.clone())).unwrap();
            world.machines[slow].clock_error_ms = 0;

            world.run(ms(2800));
            world.get(GUEST, KEY) == Ok(text("value"))
        })
    });
}

/// The leader's clock is slow, so the earlier of the two others decides when a lifetime begins.
#[test]
fn a_clock_that_is_known_only_from_a_slow_answer_shortens_no_lifetime() {
    let value = Value::Bytes(bytes("value"));
    let set = Action::Set { value, lifetime: LIFETIME, only: If::Always, gets: false };
    needs(&[], 3, |world, [leader, _, distant]| {
        world.machines[leader].clock_error_ms = -4000;
        world.network.detours.insert((distant, leader), ms(400));
        world.act(GUEST, set.clone()).unwrap();
        world.run(ms(50));
        assert!(world.last_arrival > world.now + ms(200), "no slow answer is on its way");
        world.run(ms(500));

        let sent = world.now;
        world.act(GUEST, set.clone()).unwrap();
        world.network.detours.clear();
        world.machines[leader].clock_error_ms = 0;

        world.run(ms(2900) - world.now.since(sent));
        world.get(GUEST, KEY) == Ok(text("value"))
    });
}

#[test]
fn a_key_that_a_read_has_shown_as_expired_stays_so() {
    for reader in [0, GUEST] {
        let faults: &[_] = if reader == GUEST { &[Fault::ExpiresOutsideOrder] } else { &[] };
        needs(faults, 1, |world, _| {
            world.set(GUEST, KEY, "value").unwrap();
            world.strict(GUEST, KEY, Operation::Expire(LIFETIME)).unwrap();
            world.finish_commits();

            world.machines.iter_mut().for_each(|machine| machine.clock_error_ms = 4000);
            assert_eq!(world.get(reader, KEY), Ok(None));

            world.machines.iter_mut().for_each(|machine| machine.clock_error_ms = 0);
            world.acquires(GUEST, "next")
        });
    }
}
