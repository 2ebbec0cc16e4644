//! Brings messages to their subscribers. The library's relay reaches other agents.
//!
//! | Part | Job |
//! |---|---|
//! | `channels` | Knows the subscribers of this agent, and answers the requests of all agents. |
//! | `subscriber`, `inbox` | The subscriptions of a connection, and the messages that wait for it. |
//! | `delegating`, `serving` | With rechecks, a member of the store does all that for an ordinary one. |

mod channels;
mod delegating;
mod inbox;
mod serving;
mod subscriber;

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tidings::Node;
use tidings::relay::{Answer, Answers, Kind, Order, Relay, Request, Setup};
use tidings_server::memory;
use tidings_store::Bytes;
use tidings_store::access::Login;
use tokio::sync::mpsc;

use self::channels::Channels;
pub(super) use self::channels::NAME_BYTES_MAX;
use self::delegating::Delegate;
pub(super) use self::subscriber::Subscriber;
use crate::budget::Budget;
use crate::counts::Counter;
use crate::errors::{Code, Outcome, plain};
use crate::logins::Gate;
use crate::texts::Texts;

/// What all connections share.
pub(super) struct Hub {
    relay: Relay,
    channels: Arc<Mutex<Channels>>,
    /// Inboxes have their own, so that slow subscribers take nothing from other clients.
    budget: Budget,
    disconnected: Counter,
    /// Streams to members of the store that no request uses now.
    idle: Mutex<Vec<Delegate>>,
}

impl Hub {
    pub(super) async fn open(node: &Node, gate: Gate, scripts: Arc<Texts>) -> io::Result<Arc<Hub>> {
        let (store, channels) = (node.store(), Arc::<Mutex<Channels>>::default());

        let served = Arc::clone(&channels);
        let (delegations, delegated) = mpsc::unbounded_channel();
        let setup = Setup {
            delegations,
            runtime: store.runtime(),
            // Messages often repeat values of the store, which rechecks keep from other members.
            needs_role: store.sends_logins() || store.resolvers().is_some(),
            answer: Box::new(move |request| {
                served.lock().answer(request).unwrap_or_else(|| scripts.answer(request))
            }),
        };
        let relay = node.open_relay(setup).await?;
        let (disconnected, idle) = Default::default();
        let budget = Budget::new(memory::INBOXES);
        let hub = Arc::new(Hub { relay, channels, budget, disconnected, idle });
        store.runtime().spawn(serving::accept(Arc::clone(&hub), gate, delegated));
        Ok(hub)
    }

    pub(super) fn local_receivers(&self, kind: Kind, channel: &[u8]) -> i64 {
        self.channels.lock().receivers(kind, channel).count() as i64
    }

    /// The answers of the other agents that this one knows so far.
    pub(super) async fn ask_others(&self, request: Request) -> Vec<Answer> {
        if self.relay.lacks_role() { Vec::new() } else { self.relay.send(request).await.given }
    }

    /// The lines for `INFO`.
    pub(super) fn info(&self) -> String {
        let names = |kind| self.channels.lock().names(kind).len() as u64;
        let fields = [
            ("pubsub_channels", names(Kind::Channel)),
            ("pubsub_patterns", names(Kind::Pattern)),
            ("pubsubshard_channels", names(Kind::Shard)),
            ("pubsub_lost_messages", self.relay.lost()),
            ("client_output_buffer_limit_disconnections", self.disconnected.get()),
        ];
        fields.map(|(name, value)| format!("{name}:{value}\r\n")).concat()
    }

    pub(super) async fn ready(&self) -> Outcome {
        match self.relay.ready().await {
            true => Ok(()),
            false => Err(plain("this agent has not joined its cluster: see `tidings status`")),
        }
    }

    /// The answers of this agent and of all that it reaches.
    pub(super) async fn ask(
        &self,
        request: Request,
        login: Option<&Login>,
    ) -> Outcome<Vec<Answer>> {
        if !self.relay.lacks_role() {
            return self.ask_all(request).await;
        }
        self.ready().await?;

        let idle = std::iter::from_fn(|| self.idle.lock().pop()).find(Delegate::is_open);
        let delegate = match idle {
            Some(delegate) => delegate,
            None => Delegate::open(&self.relay, None).await?,
        };
        let outcome = delegate.call(login, Order::Ask { request }).await?;
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push(delegate);
        }
        outcome
    }

    /// Whether [`Hub::publish`] works here. Otherwise a member of the store has to be asked.
    pub(super) fn relays(&self) -> bool {
        !self.relay.lacks_role()
    }

    /// Sends a message now, behind those of earlier calls. The agent has to be [`Hub::ready`].
    pub(super) fn publish(&self, message: Request) -> impl Future<Output = Vec<Answer>> + use<> {
        let own = self.channels.lock().answer(&message);
        let others = self.relay.send(message);
        async move { others.await.given.into_iter().chain(own).collect() }
    }

    async fn ask_all(&self, request: Request) -> Outcome<Vec<Answer>> {
        self.ready().await?;
        let own = self.channels.lock().answer(&request);
        let needs_all = !matches!(request, Request::Publish { .. });
        let Answers { given: mut answers, missing } = self.relay.send(request).await;

        // A subscription can be a lock, so a count that is too low would give it a second holder.
        if needs_all && missing > 0 {
            return Err(
                Code::TryAgain.because(format!("{missing} of the live agents did not answer"))
            );
        }
        answers.extend(own);
        // A long pipeline must not fill the inboxes before their connections get a turn.
        tokio::task::yield_now().await;
        Ok(answers)
    }
}

/// Whether an agent can send them to another one at once.
fn fit_a_message(names: &[Bytes]) -> bool {
    names.iter().map(|name| name.len() + 2).sum::<usize>() <= 1 << 20
}

/// Further streams are closed after their request.
const IDLE_MAX: usize = 64;
