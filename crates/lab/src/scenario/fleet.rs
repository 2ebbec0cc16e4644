//! Applies the actions of a fleet: services, their deployments, new hosts and withholding relays.

use tidings_proto::io::Command;
use tidings_sim::services::{Deployment, REGISTER_EVERY};
use tidings_sim::world::World;

use super::action::{Actor, Farewell};
use super::execute::runs;
use super::play::{CommandSubject, PendingCommand, Runner, Step, Undo};
use super::selection::Selection;
use super::tracker::Evidence;

impl Runner<'_> {
    pub(super) fn offer(&mut self, line: usize, who: &Selection, instances: usize) {
        let who = self.draw(who, |_, _| true);
        who.iter().for_each(|&host| self.catalog.services.add(host, instances));
        self.log_nodes(line, "offer", &who, &format!(": {instances} instances each"));
    }

    pub(super) fn deploy(&mut self, line: usize, by: &Actor, instances: usize) {
        let named = by.as_ref().map(|who| self.draw(who, runs));
        let is_named = |host| named.as_ref().is_none_or(|hosts| hosts.contains(&host));

        self.catalog.before_deployment(&self.world);
        let Some(change) = self.catalog.services.deploy(&mut self.world, is_named, instances)
        else {
            return self.log_action(line, "deploy: no running node offers services".to_owned());
        };

        self.log_nodes(line, "deploy by", &[change.host], "");
        self.await_answer(&change);
        self.follow_change("deploy", change);
    }

    pub(super) fn tend_services(&mut self) {
        for registration in self.catalog.services.register(&mut self.world) {
            self.await_answer(&registration);

            // Those before the first deployment only fill the catalog, all at the same moment.
            if self.catalog.has_changed() {
                self.follow_change("register", registration);
            }
        }

        self.catalog.look(&self.world);
        self.at(self.world.now() + REGISTER_EVERY, Step::TendServices);
    }

    pub(super) fn replace(&mut self, line: usize, who: &Selection, farewell: Farewell) {
        let who = self.draw(who, |world, host| runs(world, host) && !world.view(host).is_leaving());
        self.log_nodes(line, "replace", &who, "");

        for host in who {
            let at = self.world.now();
            match farewell {
                Farewell::Leave => {
                    self.ends(host, "leave", |_, _| {});
                    let command = self.world.command(host, Command::Leave);
                    let about = CommandSubject::Replacement;
                    self.asked.push(PendingCommand { command, host, at, about });
                }
                Farewell::Vanish => {
                    self.ends(host, "vanish", World::crash);
                    self.start_successor(host);
                }
            }
        }
    }

    pub(super) fn start_successor(&mut self, host: usize) {
        // Another action may have restarted the process since it has left.
        if self.world.is_up(host) {
            self.ends(host, "vanish", World::crash);
        }

        // No name in a file has a dot, so this one is new.
        self.replacements += 1;
        let name = format!("{}.{}", self.scenario.node_specs.members[host].name, self.replacements);
        self.world.replace_machine(host, &name);
        if self.scenario.signs {
            self.world.certify(host, &[]);
        }
        if self.scenario.join_through.contains(&host) {
            self.set_seeds();
        }

        self.restart(0, "join", &[host]);
    }

    pub(super) fn withhold(&mut self, line: usize, who: &Selection) -> Undo {
        let who = self.draw(who, |_, _| true);
        who.iter().for_each(|&host| self.world.set_withholding(host, true));
        self.log_nodes(line, "withhold", &who, "");
        Undo::Withhold(who)
    }

    fn await_answer(&mut self, &Deployment { command, host, at, .. }: &Deployment) {
        self.asked.push(PendingCommand { command, host, at, about: CommandSubject::Offer });
    }

    fn follow_change(&mut self, kind: &'static str, change: Deployment) {
        self.catalog.on_change(&self.world);
        let what = format!("{kind} services");
        let evidence = Evidence::Service(change.instance);
        self.tracker.follow(&self.world, kind, what, change.host, change.at, evidence);
    }
}
