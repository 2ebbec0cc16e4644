//! How tests act on a world and read its state.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tidings_proto::io::{Command, CommandError, CommandId, Contribution, Input, Reply};
use tidings_proto::node::EntryView;
use tidings_proto::{Config, Node, NodeId, Time, View};

use crate::host::{BytesSent, Traffic};
use crate::observe::{Observed, Spread, Topic};
use crate::world::World;

impl World {
    pub fn command(&mut self, host: usize, command: Command) -> CommandId {
        assert!(self.hosts[host].running(), "{} does not run", self.hosts[host].name);
        self.commands += 1;
        let id = CommandId(self.commands);
        // A signed write has no dot, so the rules for dots cannot follow it.
        if matches!(&command, Command::Write { keyspace, .. } | Command::Update { keyspace, .. }
            if !self.view(host).is_signed(keyspace))
        {
            self.seen.pending.insert(id, (host, command.clone()));
        }
        let joined = match &command {
            Command::Join { addrs, retry: true } => {
                addrs.iter().filter_map(|&addr| self.host_at(addr)).collect()
            }
            _ => Vec::new(),
        };
        let attempts = self.attempts_of(host, id, &command);
        self.handle(host, Input::Command { id, command });
        self.checker.attempts.made(attempts, self.seen.replies.get(&id).map(|(_, reply)| reply));
        if !joined.is_empty() {
            self.on_join_command(host, joined);
        }
        id
    }

    pub fn join(&mut self, host: usize, to: &[usize]) -> CommandId {
        let addrs = to.iter().map(|&t| self.hosts[t].addr).collect();
        self.command(host, Command::Join { addrs, retry: true })
    }

    pub fn write(
        &mut self,
        host: usize,
        key: impl AsRef<[u8]>,
        value: Option<impl AsRef<[u8]>>,
    ) -> CommandId {
        let value = value.map(|v| v.as_ref().to_vec());
        let writes = vec![(key.as_ref().to_vec(), value)];
        self.command(host, Command::Write { keyspace: "kv".to_owned(), writes })
    }

    pub fn set(
        &mut self,
        host: usize,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> CommandId {
        self.write(host, key, Some(value))
    }

    /// Sets a key as the library does: while the node is overloaded, time passes.
    pub fn set_patiently(&mut self, host: usize, key: &str, value: &[u8]) -> CommandId {
        let until = self.now() + Duration::from_secs(60);
        loop {
            let command = self.set(host, key, value);
            let Some(&Err(CommandError::Overloaded { retry_after, .. })) = self.reply_to(command)
            else {
                return command;
            };
            assert!(self.now() < until, "the write of {key:?} has waited for a minute");
            self.run_for(retry_after);
        }
    }

    /// Sets a key that expires.
    pub fn set_for(
        &mut self,
        host: usize,
        key: &str,
        value: &str,
        lifetime: Duration,
    ) -> CommandId {
        let (keyspace, writes) = ("kv".to_owned(), vec![(key.into(), Some(value.into()))]);
        let lifetime = Some(lifetime);
        self.command(host, Command::WriteWith { keyspace, writes, lifetime, client_flags: 0 })
    }

    pub fn delete(&mut self, host: usize, key: impl AsRef<[u8]>) -> CommandId {
        self.write(host, key, None::<&[u8]>)
    }

    /// Changes the settings of a running node and of later processes on its host. Returns the error
    /// of the node, if any.
    pub fn configure(&mut self, host: usize, config: Config) -> Result<(), CommandError> {
        let command = Command::Configure { config: Box::new(config.clone()) };
        let command = self.command(host, command);
        match self.reply_to(command).expect("settings are answered at once") {
            Ok(_) => self.hosts[host].config = config,
            Err(error) => return Err(error.clone()),
        }
        Ok(())
    }

    pub fn emit(&mut self, host: usize, name: &str, payload: &[u8]) -> CommandId {
        self.command(host, Command::Emit { name: name.to_owned(), payload: payload.to_vec() })
    }

    /// Sets a number of an aggregate that is withdrawn after its lifetime.
    pub fn contribute_for(&mut self, host: usize, name: &str, value: f64, lifetime: Duration) {
        let own = Contribution { value, quantiles: false };
        self.command(host, Command::Contribute { name: name.to_owned(), own: Some(own) });
        self.drive(host, |node, _, _| node.limit_contribution(name, own, lifetime));
    }

    /// Tells a node that all the members which it misses are gone for good.
    pub fn force_leave_failed(&mut self, host: usize) -> Vec<String> {
        let failed = self.drive(host, |node, now, out| node.stop_counting_absent(now, out));
        let failed = failed.expect("the node runs, and may remove members");
        for name in &failed {
            self.command(host, Command::ForceLeave { name: name.clone(), prune: false });
        }
        self.tick(host);
        failed
    }

    /// Makes the process check its timers now.
    pub fn tick(&mut self, host: usize) {
        self.handle(host, Input::Tick);
    }

    pub fn reply_to(&self, command: CommandId) -> Option<&Result<Reply, CommandError>> {
        self.seen.replies.get(&command).map(|(_, result)| result)
    }

    pub fn entry(&self, host: usize, key: impl AsRef<[u8]>) -> Option<EntryView> {
        self.view(host).entry("kv", key.as_ref())
    }

    pub fn get(&self, host: usize, key: impl AsRef<[u8]>) -> Option<Vec<u8>> {
        self.entry(host, key).and_then(|e| e.value).map(|v| v.to_vec())
    }

    pub fn view(&self, host: usize) -> View<'_> {
        self.node(host).view()
    }

    pub fn node(&self, host: usize) -> &Node {
        let h = &self.hosts[host];
        h.node.as_ref().unwrap_or_else(|| panic!("{} does not run", h.name))
    }

    pub fn is_up(&self, host: usize) -> bool {
        self.hosts[host].node.is_some()
    }

    /// The hosts with a running process, in order.
    pub fn up(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.hosts.len()).filter(|&h| self.is_up(h))
    }

    /// The number of scheduled events.
    pub fn scheduled(&self) -> usize {
        self.queue.len()
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    pub fn id(&self, host: usize) -> NodeId {
        self.hosts[host].id
    }

    pub fn name(&self, host: usize) -> &str {
        &self.hosts[host].name
    }

    /// The name of the cluster that this host's processes belong to.
    pub fn cluster(&self, host: usize) -> &str {
        &self.hosts[host].config.cluster
    }

    /// Whether the host handles an input at once instead of queueing it.
    pub fn is_responsive(&self, host: usize) -> bool {
        let h = &self.hosts[host];
        h.node.is_some() && !h.queues_input()
    }

    /// Whether processes of this host keep their state on disk.
    pub fn is_durable(&self, host: usize) -> bool {
        self.hosts[host].config.durable
    }

    pub fn life(&self, host: usize) -> u64 {
        self.hosts[host].life
    }

    pub fn service_time(&self, host: usize) -> Duration {
        self.hosts[host].service
    }

    pub fn addr(&self, host: usize) -> SocketAddr {
        self.hosts[host].addr
    }

    pub fn host_named(&self, name: &str) -> Option<usize> {
        self.hosts.iter().position(|h| h.name == name)
    }

    pub fn traffic(&self, host: usize) -> Traffic {
        self.hosts[host].traffic
    }

    /// What this host sent its bytes for, summed over all its processes.
    pub fn bytes_by_cause(&self, host: usize) -> BytesSent {
        let h = &self.hosts[host];
        let mut spent = h.spent;
        if let Some(node) = &h.node {
            spent += BytesSent::of(node.stats());
        }
        spent
    }

    /// The size of the largest datagram that this host has sent.
    pub fn largest_datagram(&self, host: usize) -> usize {
        self.hosts[host].largest_datagram
    }

    /// Resets [`World::first_sent_to`], which then records the next datagram to this host, even if
    /// it gets lost.
    pub fn await_send_to(&mut self, host: usize) {
        self.hosts[host].first_sent_to = None;
    }

    pub fn first_sent_to(&self, host: usize) -> Option<Time> {
        self.hosts[host].first_sent_to
    }

    pub fn seen(&self) -> &Observed {
        &self.seen
    }

    pub fn track(&mut self, topic: Topic) {
        self.seen.track(topic, self.now);
    }

    pub fn untrack(&mut self, topic: &Topic) -> Spread {
        self.seen.untrack(topic).expect("the topic was tracked")
    }

    /// Adds a line to the text of the trace.
    pub fn annotate(&mut self, line: &str) {
        self.trace.note(self.now, format_args!("# {line}"));
    }

    pub fn trace_hash(&self) -> u128 {
        self.trace.hash()
    }

    pub fn trace_lines(&mut self) -> Vec<String> {
        self.trace.take_lines()
    }

    /// The violations of rules so far, one per line.
    pub fn violations(&self) -> &[String] {
        self.checker.violations()
    }

    /// The hosts whose process runs and has not left the cluster.
    pub fn members(&self) -> impl Iterator<Item = usize> + '_ {
        self.up().filter(|&host| !self.view(host).left())
    }

    /// Whether every running node lists as many live members as run in its cluster.
    pub fn all_see_own_cluster(&self) -> bool {
        let mut running: BTreeMap<&str, usize> = BTreeMap::new();
        for host in self.members() {
            *running.entry(self.cluster(host)).or_default() += 1;
        }
        self.members().all(|h| self.view(h).counts().0 == running[self.cluster(h)])
    }

    /// Whether every running node lists exactly `n` live members.
    pub fn all_see_alive(&self, n: usize) -> bool {
        self.up().all(|h| self.view(h).alive() == n)
    }
}
