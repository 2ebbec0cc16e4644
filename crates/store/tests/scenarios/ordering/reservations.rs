//! A reservation holds back the writers of its keys, and only for a bounded time.

use std::time::Duration;

use tidings_store::Config;
use tidings_store::io::{Command, Level, Lifetime, Operation};
use tidings_store::transaction::{Action, Reservation, Transaction};

use super::{COUNT, GUEST, KEY, cluster, command, first};
use crate::bytes;
use crate::world::ms;

const BEGIN: Reservation = Reservation::Begin { id: 1, time: Duration::from_secs(3600) };

fn with(reservation: Reservation, action: Action) -> Command {
    let plain = Transaction::of(bytes(KEY).into(), action, Level::default());
    Command::Transact(Transaction { reservation: reservation.into(), ..plain }.into())
}

#[test]
fn a_writer_waits_for_the_end_of_a_reservation_or_for_a_second() {
    for end in [Some(Reservation::End { id: 1 }), None] {
        let (mut world, _) = cluster(1, Config::default());
        world.act(GUEST, COUNT).unwrap();
        world.command(GUEST, command(Operation::Expire(Lifetime::For { ms: 10_000 }))).unwrap();
        first(world.command(GUEST, with(BEGIN, Action::Get))).unwrap();

        // The lifetime of the key serves as a clock.
        let elapsed = |world: &mut super::World| {
            ms(10_000 - world.act(GUEST, Action::Get).unwrap().entry.unwrap().left_ms.unwrap())
        };
        world.count_other(GUEST);
        assert!(elapsed(&mut world) < ms(500), "reads and other keys go on");

        if let Some(end) = end {
            first(world.command(GUEST, with(end, COUNT))).unwrap();
        }
        world.act(GUEST, COUNT).unwrap();
        let expected = if end.is_some() { ms(0)..ms(500) } else { ms(1000)..ms(1500) };
        assert!(expected.contains(&elapsed(&mut world)));
    }
}
