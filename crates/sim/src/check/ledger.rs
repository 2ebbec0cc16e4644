//! Rule 19: the cluster keeps what clients were told. The rule compares replies with values, so it
//! does not rely on the sequence numbers that a restored disk can repeat.
//!
//! It follows keys whose value shows which writes it includes. A write is excused only when a fault
//! takes its last copy: just afterwards, no disk and no running node holds it.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Command, CommandId};
use tidings_proto::state::crdt::Merged;
use tidings_proto::state::store::Store;

use crate::world::World;

/// The writes that the rule follows.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    claims: Vec<Claim>,
    increments: u32,
}

/// One write, and how to recognise it.
#[derive(Debug)]
struct Claim {
    key: String,
    mark: Mark,
    command: CommandId,
    /// The host that accepted the write, as long as it has the disk on which it stored it.
    promised_by: Option<usize>,
    excused: bool,
}

#[derive(Clone, Copy, Debug)]
enum Mark {
    /// The key is written once, and exists from then on.
    Exists,
    /// The write adds 4 to this power. So one digit of the counter says how often it was counted.
    Digit(u32),
    /// The write took a counter that only grows to this value.
    AtLeast(i128),
}

/// A replica in memory or on disk.
enum Replica<'a> {
    Running(&'a World, usize),
    Stored(&'a Store),
}

impl World {
    /// Writes a key that is never written again.
    pub(crate) fn write_once(&mut self, host: usize, key: String) {
        let command = self.set(host, &key, "v");
        self.claim(host, key, Mark::Exists, command);
    }

    /// Increments a counter by an amount that identifies this increment.
    pub(crate) fn count_once(&mut self, host: usize) {
        let (counter, digit) = (self.ledger.increments / DIGITS, self.ledger.increments % DIGITS);
        self.ledger.increments += 1;
        let key = format!("hits{counter}");
        let command = self.add(host, &key, 1 << (2 * digit));
        self.claim(host, key, Mark::Digit(digit), command);
    }

    /// Adds one to a counter that any number of writers share.
    pub(crate) fn count_start(&mut self, host: usize) -> CommandId {
        let before = Replica::Running(self, host).read(STARTS).unwrap_or(0);
        let command = self.add(host, STARTS, 1);
        self.claim(host, STARTS.to_owned(), Mark::AtLeast(before + 1), command);
        command
    }

    pub(crate) fn add(&mut self, host: usize, key: &str, by: i64) -> CommandId {
        let (kind, operation) = (Kind::Counter, Operation::Add(by));
        let (keyspace, key) = ("kv".to_owned(), key.into());
        self.command(host, Command::Update { keyspace, key, kind, operation })
    }

    /// Checks the rule in a quiet world.
    pub(crate) fn ledger_holds(&self) -> Result<(), String> {
        let is_refused = |claim: &Claim| matches!(self.reply_to(claim.command), Some(Err(_)));
        let starts =
            self.ledger.claims.iter().filter(|c| c.key == STARTS && !is_refused(c)).count();
        for host in self.members() {
            let (replica, name) = (Replica::Running(self, host), self.name(host));
            for claim @ Claim { key, mark, .. } in &self.ledger.claims {
                let acknowledged = matches!(self.reply_to(claim.command), Some(Ok(_)));
                let found = match mark.times_in(replica.read(key)) {
                    0 if acknowledged && !claim.excused => "lacks an acknowledged write",
                    2.. => "has counted an increment twice",
                    _ => continue,
                };
                return Err(format!("rule 19: {name} {found}: {key}, {mark:?}"));
            }
            if let Some(count) = replica.read(STARTS).filter(|&count| count > starts as i128) {
                return Err(format!("rule 19: {name} counts {count} of {starts} increments"));
            }
        }
        Ok(())
    }

    pub(crate) fn has_excused_write(&self) -> bool {
        self.ledger.claims.iter().any(|claim| claim.excused)
    }

    /// Call this before a fault takes the memory of a running host, or the disk of a stopped one.
    /// `kept` is what the host will have afterwards.
    pub(crate) fn before_loss(&mut self, host: usize, kept: Option<&Store>) {
        let loses_disk = !self.is_up(host);
        for claim in &mut self.ledger.claims {
            claim.promised_by.take_if(|by| *by == host && loses_disk);
        }
        let claims = &self.ledger.claims;
        let at_risk = |&at: &usize| claims[at].promised_by.is_none() && !claims[at].excused;
        let mut lost: BTreeSet<usize> = (0..claims.len()).filter(at_risk).collect();
        if let Some(kept) = kept {
            lost = &lost - &Replica::Stored(kept).holds(claims, &lost);
        }
        // A write that the protocol has lost earlier is not excused by this fault.
        lost = self.held_at(host, &lost);
        for other in (0..self.len()).filter(|&other| other != host) {
            lost = &lost - &self.held_at(other, &lost);
        }
        lost.into_iter().for_each(|at| self.ledger.claims[at].excused = true);
    }

    fn held_at(&self, host: usize, among: &BTreeSet<usize>) -> BTreeSet<usize> {
        let claims = &self.ledger.claims;
        match self.is_up(host) {
            _ if among.is_empty() => BTreeSet::new(),
            true => Replica::Running(self, host).holds(claims, among),
            false => Replica::Stored(&self.stored_at(host)).holds(claims, among),
        }
    }

    fn claim(&mut self, host: usize, key: String, mark: Mark, command: CommandId) {
        let promised_by = self.is_durable(host).then_some(host);
        self.ledger.claims.push(Claim { key, mark, command, promised_by, excused: false });
    }
}

impl Mark {
    /// How often a value includes the write.
    fn times_in(self, value: Option<i128>) -> i128 {
        value.map_or(0, |value| match self {
            Mark::Exists => 1,
            Mark::Digit(digit) => value >> (2 * digit) & 3,
            Mark::AtLeast(least) => (value >= least).into(),
        })
    }
}

impl Replica<'_> {
    /// The value of a counter, or 0 for any other key that exists.
    fn read(&self, key: &str) -> Option<i128> {
        let number = |merged: Option<&Merged>| merged.map_or(Some(0), Merged::number);
        match self {
            Replica::Running(world, host) => {
                let entry = world.entry(*host, key)?;
                entry.value.and(number(entry.merged.as_deref()))
            }
            Replica::Stored(store) => {
                let entry = &store.find("kv", key.as_bytes())?.entry;
                entry.value.as_ref().and(number(entry.merged.as_deref()))
            }
        }
    }

    fn holds(&self, claims: &[Claim], among: &BTreeSet<usize>) -> BTreeSet<usize> {
        let mut values = BTreeMap::new();
        let held = |&at: &usize| {
            let Claim { key, mark, .. } = &claims[at];
            mark.times_in(*values.entry(key).or_insert_with(|| self.read(key))) > 0
        };
        among.iter().copied().filter(held).collect()
    }
}

/// The increments that fit into one counter.
const DIGITS: u32 = 30;
const STARTS: &str = "starts";

#[cfg(test)]
mod tests {
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    /// Breaks the rule with writes that it does not know of.
    #[test]
    fn a_lost_and_a_doubled_increment_are_found() {
        for (by, expected) in [(-4, "lacks an acknowledged write"), (4, "twice")] {
            let mut world = joined(1, WorldConfig::default(), 2, &Config::local());
            (0..3).for_each(|_| world.count_once(0));
            world.run_for(Duration::from_secs(2));
            assert_eq!(world.ledger_holds(), Ok(()));
            world.add(1, "hits0", by);
            let found = world.ledger_holds().unwrap_err();
            assert!(found.contains(expected) && found.ends_with("Digit(1)"), "{found}");
        }
    }

    #[test]
    fn a_write_is_excused_only_with_its_last_copy() {
        let config = Config { durable: true, ..Config::local() };
        let mut world = joined(1, WorldConfig::default(), 3, &config);
        let backup = world.back_up(0);
        world.split_off([2]);
        world.write_once(0, "k".to_owned());
        world.run_for(Duration::from_secs(3));
        (0..2).for_each(|host| world.crash(host));
        world.roll_back(0, backup);
        assert!(world.ledger_holds().is_err(), "the disk of n1 has the key, and n2 lacks it");
        world.lose_disk(1);
        assert_eq!(world.ledger_holds(), Ok(()));
    }
}
