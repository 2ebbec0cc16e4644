//! The steps of a scenario: what honest members and their operators do, and the faults of hosts and
//! of the network.

use std::time::Duration;

use tidings_proto::base::policy::{EXTERNALS, SERVICES};
use tidings_proto::io::Command;
use tidings_proto::trust::Trust;
use tidings_proto::trust::revocation::Revocation;
use tidings_sim::Conditions;

use super::history::{Place, Version, Write, is_acknowledged, shown};
use super::scenario::{ADMINISTRATORS, Cast, PUBLISHERS, Scenario, roles_of};
use super::scheme::{self, PROTECTED};

impl Scenario {
    pub(super) fn step(&mut self) -> Result<(), String> {
        let (host, turn) = (self.rng.index(self.honest), self.rng.index(2));
        let has_left = |it| self.world.is_up(it) && self.world.view(it).left();
        if let Some(ended) = (0..self.honest).find(|&it| has_left(it) && self.world.is_trusted(it))
        {
            self.stop(ended, false);
        }
        if !self.world.is_up(host) || !self.world.is_trusted(host) {
            return self.bring_back(host, turn);
        }
        let may_stop = (0..self.honest).filter(|&it| !self.serves(it)).count() < 2;
        match self.rng.index(24) {
            0..=4 => self.offer(host),
            5..=8 => self.write_external(ADMINISTRATORS[turn]),
            9..=11 => self.publish(PUBLISHERS[turn]),
            12..=13 => {
                let set = vec![("tag".to_owned(), self.rng.u32().to_string())];
                self.world.command(host, Command::SetTags { set, unset: Vec::new() });
            }
            14 => drop(self.world.set(host, format!("k{turn}"), self.rng.u32().to_string())),
            15..=17 if may_stop => {
                let loses_disk = self.rng.chance(0.3);
                self.stop(host, loses_disk);
            }
            18 if may_stop => {
                self.history.left.insert(self.world.id(host));
                self.world.command(host, Command::Leave);
            }
            19 if may_stop && self.history.revoked.is_empty() && self.cast != Cast::Mixed => {
                self.revoke(host, (host + 1) % self.honest);
            }
            20 => self.reload(host),
            21..=22 => self.change_network(),
            _ if self.cast == Cast::Mixed => self.reload(host),
            _ => {}
        }
        Ok(())
    }

    /// Whether a host runs as a member, and does not leave.
    fn serves(&self, host: usize) -> bool {
        let stays = || !self.world.view(host).is_leaving() && !self.world.view(host).left();
        self.world.is_up(host) && self.world.is_trusted(host) && stays()
    }

    fn wall_ms(&self) -> u64 {
        self.world.clock(0).now(self.world.now()).wall_ms
    }

    /// A value that no other write has. A few large ones make a document of several leaves.
    fn value(&mut self) -> Vec<u8> {
        let bytes = if self.rng.chance(0.15) { 70_000 } else { 16 };
        let mut value = self.rng.bytes16().to_vec();
        value.resize(bytes, b'v');
        value
    }

    fn offer(&mut self, host: usize) {
        let key = [&self.world.id(host).0[..], &[b'a' + self.rng.below(3) as u8]].concat();
        self.write(host, (SERVICES.to_owned(), key));
    }

    fn write_external(&mut self, host: usize) {
        let key = vec![b'a' + self.rng.below(3) as u8];
        if self.serves(host) {
            self.write(host, (EXTERNALS.to_owned(), key));
        }
    }

    fn write(&mut self, by: usize, place: Place) {
        let value = self.rng.chance(0.8).then(|| self.value());
        let writes = vec![(place.1.clone(), value.clone())];
        let command = match place.0 == SERVICES {
            true => Command::Offer { writes },
            false => Command::Write { keyspace: place.0.clone(), writes },
        };
        let command = self.world.command(by, command);
        if !matches!(self.world.reply_to(command), Some(Err(_))) {
            self.history.writes.entry(place).or_default().push(Write { by, command, value });
        }
    }

    fn publish(&mut self, by: usize) {
        if !self.serves(by) {
            return;
        }
        let last = self.history.versions.last().map(|it| it.keys.clone()).unwrap_or_default();
        let mut keys = Vec::new();
        for at in 0..1 + self.rng.index(4) {
            let same = last.get(at).filter(|_| at > 0 && self.rng.chance(0.5)).cloned();
            keys.push(same.unwrap_or_else(|| (vec![b'a' + at as u8], self.value())));
        }
        let command = self.world.publish(by, PROTECTED, keys.clone());
        self.history.versions.push(Version { by, command, keys, may_be_lost: false });
    }

    pub(super) fn publish_last(&mut self) -> Result<(), String> {
        self.publish(PUBLISHERS[0]);
        self.history.lacks_version = false;
        self.wait(Duration::from_millis(50))?;
        let last =
            self.history.versions.last().filter(|it| is_acknowledged(&self.world, it.command));
        last.map(drop).ok_or_else(|| "agreement: the publisher cannot publish".to_owned())
    }

    /// Renews the certificate of a node. In mixed modes it also changes its mode.
    fn reload(&mut self, host: usize) {
        let requires = self.cast != Cast::Mixed || self.rng.chance(0.5);
        let trust = Trust { requires, ..self.reissued(host) };
        self.world.annotate(&format!("n{host} reloads, requires: {requires}"));
        let (view, id) = (self.world.view(host), self.world.id(host));
        let goes_back = !requires && view.is_signed(SERVICES);
        let offered = |key: u8| {
            let key = [&id.0[..], &[key]].concat();
            (key.clone(), shown(&self.world, host, &(SERVICES.to_owned(), key)))
        };
        let writes = (b'a'..=b'c').map(offered).collect();
        let reloaded = self.world.reload_trust(host, trust);
        if goes_back && reloaded.is_ok() {
            self.world.command(host, Command::Offer { writes }); // as the library does
        }
        assert!(reloaded.is_ok() || !self.serves(host) || !self.world.view(host).synced());
    }

    pub(super) fn require_everywhere(&mut self) {
        for host in 0..self.honest {
            let trust = self.world.trust(host).expect("all hosts sign").clone();
            let reloaded = self.world.reload_trust(host, Trust { requires: true, ..trust });
            reloaded.expect("a running node changes its mode");
        }
    }

    fn reissued(&self, host: usize) -> Trust {
        let old = self.world.trust(host).expect("all hosts sign");
        let new = scheme::issue(self.world.name(host), roles_of(host), self.wall_ms());
        Trust { requires: old.requires, revocations: old.revocations.clone(), ..new }
    }

    /// Revokes a host, which goes on running, in the file of another one.
    pub(super) fn revoke(&mut self, host: usize, at: usize) {
        if !self.serves(at) {
            return;
        }
        let name = self.world.name(host).to_owned();
        let mut trust = self.world.trust(at).expect("all hosts sign").clone();
        trust.revocations.extend(Revocation::issue(&scheme::authority(), &name, self.wall_ms()));
        self.world.annotate(&format!("{name} is revoked at n{at}"));
        self.world.reload_trust(at, trust).expect("a running node takes a revocation");
        self.world.set_trusted(host, false);
        self.history.excuse(host, |_, _| false);
        if ADMINISTRATORS.contains(&host) {
            self.history.on_administrator_revoked(&self.world);
        }
        self.history.lacks_version |= PUBLISHERS.contains(&host);
        self.history.revoked.insert(name);
    }

    fn stop(&mut self, host: usize, loses_disk: bool) {
        self.world.crash(host);
        if loses_disk {
            self.world.lose_disk(host);
        }
        if loses_disk || !self.world.is_durable(host) {
            let others = Vec::from_iter((0..self.honest).filter(|&it| it != host));
            let world = &self.world;
            self.history.excuse(host, |place, write| {
                others.iter().all(|&it| world.is_up(it) && shown(world, it, place) == write.value)
            });
        }
    }

    /// Starts a host that is down or revoked again, or has an administrator remove it.
    fn bring_back(&mut self, host: usize, turn: usize) -> Result<(), String> {
        let (name, by) = (self.world.name(host).to_owned(), ADMINISTRATORS[turn]);
        if self.serves(by) && self.rng.chance(0.25) {
            let prune = self.rng.chance(0.5);
            *self.history.renewals.entry(host).or_default() += u32::from(prune);
            self.history.removed.insert(name.clone());
            self.world.annotate(&format!("n{by} removes {name}, prune: {prune}"));
            self.world.command(by, Command::ForceLeave { name, prune });
            return Ok(());
        }
        self.start(host)
    }

    fn start(&mut self, host: usize) -> Result<(), String> {
        if !self.world.is_trusted(host) {
            self.stop(host, true);
            self.world.set_trust_at_start(host, self.reissued(host));
            self.world.set_trusted(host, true);
        }
        let is_new = !self.world.is_durable(host) || self.world.disk(host).pairs().is_empty();
        let others = (0..self.honest).filter(|&it| it != host && !self.world.is_up(it));
        let has_moved = others.take(1).filter(|_| self.rng.chance(0.5)).last();
        if let Some(other) = has_moved {
            self.world.annotate(&format!("n{host} and n{other} swap their addresses"));
            self.world.swap_addresses(host, other);
            *self.history.renewals.entry(host).or_default() += 1;
            *self.history.renewals.entry(other).or_default() += 1;
        }
        // A refusal of its identity is believed once after a restart.
        *self.history.renewals.entry(host).or_default() += u32::from(!is_new);
        let all = Vec::from_iter((0..self.world.len()).filter(|&it| it != host));
        let asks_liar = self.cast == Cast::WithLiar && self.rng.chance(0.3);
        if is_new && (asks_liar || self.is_split) {
            // It may learn of no member that has its earlier document, and then replaces that.
            self.history.excuse(host, |_, _| false);
        }
        self.world.set_join(host, if asks_liar { &all[all.len() - 1..] } else { &all });
        self.world.restart(host);
        if asks_liar {
            self.wait(Duration::from_millis(700))?;
            self.world.set_join(host, &all);
            self.world.join(host, &all);
        }
        Ok(())
    }

    fn change_network(&mut self) {
        self.world.net.clear_faults();
        self.is_split = false;
        match self.rng.index(4) {
            0 => {
                let side = Vec::from_iter((0..self.world.len()).filter(|_| self.rng.chance(0.4)));
                self.world.annotate(&format!("{side:?} are split off"));
                self.world.split_off(side);
                self.is_split = true;
            }
            1 => {
                let lossy = Conditions { loss: 0.2, duplication: 0.05, ..Conditions::lan() };
                self.world.annotate("packets are lost");
                for (a, b) in (0..self.honest).flat_map(|a| (0..a).map(move |b| (a, b))) {
                    self.world.net.set_link(a, b, lossy);
                    self.world.net.set_link(b, a, lossy);
                }
            }
            _ => self.world.annotate("the network is sound"),
        }
    }

    /// Ends all faults, and starts all hosts.
    pub(super) fn heal(&mut self) -> Result<(), String> {
        self.world.annotate("all faults end");
        self.world.net.clear_faults();
        self.is_split = false;
        self.wait(Duration::from_secs(5))?;
        for host in 0..self.honest {
            if self.world.is_up(host) && self.world.is_trusted(host) && !self.serves(host) {
                self.stop(host, false);
            }
            if !self.serves(host) {
                self.start(host)?;
            }
        }
        Ok(())
    }
}
