//! A new deadline travels without its value.

use tidings_store::io::Lifetime;
use tidings_store::transaction::Action;

use super::{GUEST, KEY, first, needs, on_key, plain};
use crate::clients::SLOPPY;
use crate::text;
use crate::world::{World, ms};

fn touch() -> Action {
    Action::Expire { lifetime: Lifetime::For { ms: 600_000 }, only: Vec::new(), gets: false }
}

fn write_session(world: &mut World, node: usize, letter: &str) -> String {
    let session = letter.repeat(50_000);
    world.set(node, KEY, &session).unwrap();
    world.run(ms(50));
    session
}

fn has_deadline(world: &World, node: usize) -> bool {
    let record = world.store(node).record(KEY.as_bytes()).unwrap();
    record.is_some_and(|record| record.has_value() && record.deadline_ms().is_some())
}

#[test]
fn touching_a_large_session_sends_little_also_while_an_owner_is_down() {
    needs(&[], 3, |world, [a, b, c]| {
        let session = write_session(world, a, "x");
        let before = world.bytes_sent;

        for round in 0..20 {
            assert_eq!(world.act(b, touch()).unwrap().number, 1);
            if round == 10 {
                assert!(has_deadline(world, c));
                world.crash(c);
            }
        }

        assert!(world.bytes_sent - before < 20 * 2000, "{}", world.bytes_sent - before);
        world.get(GUEST, KEY) == Ok(text(&session))
    });
}

#[test]
fn an_owner_without_the_value_gets_it_from_an_inherited_renewal() {
    needs(&[], 6, |world, [a, b, c]| {
        write_session(world, a, "x");
        world.network.cuts.extend([(a, c), (b, c)]);
        let session = write_session(world, a, "y");

        let before = world.bytes_sent;
        world.act(a, touch()).unwrap();
        assert!(world.bytes_sent - before < 5000);

        // The decision reaches nobody.
        world.crash(a);
        world.crash(b);
        world.run(ms(5));
        world.network.cuts.clear();
        world.start(b);
        assert!(!has_deadline(world, b));

        world.run(ms(100));
        world.count_other(c);
        has_deadline(world, c) && world.copy_at(c) == text(&session)
    });
}

#[test]
fn a_renewal_keeps_its_ballot_if_the_value_changes_after_its_read() {
    needs(&[], 3, |world, [a, b, c]| {
        write_session(world, a, "x");
        world.set(b, super::OTHER, "shows the clocks").unwrap();
        let ballots = world.count(|stats| stats.ballots);
        world.network.detours.extend([b, c].map(|owner| ((owner, a), ms(40))));

        let id = world.submit(a, on_key(touch()));
        world.run(ms(15));
        let before = world.bytes_sent;
        world.request(b, KEY, plain("sloppy"), SLOPPY).unwrap();

        assert_eq!(first(world.wait_for(id)).unwrap().number, 1);
        assert!(world.bytes_sent - before > 50_000, "the whole batch was not needed");
        assert_eq!(world.count(|stats| stats.ballots), ballots);
        world.get(a, KEY) == Ok(text("sloppy"))
    });
}
