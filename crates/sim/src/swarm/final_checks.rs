//! The final checks of `restarts`, after the faults have ended: all nodes are members and have
//! all writes, the cluster becomes idle, and deletes leave no tombstones. Some faults last through
//! these checks.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::clocks::Dot;
use tidings_proto::base::limited;
use tidings_proto::io::{Command, CommandError, Reply, Status};

use super::excuses::ScenarioExcuse;
use super::options::PermanentFault;
use super::processes::DuplicateProcess;
use super::run::Run;
use crate::check::{ConvergenceTime, becomes_idle, converges, deletes_are_collected};
use crate::world::World;

const HOUR: Duration = Duration::from_secs(3600);
const MINUTE: Duration = Duration::from_secs(60);
/// The limit for garbage collection while all nodes keep writing.
const BUSY_HOUR: Duration = Duration::from_secs(180);
/// How often a member with a new name dies.
const DEATH_EVERY: Duration = Duration::from_secs(300);

impl Run<'_> {
    pub(super) fn final_checks(&mut self) -> Result<Option<ConvergenceTime>, String> {
        self.end_faults();
        self.resolve_name_conflicts()?;
        let healed = self.all_become_members()?;
        self.check_processes()?;
        self.end_aggregates();
        self.next_writer_is_accepted()?;
        self.world.run_for(MINUTE + self.time_for_rejected_entries());
        becomes_idle(&mut self.world, 20)?;
        // Collections in the meantime must not have changed any value.
        self.check_processes()?;
        let deleted = self.delete_all()?;
        self.collect()?;
        self.stays_deleted(&deleted)?;
        self.check()?;
        Ok(healed)
    }

    /// A member at its limits reads the entries of each member with another state once, to find
    /// those that it can store. It starts one sync per minute, and reads a kilobyte per second.
    fn time_for_rejected_entries(&self) -> Duration {
        if !self.is_full() {
            return Duration::ZERO;
        }
        let views = || self.world.members().map(|host| self.world.view(host));
        let to_read = views().map(|reader| {
            let others = views().filter(|peer| peer.fingerprints() != reader.fingerprints());
            others.map(|peer| peer.state_bytes() as u64).sum()
        });
        MINUTE * 2 * views().count() as u32 + Duration::from_millis(to_read.max().unwrap_or(0))
    }

    fn check_processes(&mut self) -> Result<(), String> {
        self.check()?;
        // A member at its limits may not be able to store the keys.
        if self.is_full() {
            self.excuses.insert(ScenarioExcuse::Full);
            return Ok(());
        }
        self.world.ledger_holds()?;
        self.world.revoked_keys_are_gone()
    }

    /// Rule 21: however many processes have written, there is soon room for the next one.
    fn next_writer_is_accepted(&mut self) -> Result<(), String> {
        let Some(host) = self.world.members().next() else { return Ok(()) };
        let start = self.world.now();
        loop {
            let write = self.world.count_start(host);
            let reply = self.world.reply_to(write);
            let Some(Err(error @ CommandError::Full { what: limited::WRITERS, .. })) = reply else {
                return Ok(());
            };
            if self.world.now().since(start) > HOUR {
                let name = self.world.name(host);
                return Err(format!("rule 21: {name} cannot write for {HOUR:?}: {error}"));
            }
            remove_failed_members(&mut self.world);
            self.world.run_for(MINUTE);
        }
    }

    /// Stops one of two processes with the same name. The other one must then become a member.
    fn resolve_name_conflicts(&mut self) -> Result<(), String> {
        let within = self.bound_or_minute();
        for DuplicateProcess { holder, double, .. } in
            std::mem::take(&mut self.processes.duplicates)
        {
            self.world.run_for(within);
            self.check()?;
            let ended = if self.options.seed.is_multiple_of(2) { holder } else { double };
            if !self.gone[ended] {
                self.world.annotate(&format!("the operator stops host {ended}"));
                self.stop_permanently(ended)?;
            }
        }
        // The remaining nodes may only know seeds that were stopped.
        self.repair_seeds();
        Ok(())
    }

    /// Checks that all nodes are members, ready and equal within the bound.
    fn all_become_members(&mut self) -> Result<Option<ConvergenceTime>, String> {
        let (bound, every) = (self.bound_or_minute(), self.period() / 5);
        let mut start = self.world.now();
        loop {
            self.supervise();
            self.remove_lost_seeds();
            let world = &self.world;
            let out =
                world.up().find(|&host| world.view(host).left() || !world.view(host).synced());
            let Some(host) = out else { break };
            if world.now().since(start) > bound && self.join_strangers() {
                start = self.world.now();
            } else if self.world.now().since(start) > bound {
                let (name, left) = (self.world.name(host), self.world.view(host).left());
                return Err(format!(
                    "rule 16: {name} is not a member after {bound:?}, left {left}"
                ));
            }
            self.world.run_for(every);
        }
        if self.is_full() {
            self.world.run_for(bound);
            return Ok(None);
        }
        match self.becomes_equal(bound) {
            // A limit was reached in the meantime.
            Err(found) if found.starts_with("rule 6") && self.is_full() => Ok(None),
            healed => healed,
        }
    }

    /// Restarts nodes that ended by themselves.
    fn supervise(&mut self) {
        for host in 0..self.world.len() {
            if self.world.is_up(host) && self.world.view(host).left() {
                self.world.crash(host);
            }
            if !self.world.is_up(host) && self.may_start(host) {
                self.world.restart(host);
            }
        }
    }

    /// Whether some node rejected entries because of a limit. The states may differ then.
    fn is_full(&self) -> bool {
        self.world.up().any(|host| self.world.node(host).stats().entry_limit > 0)
    }

    fn bound_or_minute(&self) -> Duration {
        self.bound().unwrap_or(MINUTE)
    }

    /// Deletes all keys, at different members. Deletes must succeed even if a limit is reached.
    fn delete_all(&mut self) -> Result<Vec<(Vec<u8>, Dot)>, String> {
        let members: Vec<usize> = self.world.members().collect();
        let Some(&first) = members.first() else { return Ok(Vec::new()) };
        let keys: Vec<Vec<u8>> =
            self.world.view(first).entries("kv", b"").map(|entry| entry.key.to_vec()).collect();
        let mut deleted = Vec::new();
        for (at, key) in keys.into_iter().enumerate() {
            let host = members[at % members.len()];
            // A full member may have rejected the value. Its delete is then concurrent with that
            // value, and loses if the value merges or has a later timestamp.
            let entry = |host| self.world.view(host).entry("kv", &key);
            let held = entry(host).map(|entry| entry.dot);
            let unseen = members.iter().filter_map(|&m| entry(m)).filter(|e| Some(e.dot) != held);
            let rejected =
                unseen.map(|e| (e.merged.is_some(), e.timestamp)).max().filter(|_| self.is_full());
            let delete = self.world.delete(host, &key);
            let every = Duration::from_millis(10);
            self.world.run_while(self.period(), every, |w| w.reply_to(delete).is_none());
            match self.world.reply_to(delete) {
                Some(Ok(Reply::Written { timestamp, .. }))
                    if Some((false, *timestamp)) < rejected => {}
                Some(Ok(Reply::Written { dots, .. })) => deleted.push((key, dots[0])),
                _ => self.world.no_key_is_stuck()?,
            }
        }
        Ok(deleted)
    }

    fn collect(&mut self) -> Result<(), String> {
        let lasts = |what| self.options.lasting.contains(&what);
        let (contest, dying, absent) = (
            lasts(PermanentFault::Contest),
            lasts(PermanentFault::Dying),
            lasts(PermanentFault::Absent),
        );
        let away = if absent { self.die_with_unreplicated_write() } else { None };
        let within = match contest {
            // The tombstones of entries that a full member could not store are collected later,
            // after it has requested them again.
            true if self.is_full() => BUSY_HOUR * 4,
            true => BUSY_HOUR,
            false => HOUR,
        };
        let every = if contest { Duration::from_millis(100) } else { self.period() };
        let churn_host = dying.then(|| self.add_churn_host());
        let (mut values, mut died) = (self.values, self.world.now());
        // Tombstones wait for a failed member until it is forgotten or an operator removes it. Only
        // a majority forgets.
        let removes = self.config(0).member_retention > within / 4;
        deletes_are_collected(&mut self.world, within, every, &mut |world| {
            let is_outnumbered = |host| !world.view(host).majority().is_held;
            if removes || world.members().any(is_outnumbered) {
                remove_failed_members(world);
            }
            if contest {
                let writers: Vec<usize> = world.members().collect();
                for host in writers {
                    values += 1;
                    world.set(host, "hot", format!("v{values}"));
                }
            }
            if let Some(host) = churn_host
                && world.now().since(died) >= DEATH_EVERY
            {
                died = world.now();
                world.rename(host, &format!("x{}", died.as_millis()));
                world.restart(host);
                world.run_for(Duration::from_secs(5));
                world.crash(host);
            }
        })?;
        self.values = values;
        away.into_iter().for_each(|host| self.world.restart(host));
        Ok(())
    }

    /// Adds a host for members with new names that join and die. The first one joins and dies here.
    fn add_churn_host(&mut self) -> usize {
        let config = Config { durable: false, ..self.config(0) };
        let host = self.world.place("x0", config);
        self.register_host(self.next_added_node(), host);
        self.gone[host] = true;
        let join: Vec<usize> = self.world.members().take(3).collect();
        self.world.set_join(host, &join);
        self.world.restart(host);
        self.world.run_for(Duration::from_secs(5));
        self.world.crash(host);
        host
    }

    /// One member writes a key that no other receives, and dies.
    fn die_with_unreplicated_write(&mut self) -> Option<usize> {
        let host = self.world.members().last()?;
        // Let the others receive its deletes first. Without a disk they would be lost with the
        // member.
        self.world.run_for(self.period());
        self.world.split_off([host]);
        self.world.set(host, "alone", "v");
        self.world.run_for(Duration::from_millis(100));
        self.world.crash(host);
        self.world.net.heal();
        Some(host)
    }

    /// Checks that the deleted keys do not come back, unless the only member that had the delete
    /// died without a disk.
    fn stays_deleted(&mut self, deleted: &[(Vec<u8>, Dot)]) -> Result<(), String> {
        let (bound, period) = (self.bound_or_minute(), self.period());
        if self.is_full() {
            self.excuses.insert(ScenarioExcuse::Full);
        } else {
            converges(&mut self.world, bound, period / 5, period * 6)?;
        }
        for host in self.world.members() {
            let view = self.world.view(host);
            let is_back = |(key, delete): &&(Vec<u8>, Dot)| {
                let stands = view.entries("kv", key).any(|entry| *entry.key == **key);
                stands && self.world.is_held(delete)
            };
            if let Some((key, _)) = deleted.iter().find(is_back) {
                let (key, name) = (String::from_utf8_lossy(key), self.world.name(host));
                return Err(format!("rule 3: {key} is back at {name} after all had deleted it"));
            }
        }
        Ok(())
    }

    fn stop_permanently(&mut self, host: usize) -> Result<(), String> {
        let stays = self.world.is_up(host) && !self.world.view(host).left();
        let left = if stays { self.stop(host) } else { Ok(()) };
        self.destroy_host(host);
        left
    }
}

/// Does what an operator does about members that will not come back.
fn remove_failed_members(world: &mut World) {
    for host in world.members().collect::<Vec<_>>() {
        for name in absent_at(world, host) {
            world.command(host, Command::ForceLeave { name, prune: false });
        }
    }
}

/// The members that a node lists as failed, and those that only its disk and its status name.
fn absent_at(world: &World, host: usize) -> Vec<String> {
    let view = world.view(host);
    let mut names = view.members_blocking_gc();
    names.retain(|name| view.member(name).is_none());
    if view.failed() > 0 {
        names.extend(view.members().filter(|it| it.status == Status::Failed).map(|it| it.name));
    }
    names
}
