//! A stored ring that is not linearizable, before and after the commit that makes it so.

use std::sync::Arc;

use tidings_store::Config;
use tidings_store::io::{Command, Error, Input, Level, Lifetime, Operation};
use tidings_store::ring::Ring;

use super::{COUNT, GUEST, KEY, OTHER, cluster, plain};
use crate::clients::SLOPPY;
use crate::text;
use crate::world::{World, ms};

#[derive(Clone, Copy, Debug)]
enum Stored {
    Unordered,
    Ordered,
}

impl World {
    /// The next ring is one that an earlier release has decided.
    fn follow_stored(&mut self, stored: Stored) {
        let mut ring = self.ring().advanced();
        ring.linearizable.0 = None;
        ring.ordered_since.0.take_if(|_| matches!(stored, Stored::Unordered));

        let ring = Arc::new(ring);
        self.decide(Arc::clone(&ring));
        for node in 0..=GUEST {
            if self.is_up(node) {
                self.input(node, Input::Ring(Arc::clone(&ring)));
            }
        }
    }

    fn migrate(&mut self) {
        let (stored, next) = (self.ring(), self.ring().advanced());
        assert!(next.is_linearizable() && next.epoch == stored.epoch + 1);
        assert_eq!((&next.layout, &next.change), (&stored.layout, &stored.change));
        self.decide(next.into());
        self.run(ms(3000));
    }
}

#[test]
fn nobody_is_served_and_no_record_changes_until_the_migration_which_needs_no_third_member() {
    for stored in [Stored::Unordered, Stored::Ordered] {
        let (mut world, [a, b, c]) = cluster(1, Config::default());
        world.set(GUEST, KEY, "7").unwrap();
        world.set(GUEST, OTHER, "expires").unwrap();
        world.strict(GUEST, OTHER, Operation::Expire(Lifetime::For { ms: 1000 })).unwrap();
        world.finish_commits();
        world.crash(c);
        world.follow_stored(stored);
        world.finish_commits();

        let commits = world.commits;
        for (node, level) in [(a, Level::default()), (b, SLOPPY), (GUEST, Level::default())] {
            for operation in [Operation::Get, plain("8")] {
                assert_eq!(world.request(node, KEY, operation, level), Err(Error::OrderingOff));
            }
        }
        world.command(GUEST, Command::Survey).unwrap();
        world.run(ms(120_000));
        assert_eq!(world.commits, commits, "{stored:?}");

        world.migrate();
        assert_eq!(world.act(GUEST, COUNT).unwrap().number, 8);
        world.start(c);
        world.run(ms(3000));
        world.crash(a);
        assert_eq!(world.act(c, COUNT).unwrap().number, 9);
    }
}

#[test]
fn an_acknowledged_write_that_is_only_in_a_pending_batch_outlasts_the_migration() {
    let (mut world, [a, b, c]) = cluster(1, Config { hints: false, ..Config::default() });
    world.leave_unwritten([a, b, c]);
    world.crash(a);
    world.follow_stored(Stored::Ordered);
    world.run(ms(10_000));
    assert_eq!([b, c].map(|owner| world.copy_at(owner)), [text("1"), text("1")]);

    world.migrate();
    assert_eq!(world.get(GUEST, KEY), Ok(text("2")));
}

/// Under a ring without ordering, the key may have been deleted without a trace.
#[test]
fn a_batch_from_before_a_ring_without_ordering_stays_void() {
    for (stored, expected) in [(Stored::Unordered, None), (Stored::Ordered, text("first"))] {
        let (mut world, owners @ [a, ..]) = cluster(1, Config::default());
        assert!(world.acquires(a, "first"));
        for owner in owners {
            world.crash(owner);
            world.start(owner);
            assert!(world.has_removed(owner), "a record was written");
        }

        world.follow_stored(stored);
        world.migrate();
        assert_eq!(world.get(GUEST, KEY), Ok(expected));
    }
}

#[test]
fn a_change_of_the_members_goes_on_after_the_migration() {
    let (mut world, _) = cluster(1, Config::default());
    world.set(GUEST, KEY, "kept").unwrap();
    world.finish_commits();
    world.follow_stored(Stored::Unordered);
    assert!(world.change_to(&[3, 4, 5], 3));
    world.run(ms(10_000));

    let stored = world.ring();
    assert!(!stored.is_linearizable() && stored.change.is_some());
    world.decide(Ring::advanced(&stored).into());
    assert!(world.run_until(ms(60_000), |world| world.ring().change.is_none()));
    (0..3).for_each(|node| world.crash(node));
    assert_eq!(world.get(GUEST, KEY), Ok(text("kept")));
}
