//! Computes values such as sums and means over all members by gossip. In each round the node
//! exchanges all aggregates with one random peer, and repeats requests that were not answered.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::aggregation::message::{AverageExchange, Component};
use crate::aggregation::tally::{Outcome, Tally, rounds_of_epoch};
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::config::Config;
use crate::flow::budget::Traffic;
use crate::io::{CommandError, CommandId, Contribution, Reply};
use crate::limits::{AGGREGATE_NAME_BYTES_MAX, AGGREGATE_VALUE_MAX, AGGREGATES_MAX};
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Usage;
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::replica::Replica;
use crate::node::swim::Swim;
use crate::peers;
use crate::wire::frame::kind;

/// Unanswered requests repeated per round, for each component of an aggregate.
const RETRIES_PER_ROUND: usize = 2;
/// The number of epochs for which a result is kept if this node does not contribute and no member
/// sends anything about the aggregate.
const EPOCHS_KEPT: u32 = 10;

#[derive(Debug)]
pub(crate) struct Aggregates {
    tallies: BTreeMap<Box<str>, Tally>,
    rng: Rng,
    next: Time,
}

impl Aggregates {
    pub(crate) fn new(seed: &[u8; 32]) -> Aggregates {
        let rng = Rng::fork(seed, "aggregates");
        Aggregates { tallies: BTreeMap::new(), rng, next: Time::NEVER }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.next
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage::of("aggregates", self.tallies.len(), AGGREGATES_MAX)
    }

    /// Removes the contribution of a member that has failed or left.
    pub(crate) fn on_member_down(&mut self, peer: NodeId) {
        self.tallies.values_mut().for_each(|tally| tally.remove_peer(peer));
    }

    pub(crate) fn on_new_settings(&mut self, older: &Config, env: &mut Env) {
        if env.config.aggregate_interval < older.aggregate_interval {
            env.shorten(&mut self.next, env.config.aggregate_interval);
        }
    }

    /// The current estimate of an aggregate.
    pub(crate) fn outcome(&self, name: &str, population: usize, now: Time) -> Option<Outcome> {
        Some(self.tallies.get(name).filter(|tally| !tally.is_empty())?.outcome(population, now))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.tallies.iter().filter(|(_, tally)| !tally.is_empty()).map(|(name, _)| &**name)
    }
}

/// The aggregates component, and what it uses of the others.
pub(crate) struct AggregatesCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a Swim,
    pub replica: &'a Replica,
    pub aggregates: &'a mut Aggregates,
}

impl AggregatesCx<'_> {
    fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.replica)
    }

    pub(crate) fn contribute(
        &mut self,
        command: CommandId,
        name: String,
        own: Option<Contribution>,
    ) {
        let now = self.env.now.mono;
        let result = self.may_contribute(&name, own).map(|()| {
            match self.aggregates.tallies.get_mut(name.as_str()) {
                Some(tally) => {
                    let first = tally.own().is_none() && own.is_some();
                    tally.contribute(own);
                    if first {
                        // Other members may have started newer epochs that this node did not hear
                        // of.
                        let (epoch, size) = (tally.epoch() + 1, self.swim.table().live().len() + 1);
                        tally.next(epoch, self.env.id, size, now);
                    }
                }
                None if own.is_some() => {
                    let tally = Tally::new(own, 1, self.env.id, now);
                    self.aggregates.tallies.insert(name.into(), tally);
                }
                None => {}
            }
            self.aggregates.next = self.aggregates.next.min(now);
            Reply::Done
        });
        self.env.reply(command, result);
    }

    pub(crate) fn limit(&mut self, name: &str, own: Contribution, lifetime: Duration) {
        // After a refusal, an earlier value still counts, and keeps its own lifetime.
        if let Some(tally) = self.aggregates.tallies.get_mut(name)
            && tally.own() == Some(own)
        {
            tally.limit(lifetime, self.env.now.mono);
        }
    }

    fn may_contribute(&self, name: &str, own: Option<Contribution>) -> Result<(), CommandError> {
        let refuse = |expected| CommandError::Aggregate { name: name.to_owned(), expected };
        if name.is_empty() || name.len() > AGGREGATE_NAME_BYTES_MAX {
            return Err(refuse("a name of 1 to 64 bytes"));
        }
        let Some(own) = own else { return Ok(()) };
        if !(-AGGREGATE_VALUE_MAX..=AGGREGATE_VALUE_MAX).contains(&own.value) {
            return Err(refuse("a finite number from -1e150 to 1e150"));
        }
        let tallies = &self.aggregates.tallies;
        match tallies.get(name).and_then(Tally::own) {
            Some(before) if before.quantiles != own.quantiles => {
                Err(refuse("the same choice of quantiles as before: withdraw it first"))
            }
            None if !tallies.contains_key(name) && tallies.len() >= AGGREGATES_MAX => {
                Err(CommandError::Full { what: "aggregates", max: AGGREGATES_MAX })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn run_timers(&mut self) {
        let now = self.env.now.mono;
        if self.aggregates.next > now {
            return;
        }
        let mut tallies = std::mem::take(&mut self.aggregates.tallies);
        let population = self.swim.table().live().len() + 1;
        tallies.retain(|_, tally| self.keep(tally, population));
        if !tallies.is_empty() && self.gossip.budget_allows(Traffic::State) {
            self.exchange_round(&mut tallies);
        }
        let interval = self.env.config.aggregate_interval;
        // A random interval lets nodes that started together drift apart, so that they do not all
        // ask the same peer at once.
        let part = 0.9 + 0.2 * self.aggregates.rng.unit();
        self.aggregates.next =
            if tallies.is_empty() { Time::NEVER } else { now + interval.mul_f64(part) };
        self.aggregates.tallies = tallies;
    }

    /// Advances an aggregate by one round. Returns false if no member has mentioned it for so long
    /// that it can be dropped.
    fn keep(&self, tally: &mut Tally, population: usize) -> bool {
        let now = self.env.now.mono;
        if tally.round(population) {
            return true;
        }
        if tally.goes_on(self.env.id) {
            tally.next(tally.epoch() + 1, self.env.id, population, now);
            return true;
        }
        tally.close(population, now);
        now.since(tally.began()) < self.aggregate_epoch() * EPOCHS_KEPT
    }

    fn exchange_round(&mut self, tallies: &mut BTreeMap<Box<str>, Tally>) {
        let mut chosen: Vec<Slot> = Vec::new();
        let table = self.swim.table();
        let is_me = |slot| table.addr(slot) == table.addr(ME);
        peers::uniform(table, 1, &mut self.aggregates.rng, is_me, &mut chosen);
        let chosen = chosen.first().map(|&slot| self.swim.table().id(slot));
        let mut asks: BTreeMap<NodeId, Vec<AverageExchange>> = BTreeMap::new();
        for (name, tally) in tallies.iter_mut().filter(|(_, tally)| tally.is_in_progress()) {
            for part in tally.parts().collect::<Vec<Component>>() {
                let again = tally.waiting(part).take(RETRIES_PER_ROUND).collect::<Vec<_>>();
                for peer in
                    chosen.into_iter().chain(again.into_iter().filter(|p| chosen != Some(*p)))
                {
                    if let Some(ask) = tally.ask(name, part, peer) {
                        asks.entry(peer).or_default().push(ask);
                    }
                }
            }
        }
        for (peer, asks) in asks {
            if let Some(slot) =
                self.swim.table().find(peer).filter(|&slot| self.swim.table().is_live(slot))
            {
                self.send_exchanges(kind::AGGREGATE, &asks, self.swim.table().addr(slot));
            }
        }
    }

    /// Packs the exchanges into as few datagrams as possible.
    fn send_exchanges(&mut self, kind: u8, exchanges: &[AverageExchange], to: SocketAddr) {
        let mut start = self.env.begin();
        let mut frames = 0;
        for exchange in exchanges {
            let before = self.env.out.bytes.len();
            exchange.put(kind, &mut self.env.out.bytes);
            if frames > 0 && self.env.out.bytes.len() - start > self.env.config.datagram_bytes {
                let frame = self.env.out.bytes.split_off(before);
                self.gossip().send(BytesFor::Aggregates, start, to);
                start = self.env.begin();
                self.env.out.bytes.extend_from_slice(&frame);
                frames = 0;
            }
            frames += 1;
        }
        self.gossip().send(BytesFor::Aggregates, start, to);
    }

    /// Answers a peer's request for an exchange.
    pub(crate) fn on_exchange_request(
        &mut self,
        asked: AverageExchange,
        sender: NodeId,
        from: SocketAddr,
    ) {
        let now = self.env.now.mono;
        let live =
            self.swim.table().find(sender).is_some_and(|slot| self.swim.table().is_live(slot));
        if !live || asked.values.is_empty() {
            return;
        }
        let population = self.swim.table().live().len() + 1;
        let full = self.aggregates.tallies.len() >= AGGREGATES_MAX;
        let tally = match self.aggregates.tallies.get_mut(&asked.name) {
            Some(tally) => tally,
            None if full => {
                self.env.stats.aggregate_limit += 1;
                return;
            }
            None => {
                self.aggregates.next = self.aggregates.next.min(now);
                let fresh = Tally::new(None, asked.epoch, self.env.id, now);
                self.aggregates.tallies.entry(asked.name.clone()).or_insert(fresh)
            }
        };
        if asked.epoch > tally.epoch() {
            tally.next(asked.epoch, self.env.id, population, now);
        }
        let answer = if asked.epoch < tally.epoch() {
            // The peer is in an older epoch. The answer tells it the current one.
            Some(AverageExchange {
                epoch: tally.epoch(),
                values: Vec::new(),
                low: None,
                high: None,
                ..asked
            })
        } else {
            tally.answer(&asked, sender)
        };
        if let Some(answer) = answer {
            self.env.stats.aggregate_exchanges += 1;
            self.send_exchanges(kind::AGGREGATE_ANSWER, &[answer], from);
        }
    }

    pub(crate) fn on_exchange_answer(&mut self, answer: &AverageExchange, sender: NodeId) {
        let population = self.swim.table().live().len() + 1;
        let Some(tally) = self.aggregates.tallies.get_mut(&answer.name) else { return };
        if answer.epoch > tally.epoch() {
            tally.next(answer.epoch, self.env.id, population, self.env.now.mono);
        } else if answer.epoch == tally.epoch() && !answer.values.is_empty() {
            tally.settle(answer, sender);
        }
    }

    /// The approximate duration of an epoch.
    fn aggregate_epoch(&self) -> Duration {
        self.env.config.aggregate_interval * rounds_of_epoch(self.swim.table().live().len() + 1)
    }
}
