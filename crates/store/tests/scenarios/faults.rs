//! Each planted fault is found by the rule that should find it, and the same run passes without it.
//!
//! Random scenarios find the broad faults within a few seeds. The narrow races have scripts.

use tidings_store::io::{Input, Level, Lifetime, Operation};
use tidings_store::record::Value;
use tidings_store::ring::Step;
use tidings_store::{Config, Fault};

use crate::bytes;
use crate::clients::{READ_ONE, SLOPPY};
use crate::history::History;
use crate::linear::keys_of;
use crate::rules::{self, Findings, Rule};
use crate::scenario::{Scenario, config};
use crate::world::{Machine, World, ms};

#[test]
fn random_scenarios_find_the_broad_faults() {
    for (fault, rule) in [(Fault::ReadsOne, Rule::Fresh), (Fault::NeverCollects, Rule::Settled)] {
        let seed = (0..100).find(|&seed| breaks(&Scenario::new(seed, Some(fault)).run(), rule));
        assert!(seed.is_some(), "{rule:?} misses {fault:?}");
        println!("{rule:?} finds {fault:?} with seed {seed:?}");
    }
}

#[test]
fn random_scenarios_find_the_broad_faults_of_ordering() {
    for fault in [Fault::NoPromise, Fault::NoFinish, Fault::NoReceipt] {
        let is_found = |seed| breaks(&Scenario::new(seed, Some(fault)).run(), Rule::Linear);
        assert!((0..100).any(is_found), "{fault:?} is not found");
    }
}

#[test]
fn a_false_conflict_is_found_in_a_key_of_transactions() {
    let run = |seed, fault| Scenario::new(seed, fault).run();
    let keys = Vec::from_iter((0..100).flat_map(keys_of));
    let is_false_conflict = |(rule, text): &(Rule, String)| {
        *rule == Rule::Explained && keys.iter().any(|key| text.starts_with(key))
    };

    let is_found = |seed| run(seed, Some(Fault::ShadowsMissWrites)).iter().any(is_false_conflict);
    let seed = (0..300).find(|&seed| is_found(seed)).expect("the rule finds the fault");

    println!("found with seed {seed}");
    assert_eq!(run(seed, None), []);
}

#[test]
fn an_acknowledged_write_survives_a_power_failure_of_all_owners() {
    finds(Fault::AnswersEarly, Rule::Kept, 3, |script| {
        (0..3).for_each(|node| script.world.machines[node].disk_delay = ms(500));
        script.set(0, KEY, "value");
        (0..3).for_each(|node| script.history.crash(&mut script.world, node));
    });
}

#[test]
fn an_owner_that_has_missed_a_move_serves_no_old_value() {
    finds(Fault::ServesOldEpochs, Rule::Fresh, 3, |script| {
        script.set(0, KEY, "old");
        script.world.network.uninformed = Some(0);
        script.world.isolate(&[0]);
        script.move_to(&[3, 4, 5]);
        script.set(3, KEY, "new");
        script.world.reconnect();
        script.call(0, KEY, Operation::Get, STRICT);
    });
}

#[test]
fn new_owners_get_a_write_that_one_old_owner_lacks() {
    finds(Fault::CopiesFromOne, Rule::Fresh, 3, |script| {
        // A comparison of sums would repair the new owners before they serve.
        script.world.config.merkle_repair = false;
        for node in 3..6 {
            script.history.crash(&mut script.world, node);
            script.world.start(node);
        }

        // The partition decides which old owner the new ones ask first.
        let keys = (0..30).map(|number| format!("key{number}"));
        let keys = Vec::from_iter(keys.filter(|it| script.world.owners(it.as_bytes())[0] != 0));
        script.world.network.cuts.extend([(0, 1), (1, 0), (0, 2), (2, 0)]);
        keys.iter().for_each(|key| script.set(1, key, "value"));
        script.world.change_to(&[3, 4, 5], 3);

        // From this step on, the old owners would offer their records as strays.
        let end = script.world.now + ms(60_000);
        while script.world.ring().step() != Some(Step::Releasing) {
            assert!(script.world.step(end), "the change stands still");
        }
        script.world.isolate(&[0, 1, 2]);
        keys.iter().for_each(|key| script.call(3, key, Operation::Get, STRICT));
    });
}

#[test]
fn a_stray_stays_until_the_owners_have_it() {
    finds(Fault::DropsStrays, Rule::Kept, 5, |script| {
        let owners = script.world.owners(KEY.as_bytes());
        let other = (0..5).find(|node| !owners.contains(node)).unwrap();
        owners.iter().for_each(|&node| script.world.machines[node].is_full = true);
        script.call(other, KEY, set("value"), SLOPPY);
        script.world.run(ms(3000));
        for &node in &owners {
            script.history.crash(&mut script.world, node);
            script.world.machines[node].is_full = false;
        }
    });
}

#[test]
fn a_matching_sum_counts_only_once_the_owner_has_the_stray_on_its_disk() {
    finds(Fault::ComparesUnwritten, Rule::Kept, 5, |script| {
        script.lose_owners_memory(|machine| machine.least_commit = ms(5000));
    });
    finds(Fault::ComparesUnwritten, Rule::Kept, 5, |script| {
        script.lose_owners_memory(|machine| machine.is_full = true);
    });
}

#[test]
fn a_matching_digest_counts_only_once_the_owner_has_the_stray_on_its_disk() {
    finds(Fault::ComparesUnwritten, Rule::Kept, 5, |script| {
        // The stand-ins lack this key, so the sums of its slot differ.
        script.set(0, NEIGHBOUR, "value");
        script.lose_owners_memory(|machine| machine.least_commit = ms(5000));
    });
}

#[test]
fn a_match_from_an_earlier_epoch_drops_no_record() {
    finds(Fault::DropsInLaterEpoch, Rule::Kept, 1, |script| {
        // The call has to outlast a whole change.
        script.world.config.timeout = ms(10_000);
        for node in [0, 1] {
            script.history.crash(&mut script.world, node);
            script.world.start(node);
        }
        script.world.run(ms(500));
        script.set(0, KEY, "value");

        let end = script.world.now + ms(10_000);
        assert!(script.world.change_to(&[1], 1));
        while script.world.ring().step() != Some(Step::Releasing) {
            assert!(script.world.step(end), "the change stops");
        }

        // The answer of n1 arrives when the key has moved back, and n1 has dropped its copy.
        script.world.input(1, Input::Ring(script.world.ring()));
        script.world.network.detours.insert((1, 0), ms(5000));
        script.world.run(ms(30));
        script.world.network.detours.clear();
        assert!(script.world.change_to(&[0], 1));
    });
}

#[test]
fn a_tombstone_stays_until_every_owner_has_it() {
    finds(Fault::CollectsAlone, Rule::Deleted, 3, |script| {
        let owners = script.world.owners(KEY.as_bytes());
        script.set(0, KEY, "value");
        script.world.isolate(&owners[2..]);
        script.call(owners[0], KEY, Operation::Delete, STRICT);
    });
}

#[test]
fn a_write_that_arrives_after_the_tombstone_is_gone_is_refused() {
    finds(Fault::NoFence, Rule::Deleted, 3, |script| {
        script.world.network.detours.insert((1, 2), ms(5000));
        script.call(1, KEY, set("value"), READ_ONE);
        script.world.network.detours.clear();
        script.call(0, KEY, Operation::Delete, STRICT);
    });
}

#[test]
fn a_removed_member_brings_no_deleted_key_back() {
    finds(Fault::KeepsOutdated, Rule::Deleted, 3, |script| {
        script.set(0, KEY, "value");
        script.history.crash(&mut script.world, 0);
        script.move_to(&[1, 2, 3]);
        script.call(1, KEY, Operation::Delete, STRICT);
        script.world.run(ms(3000));
    });
}

#[test]
fn a_promise_that_only_a_removed_member_has_made_brings_no_deleted_key_back() {
    finds(Fault::KeepsOutdated, Rule::Deleted, 3, |script| {
        script.set(0, KEY, "value");
        script.history.set_clock(&mut script.world, 6, 3_600_000);
        let leader = script.interrupt_collection(1);
        script.move_to(&Vec::from_iter((0..4).filter(|&node| node != leader)));
        script.call(3, KEY, Operation::Delete, STRICT);
        script.world.run(ms(3000));
    });
}

#[test]
fn a_time_that_only_a_removed_member_has_settled_costs_the_new_owners_no_key() {
    let findings = Script::run(1, config(None), 3, |script| {
        script.set(0, KEY, "value");
        script.interrupt_collection(2);
        // The guest refuses writes until gossip shows that two owners are back.
        script.world.run(ms(5));
        // The new owners get a record before they hear of the promise, and collect nothing.
        script.world.change_to(&[3, 4, 5], 3);
        (0..3).for_each(|node| script.world.machines[node].disk_delay = ms(100));
        for node in 3..7 {
            script.world.input(node, Input::Ring(script.world.ring()));
        }
        script.set(6, NEIGHBOUR, "again");
        assert!(script.world.run_until(ms(60_000), |world| world.ring().change.is_none()));
    });
    assert_eq!(findings, []);
}

const KEY: &str = "key{a}";
const NEIGHBOUR: &str = "neighbour{a}";
const STRICT: Level = Level { read: None, write: None, is_sloppy: false };

struct Script {
    world: World,
    history: History,
}

/// Hints are off, because they would close most of these races before they can be seen.
fn finds(fault: Fault, rule: Rule, members: usize, steps: fn(&mut Script)) {
    let run =
        |seed, fault| Script::run(seed, Config { hints: false, ..config(fault) }, members, steps);
    let seed = (0..20).find(|&seed| breaks(&run(seed, Some(fault)), rule));
    assert_eq!(run(seed.expect("the rule finds the fault"), None), []);
}

fn breaks(findings: &Findings, rule: Rule) -> bool {
    findings.iter().any(|(broken, _)| *broken == rule)
}

fn set(text: &str) -> Operation {
    Operation::Set { value: Value::Bytes(bytes(text)), lifetime: Lifetime::Unlimited }
}

impl Script {
    /// Of six machines with a disk, the first are members. After the steps, all return.
    fn run(seed: u64, config: Config, members: usize, steps: fn(&mut Script)) -> Findings {
        let world = World::cluster(seed, config, members, 6 - members);
        let mut script = Script { world, history: History::default() };
        steps(&mut script);
        (0..6).for_each(|node| script.world.start(node));
        script.world.reconnect();
        rules::conclude(&mut script.world, &mut script.history)
    }

    fn call(&mut self, node: usize, key: &str, operation: Operation, level: Level) {
        let id = self.history.call(&mut self.world, node, key, operation, level);
        let end = self.world.now + self.world.config.timeout;
        while !self.world.replies.contains_key(&id) && self.world.step(end) {}
        self.world.run(ms(10));
        self.history.take_replies(&mut self.world);
        assert!(self.history.calls[&id].done().is_some(), "{}", self.history.calls[&id]);
    }

    fn set(&mut self, node: usize, key: &str, text: &str) {
        self.call(node, key, set(text), STRICT);
    }

    /// A sloppy write reaches the disks of two stand-ins, but only the memory of the owners, which
    /// then lose power.
    fn lose_owners_memory(&mut self, stop_disk: fn(&mut Machine)) {
        let owners = self.world.owners(KEY.as_bytes());
        let other = (0..5).find(|node| !owners.contains(node)).unwrap();
        owners.iter().for_each(|&node| stop_disk(&mut self.world.machines[node]));
        self.call(other, KEY, set("value"), SLOPPY);
        self.world.run(ms(3000));

        for &node in &owners {
            self.world.machines[node].is_full = true;
            self.history.crash(&mut self.world, node);
            let machine = &mut self.world.machines[node];
            (machine.is_full, machine.least_commit) = (false, ms(0));
        }
    }

    fn move_to(&mut self, nodes: &[usize]) {
        assert!(self.world.change_to(nodes, 3));
        assert!(self.world.run_until(ms(60_000), |world| world.ring().change.is_none()));
    }

    /// Deletes a key, and stops the leader of its collection when only that has promised (1) or
    /// settled (2). Returns the leader.
    fn interrupt_collection(&mut self, round: usize) -> usize {
        let (owners, end) = (self.world.owners(KEY.as_bytes()), self.world.now + ms(10_000));
        self.set(6, NEIGHBOUR, "value");
        self.call(6, NEIGHBOUR, Operation::Delete, STRICT);
        for writes in [true, false, true].into_iter().take(2 * round - 1) {
            while self.world.machines[owners[0]].is_writing(b"\xFFp") != writes {
                assert!(self.world.step(end), "no collection begins");
            }
        }
        owners[1..].iter().for_each(|&node| self.history.crash(&mut self.world, node));
        self.world.run(ms(10));
        self.history.crash(&mut self.world, owners[0]);
        owners[1..].iter().for_each(|&node| self.world.start(node));
        owners[0]
    }
}
