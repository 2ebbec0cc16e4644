//! Plain reads and writes take part in the order of their slot.

use tidings_store::io::{Command, Error, Level, Operation, Reply};
use tidings_store::record::Value;
use tidings_store::slot::Position;
use tidings_store::transaction::{Action, If};
use tidings_store::{Config, Fault};

use super::{COUNT, DELETE, GUEST, KEY, OTHER};
use super::{command, first, guarded, needs, on_key, plain, set};
use crate::clients::{READ_ONE, SLOPPY};
use crate::text;
use crate::world::{World, ms};

/// A machine outside the ring, besides the guest.
const SPARE: usize = 3;

#[test]
fn a_set_that_fails_during_a_cut_undoes_no_later_command() {
    for (later, expected) in [(COUNT, text("101")), (set("new", If::Present), text("new"))] {
        needs(&[Fault::SetsBypassOrder], 1, |world, [a, _, c]| {
            world.set(a, KEY, "100").unwrap();
            world.finish_commits();
            world.isolate(&[c]);
            world.set(c, KEY, "7").unwrap_err();

            world.act(a, later.clone()).unwrap();
            world.reconnect();
            world.run(ms(5000));
            world.get(c, KEY).unwrap() == expected
        });
    }
}

#[test]
fn a_strict_write_is_refused_without_effect_once_gossip_lists_too_few_owners() {
    needs(&[Fault::WritesInVain], 1, |world, [a, _, c]| {
        world.set(a, KEY, "100").unwrap();
        world.isolate(&[c]);
        world.run(ms(100));

        let all = Level { write: Some(3), ..Level::default() };
        let results = [world.set(c, KEY, "7"), world.request(a, KEY, plain("8"), all)];
        world.reconnect();
        world.run(ms(5000));
        results.iter().all(|result| matches!(result, Err(Error::NoQuorum(_))))
            && world.get(c, KEY) == Ok(text("100"))
    });
}

#[test]
fn one_set_takes_effect_once() {
    needs(&[Fault::SetsBypassOrder], 1, |world, [a, b, c]| {
        let take = Action::Delete { only: If::Always, gets: true };
        world.set(GUEST, OTHER, "shows the clocks").unwrap();
        world.network.detours.extend([b, c].map(|owner| ((GUEST, owner), ms(100))));

        let id = world.submit(GUEST, command(plain("job")));
        world.run(ms(30));
        assert_eq!(world.act(a, take.clone()).unwrap().number, 1);

        world.wait_for(id).unwrap();
        world.act(a, take).unwrap().number == 0
    });
}

#[test]
fn an_unconditional_write_beats_an_earlier_sloppy_one_that_it_has_not_seen() {
    for (write, expected) in [
        (command(plain("new")), text("new")),
        (guarded(None, &[(KEY, set("new", If::Always)), (OTHER, DELETE)]), text("new")),
        (guarded(None, &[(KEY, DELETE), (OTHER, DELETE)]), None),
    ] {
        needs(&[Fault::DeletesOnlySeen], 1, |world, [a, _, c]| {
            world.set(a, KEY, "first").unwrap();
            world.isolate(&[c]);
            world.request(c, KEY, plain("unseen"), SLOPPY).unwrap();
            world.run(ms(2));

            world.command(a, write.clone()).unwrap();
            world.reconnect();
            world.run(ms(5000));
            world.get(c, KEY).unwrap() == expected
        });
    }
}

#[test]
fn an_interrupted_transaction_is_settled_without_a_further_command() {
    needs(&[Fault::NeverSettles], 12, |world, [a, b, _]| {
        world.act(a, COUNT).unwrap();
        world.submit(a, guarded(None, &[(KEY, COUNT), (OTHER, COUNT)]));
        let moment = world.upto(ms(12));
        world.run(moment);
        world.crash(a);
        world.run(ms(3000));
        let settled = world.copy_at(b);

        world.start(a);
        world.run(ms(3000));
        world.count_other(a);
        world.get(b, KEY) == Ok(settled)
    });
}

#[test]
fn a_sole_owner_writes_its_interrupted_batch_without_a_read() {
    let mut world = World::new(0, Config::default(), 1);
    world.form(&[0], 1);
    world.set(0, KEY, "value").unwrap();

    world.crash(0);
    world.start(0);
    assert_eq!(world.copy_at(0), None);

    world.run(ms(3000));
    assert_eq!(world.copy_at(0), text("value"));
}

#[test]
fn every_kind_of_read_shows_a_write_that_is_only_in_a_pending_batch() {
    let scan =
        Command::Scan { from: Position::of(KEY.as_bytes()), limit: 1, level: Level::default() };
    for read in [command(Operation::Get), scan] {
        // Owners bundle their reads, and the guest does not.
        for place in 0..3 {
            needs(&[Fault::NoHolding], 1, |world, [a, b, c]| {
                world.leave_unwritten([a, b, c]);
                world.crash(a);

                let began = world.now;
                let entry = match world.command([b, c, GUEST][place], read.clone()).unwrap() {
                    Reply::Done(done) => done.entry,
                    Reply::Page(mut page) => page.entries.pop().map(|(_, entry)| entry),
                    other => panic!("{other:?} is no reply to a read"),
                };
                assert!(world.now.since(began) < ms(500), "{:?}", world.now.since(began));
                entry.map(|entry| entry.value) == text("2")
            });
        }
    }
}

#[test]
fn a_weak_read_needs_no_majority_to_settle_a_batch() {
    needs(&[], 1, |world, [a, b, c]| {
        world.leave_unwritten([a, b, c]);
        world.isolate(&[b]);
        world.request(b, KEY, Operation::Get, READ_ONE).is_ok() && world.get(b, KEY).is_err()
    });
}

#[test]
fn an_answered_batch_outlasts_the_next_one_and_the_crash_of_their_leader() {
    needs(&[Fault::NoWait], 1, |world, [a, b, c]| {
        world.leave_unwritten([a, b, c]);
        world.network.cuts.remove(&(a, c));
        world.count_other(a);

        world.crash(a);
        world.get(c, KEY) == Ok(text("2"))
    });
}

#[test]
fn a_read_looks_again_if_a_batch_was_displaced_between_its_answers() {
    needs(&[Fault::NoSecondLook], 1, |world, [a, b, c]| {
        world.leave_unwritten([a, b, c]);
        world.network.cuts.extend([(GUEST, a), (b, a), (b, c), (c, b), (SPARE, a), (SPARE, b)]);
        world.network.detours.insert((GUEST, b), ms(3000));
        let id = world.submit(GUEST, command(Operation::Get));
        world.run(ms(200));

        // The third owner has answered. It takes over, and the second hears only its last batch.
        world.network.cuts.remove(&(a, c));
        world.count_other(SPARE);
        world.network.cuts.remove(&(c, b));
        world.count_other(SPARE);

        let Ok(Reply::Done(done)) = world.wait_for(id) else { panic!("the read has failed") };
        done.entry.map(|entry| entry.value) == text("2")
    });
}

#[test]
fn a_write_to_three_owners_is_a_record_on_three_disks() {
    needs(&[], 5, |world, owners| {
        let all = Level { write: Some(3), ..Level::default() };
        world.request(GUEST, KEY, plain("value"), all).unwrap();

        owners.into_iter().all(|owner| {
            world.crash(owner);
            world.start(owner);
            world.copy_at(owner) == text("value")
        })
    });
}

#[test]
fn an_owner_reports_its_batch_until_it_is_written_in_a_later_epoch() {
    needs(&[Fault::NeverSettles], 1, |world, [a, b, c]| {
        let unfinished = |world: &World| Some(world.store(b).report().condition.unfinished_batches);
        world.leave_unwritten([a, b, c]);
        world.decide(world.ring().abandoning(Vec::new()).into());
        world.run(ms(20));
        assert_eq!(unfinished(world), Some(1));

        world.run(ms(3000));
        unfinished(world) == Some(0) && world.copy_at(c) == text("2")
    });
}

impl World {
    /// Counts from 1 to 2, and gets the answer. The second owner has only accepted that batch, and
    /// the third has not heard of it. Both stay cut off from the leader.
    pub(super) fn leave_unwritten(&mut self, [a, b, c]: [usize; 3]) {
        self.act(a, COUNT).unwrap();
        self.finish_commits();
        self.network.cuts.insert((a, c));

        let id = self.submit(a, on_key(COUNT));
        let end = self.now + ms(1000);
        while !self.machines[b].is_writing(b"\xFFw") {
            assert!(self.step(end), "no batch arrives");
        }

        self.network.cuts.insert((a, b));
        assert_eq!(first(self.wait_for(id)).unwrap().number, 2);
        assert_eq!(self.copy_at(b), text("1"));
    }

    pub(super) fn copy_at(&self, owner: usize) -> Option<Value> {
        self.store(owner).record(KEY.as_bytes()).unwrap()?.value()
    }
}
