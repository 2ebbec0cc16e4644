//! Applies the actions of a scenario to the world, and undoes them.

use std::fmt::Write as _;

use tidings_proto::Time;
use tidings_proto::io::{Command, Reply};
use tidings_sim::firewall::{FirewallRule, Hosts};
use tidings_sim::setup::noise;
use tidings_sim::world::World;

use super::action::{ActionKind, Actor, Clock, Fill};
use super::clients;
use super::history::KeyName;
use super::liar::Liar;
use super::play::{Churning, CommandSubject, PendingCommand, Runner, Step, Undo};
use super::selection::Selection;
use super::tracker::Evidence;

/// Maximum number of nodes that a line names.
const NAMED_MAX: usize = 6;

impl Runner<'_> {
    pub(super) fn act(&mut self, index: usize, n: u64) {
        let action = &self.scenario.actions[index];
        let now = self.world.now();
        if let Some(every) = action.every
            && now + every <= Time::ZERO + action.until
        {
            self.at(now + every, Step::Act(index, n + 1));
        }
        let undo = self.execute(index, n);
        if let (Some(lasts), Some(undo)) = (action.lasts, undo) {
            self.at(now + lasts, Step::Undo(undo));
        }
    }

    /// Starts the action. Returns how to undo it.
    fn execute(&mut self, index: usize, n: u64) -> Option<Undo> {
        let action = &self.scenario.actions[index];
        let line = action.line;
        match &action.what {
            ActionKind::Write { by, keyspace, key, value } => {
                self.write(line, by, key_name(keyspace, key, n), Some(fill(value, n)));
            }
            ActionKind::Delete { by, keyspace, key } => {
                self.write(line, by, key_name(keyspace, key, n), None);
            }
            ActionKind::Read { by, keyspace, key } => {
                self.read(line, by, &key_name(keyspace, key, n));
            }
            ActionKind::Event { by, name, payload } => self.emit_event(line, by, name, payload),
            ActionKind::Tag { by, set } => self.tag(line, by, set),
            ActionKind::Offer { who, instances } => self.offer(line, who, *instances),
            ActionKind::Deploy { by, instances } => self.deploy(line, by, *instances),
            ActionKind::Replace { who, farewell } => self.replace(line, who, *farewell),
            ActionKind::Withhold(who) => return Some(self.withhold(line, who)),
            ActionKind::Crash(who) => return self.stop(line, "crash", who),
            ActionKind::Destroy(who) => return self.stop(line, "destroy", who),
            ActionKind::Leave(who) => return self.leave(line, who),
            ActionKind::Restart(who) => {
                let down = self.draw(who, |w, h| !w.is_up(h));
                self.restart(line, "restart", &down);
            }
            ActionKind::Join(who) => {
                let down = self.draw(who, |w, h| !w.is_up(h));
                self.restart(line, "join", &down);
            }
            ActionKind::Pause(who) | ActionKind::Suspend(who) => {
                let suspend = matches!(action.what, ActionKind::Suspend(_));
                let who = self.draw(who, runs);
                let stop = if suspend { World::suspend } else { World::pause };
                who.iter().for_each(|&h| stop(&mut self.world, h));
                self.log_nodes(line, action.verb, &who, "");
                return Some(Undo::Resume(who));
            }
            ActionKind::Resume(who) => {
                let who = self.draw(who, |_, _| true);
                self.undo(Undo::Resume(who.clone()));
                self.log_nodes(line, "resume", &who, "");
            }
            _ => return self.inject_fault(index),
        }
        None
    }

    /// Faults of machines and of the network.
    fn inject_fault(&mut self, index: usize) -> Option<Undo> {
        let action = &self.scenario.actions[index];
        let line = action.line;
        match &action.what {
            ActionKind::Slow { who, service } => {
                let who = self.draw(who, |_, _| true);
                who.iter().for_each(|&h| self.world.set_service_time(h, *service));
                self.log_nodes(line, "slow", &who, &format!(" {service:?} an input"));
                Some(Undo::Service(who))
            }
            ActionKind::Clock { who, change } => self.adjust_clocks(line, who, *change),
            ActionKind::Disk(who) => {
                let who = self.draw(who, |_, _| true);
                who.iter().for_each(|&h| self.world.disk_mut(h).failing = true);
                self.log_nodes(line, "disk fails:", &who, "");
                Some(Undo::Disk(who))
            }
            ActionKind::Split(sides) => Some(self.split(line, sides)),
            ActionKind::Cut { from, to, both, datagrams, streams } => {
                self.cut(line, from, to, *both, *datagrams, *streams)
            }
            ActionKind::Lossy { who, sent, received } => {
                let who = self.draw(who, |_, _| true);
                who.iter().for_each(|&h| self.world.net.set_host_loss(h, *sent, *received));
                self.log_nodes(line, "lossy", &who, &format!(" {sent} sent, {received} received"));
                Some(Undo::Lossy(who))
            }
            ActionKind::Network(conditions) => {
                self.world.net.conditions = *conditions;
                self.log_action(line, "network changes".to_owned());
                Some(Undo::Network)
            }
            ActionKind::Churn { who, rate, down } => {
                let who = self.draw(who, |_, _| true);
                self.log_nodes(line, "churn", &who, &format!(" {rate} a second"));
                let index = self.churns.len();
                self.churns.push(Churning { who, rate: *rate, down: *down, line, on: true });
                self.at(self.world.now(), Step::Churn(index));
                Some(Undo::Churn(index))
            }
            ActionKind::Lie { who, lie, rate, victims } => {
                let who = self.draw(who, |_, _| true);
                let victims = self.draw(victims, |_, _| true);
                self.log_nodes(line, "lies:", &who, &format!(" {lie:?} {rate} a second"));
                let index = self.liars.len();
                self.liars.push(Liar::new(who, victims, *lie, *rate));
                self.listen();
                self.at(self.world.now(), Step::Lie(index));
                Some(Undo::Lie(index))
            }
            _ => {
                self.world.net.heal();
                self.timeline_recorder.heal_all();
                self.log_action(line, "heal".to_owned());
                None
            }
        }
    }

    pub(super) fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Restart(who) => {
                let down: Vec<usize> = who.into_iter().filter(|&h| !self.world.is_up(h)).collect();
                self.restart(0, "restart", &down);
            }
            Undo::Resume(who) => {
                for host in who {
                    if self.world.is_up(host) && self.world.is_paused(host) {
                        self.world.resume(host);
                    }
                }
            }
            Undo::Service(who) => {
                who.iter().for_each(|&h| self.world.set_service_time(h, Default::default()));
            }
            Undo::StepBack(who, ms) => {
                who.iter().for_each(|&h| self.world.clock_mut(h).step_wall(-ms));
            }
            Undo::Drift(who) => {
                let now = self.world.now();
                who.iter().for_each(|&h| self.world.clock_mut(h).set_drift(now, 0));
            }
            Undo::Disk(who) => {
                who.iter().for_each(|&h| self.world.disk_mut(h).failing = false);
            }
            Undo::RemoveFirewallRules(firewall_rules) => {
                for rule in firewall_rules {
                    self.world.net.remove_firewall_rule(rule);
                    self.timeline_recorder.heal(rule);
                }
                self.log_action(0, "heal".to_owned());
            }
            Undo::Lossy(who) => {
                who.iter().for_each(|&h| self.world.net.set_host_loss(h, 0.0, 0.0));
            }
            Undo::Withhold(who) => {
                who.iter().for_each(|&host| self.world.set_withholding(host, false));
            }
            Undo::Network => self.world.net.conditions = self.scenario.conditions,
            Undo::Churn(index) => self.churns[index].on = false,
            Undo::Lie(index) => {
                self.liars[index].on = false;
                self.listen();
            }
        }
    }

    // Users.

    /// A node that can act: one of those named, or any that runs.
    pub(super) fn actor(&mut self, by: &Actor) -> Option<usize> {
        let candidates = match by {
            Some(who) => self.draw(who, runs),
            None => (0..self.world.len()).filter(|&h| runs(&self.world, h)).collect(),
        };
        self.skipped += u64::from(candidates.is_empty());
        (!candidates.is_empty()).then(|| candidates[self.rng.index(candidates.len())])
    }

    fn emit_event(&mut self, line: usize, by: &Actor, name: &str, payload: &str) {
        let Some(host) = self.actor(by) else {
            return self.log_action(line, format!("event {name}: no node is running"));
        };
        let payload = payload.as_bytes().to_vec();
        let command = Command::Emit { name: name.to_owned(), payload };
        self.ask(line, host, command, CommandSubject::Event { name: name.to_owned() });
    }

    fn tag(&mut self, line: usize, by: &Actor, set: &[(String, String)]) {
        let what: Vec<String> = set.iter().map(|(k, v)| format!("{k}={v}")).collect();
        let what = what.join(" ");
        let Some(host) = self.actor(by) else {
            return self.log_action(line, format!("tag {what}: no node is running"));
        };
        let command = Command::SetTags { set: set.to_vec(), unset: Vec::new() };
        self.ask(line, host, command, CommandSubject::Tag { what });
    }

    pub(super) fn ask(
        &mut self,
        line: usize,
        host: usize,
        command: Command,
        about: CommandSubject,
    ) {
        let what = about.describe();
        self.log_action(line, format!("{what} by {}", self.world.name(host)));
        let at = self.world.now();
        let command = self.world.command(host, command);
        self.asked.push(PendingCommand { command, host, at, about });
        self.take_answers();
    }

    /// Reads the answers of commands, which name the updates to follow from now on.
    pub(super) fn take_answers(&mut self) {
        let mut waiting = Vec::new();
        for asked in std::mem::take(&mut self.asked) {
            let Some(answer) = self.world.reply_to(asked.command).cloned() else {
                waiting.push(asked);
                continue;
            };
            match answer {
                Ok(reply) => self.answered(asked, &reply),
                Err(why) => {
                    self.refused += 1;
                    let (what, name) = (asked.about.describe(), self.world.name(asked.host));
                    self.log_action(0, format!("{what} by {name} is refused: {why}"));
                }
            }
        }
        self.asked.append(&mut waiting);
    }

    fn answered(&mut self, asked: PendingCommand, reply: &Reply) {
        let PendingCommand { host, at, about, .. } = asked;
        let what = about.describe();
        match (about, reply) {
            (CommandSubject::Write(write), Reply::Written { dots, timestamp }) => {
                self.written(host, at, write, (dots[0], *timestamp));
            }
            (CommandSubject::Event { .. }, Reply::Sent { seq }) => {
                let evidence = Evidence::User { origin: self.world.id(host), seq: *seq };
                self.tracker.follow(&self.world, "event", what, host, at, evidence);
            }
            (CommandSubject::Tag { .. }, _) if self.world.is_up(host) => {
                let me = self.world.view(host).me();
                let evidence = Evidence::Member { id: me.id, incarnation: me.incarnation };
                self.tracker.follow(&self.world, "tag", what, host, at, evidence);
            }
            (CommandSubject::Leave, _) if self.world.is_up(host) => {
                // The node was asked to leave, so its process ends after its last packet.
                self.end_after_leave(host);
            }
            (CommandSubject::Replacement, _) if self.world.is_up(host) => {
                self.end_after_leave(host);
                self.at(self.world.now(), Step::StartSuccessor(host));
            }
            _ => {}
        }
    }

    // Processes.

    fn stop(&mut self, line: usize, how: &'static str, who: &Selection) -> Option<Undo> {
        let who = self.draw(who, World::is_up);
        let end = if how == "destroy" { World::destroy } else { World::crash };
        for &host in &who {
            self.ends(host, how, end);
        }
        self.log_nodes(line, how, &who, "");
        Some(Undo::Restart(who))
    }

    fn leave(&mut self, line: usize, who: &Selection) -> Option<Undo> {
        let who = self.draw(who, runs);
        for &host in &who {
            let at = self.world.now();
            self.ends(host, "leave", |_, _| {});
            let command = self.world.command(host, Command::Leave);
            self.asked.push(PendingCommand { command, host, at, about: CommandSubject::Leave });
        }
        self.log_nodes(line, "leave", &who, "");
        Some(Undo::Restart(who))
    }

    pub(super) fn restart(&mut self, line: usize, what: &str, who: &[usize]) {
        for &host in who {
            let at = self.world.now();
            self.world.restart(host);
            let me = self.world.view(host).me();
            self.tracker.returns(me.id);
            self.catalog.on_return(me.id);
            let evidence = Evidence::Member { id: me.id, incarnation: me.incarnation };
            let name = self.world.name(host).to_owned();
            self.tracker.follow(&self.world, "join", name, host, at, evidence);
        }
        if !who.is_empty() {
            self.log_nodes(line, what, who, "");
        }
    }

    /// Crashes one node of a churn, if it is running.
    pub(super) fn churn(&mut self, index: usize) {
        let churn = &self.churns[index];
        if !churn.on {
            return;
        }
        let (line, now) = (churn.line, self.world.now());
        let (back, next) =
            (now + churn.down, now + std::time::Duration::from_secs_f64(1.0 / churn.rate));
        let up: Vec<usize> = churn.who.iter().copied().filter(|&h| self.world.is_up(h)).collect();
        if !up.is_empty() {
            let host = up[self.rng.index(up.len())];
            self.ends(host, "crash", World::crash);
            self.log_nodes(line, "churn: crash", &[host], "");
            self.at(back, Step::Undo(Undo::Restart(vec![host])));
        }
        self.at(next, Step::Churn(index));
    }

    // Machines and wires.

    fn adjust_clocks(&mut self, line: usize, who: &Selection, change: Clock) -> Option<Undo> {
        let who = self.draw(who, |_, _| true);
        self.log_nodes(line, "clock", &who, &format!(" {change:?}"));
        let now = self.world.now();
        match change {
            Clock::Step(ms) => {
                who.iter().for_each(|&h| self.world.clock_mut(h).step_wall(ms));
                Some(Undo::StepBack(who, ms))
            }
            Clock::Skew(ms) => {
                for host in who {
                    let by = self.rng.below(2 * ms as u64 + 1) as i64 - ms;
                    self.world.clock_mut(host).step_wall(by);
                }
                None
            }
            Clock::Drift(ppm) => {
                who.iter().for_each(|&h| self.world.clock_mut(h).set_drift(now, ppm));
                Some(Undo::Drift(who))
            }
        }
    }

    fn split(&mut self, line: usize, sides: &[Selection]) -> Undo {
        let mut side_of = vec![0; self.world.len()];
        for (side, who) in sides.iter().enumerate() {
            let who = self.draw(who, |_, _| true);
            who.into_iter().for_each(|host| side_of[host] = side as u16 + 1);
        }

        let size = |side: &u16| side_of.iter().filter(|other| *other == side).count();
        let largest = (0..=sides.len() as u16).rev().max_by_key(size);
        let outside = (0..side_of.len()).filter(|&host| Some(side_of[host]) != largest).collect();

        let rule = self.world.net.add_firewall_rule(FirewallRule::Sides(side_of));
        self.timeline_recorder.partition(rule, outside);
        self.log_action(line, "split".to_owned());
        Undo::RemoveFirewallRules(vec![rule])
    }

    fn cut(
        &mut self,
        line: usize,
        from: &Selection,
        to: &Selection,
        both: bool,
        datagrams: bool,
        streams: bool,
    ) -> Option<Undo> {
        let (from, to) = (self.draw(from, |_, _| true), self.draw(to, |_, _| true));
        let ways = if both { 2 } else { 1 };
        let set = |hosts: &[usize]| Hosts::from_iter(hosts.iter().copied());
        let firewall_rules = [(&from, &to), (&to, &from)].into_iter().take(ways).map(|(a, b)| {
            self.world.net.add_firewall_rule(FirewallRule::OneWay {
                from: set(a),
                to: set(b),
                datagrams,
                streams,
            })
        });
        let firewall_rules: Vec<_> = firewall_rules.collect();
        if datagrams && streams {
            self.timeline_recorder.partition(firewall_rules[0], from.clone());
        }
        let transport = match (datagrams, streams) {
            (true, false) => " (datagrams)",
            (false, true) => " (streams)",
            _ => "",
        };
        let direction = if both { "and back" } else { "one way" };
        self.log_nodes(
            line,
            "cut",
            &from,
            &format!(" to {} nodes {direction}{transport}", to.len()),
        );
        Some(Undo::RemoveFirewallRules(firewall_rules))
    }

    pub(super) fn draw(&mut self, who: &Selection, fits: fn(&World, usize) -> bool) -> Vec<usize> {
        let world = &self.world;
        who.draw(&mut self.rng, |host| fits(world, host))
    }

    pub(super) fn log_nodes(&mut self, line: usize, what: &str, who: &[usize], more: &str) {
        let mut text = format!("{what} ");
        let names: Vec<&str> = who.iter().take(NAMED_MAX).map(|&h| self.world.name(h)).collect();
        text.push_str(if names.is_empty() { "no node" } else { "" });
        text.push_str(&names.join(", "));
        if who.len() > NAMED_MAX {
            let _ = write!(text, " and {} more", who.len() - NAMED_MAX);
        }
        text.push_str(more);
        self.log_action(line, text);
    }
}

impl CommandSubject {
    fn describe(&self) -> String {
        match self {
            CommandSubject::Write(write) => clients::describe(write),
            CommandSubject::Declare { keyspace } => format!("declare {keyspace}"),
            CommandSubject::Event { name } => format!("event {name}"),
            CommandSubject::Tag { what } => format!("tag {what}"),
            CommandSubject::Offer => "offer".to_owned(),
            CommandSubject::Leave | CommandSubject::Replacement => "leave".to_owned(),
        }
    }
}

/// Whether a node accepts commands.
pub(super) fn runs(world: &World, host: usize) -> bool {
    world.is_up(host) && !world.is_paused(host) && !world.view(host).left()
}

/// Replaces `{n}` with the number of earlier repetitions.
fn numbered(text: &str, n: u64) -> String {
    text.replace("{n}", &n.to_string())
}

fn key_name(keyspace: &str, key: &str, n: u64) -> KeyName {
    KeyName { keyspace: keyspace.to_owned(), key: numbered(key, n) }
}

fn fill(value: &Fill, n: u64) -> Vec<u8> {
    match value {
        Fill::Text(text) => numbered(text, n).into_bytes(),
        // Starts with the number, so that no two values are equal. The rest is noise, or compression
        // would hide the size that the scenario has asked for.
        Fill::Bytes(bytes) => {
            n.to_le_bytes().into_iter().chain(noise(n, *bytes)).take(*bytes).collect()
        }
    }
}
