//! Serves the links that reach a gateway: those of its own members, and those of other gateways.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument;

use super::copies::{CopyReader, Held};
use super::error::{Fault, SiteError};
use super::hosting::Origin;
use super::link::{Channel, Closed, End, Link, PROTOCOL, unreadable};
use super::listing::Counts;
use super::message::{
    CHANGES_MAX, Condition, Hello, PIECE_BYTES_MAX, Reply, Request, Topic, Welcome,
};
use super::planted::Bug;
use super::pool::{Pool, Standing};
use super::route;
use super::state::State;
use super::tasks::reap;
use crate::mutex::locked;
use crate::transport::lasting::{Handler, Protocol, Receiver, Sender};

/// Who opens the links.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Site,
    Pool,
}

/// The limits that all links of one side share, so that other sites cannot use up those of this.
struct Port {
    side: Side,
    state: Weak<State>,
    channels: Arc<Semaphore>,
    unread: Arc<Semaphore>,
    unsent: Semaphore,
}

/// What the channels of one link share.
struct Peer {
    port: Arc<Port>,
    state: Arc<State>,
    name: String,
    unsent: Semaphore,
}

pub(super) fn served(state: &Arc<State>, side: Side) -> (Protocol, Handler) {
    let port = Arc::new(Port {
        side,
        state: Arc::downgrade(state),
        channels: Arc::new(Semaphore::new(CHANNELS_MAX)),
        unread: Arc::new(Semaphore::new(4 * UNREAD_BYTES_MAX)),
        unsent: Semaphore::new(4 * UNSENT_BYTES_MAX),
    });
    let host = state.tasks.host.clone();
    let handler: Handler = Arc::new(move |sender, receiver| {
        let port = Arc::clone(&port);
        Box::pin(host.clone().gated(async move {
            if let Err(error) = port.serve(sender, receiver).await {
                tracing::debug!("sites: a link has ended: {error}");
            }
        }))
    });
    (PROTOCOL, handler)
}

impl Port {
    async fn serve(self: Arc<Port>, mut sender: Sender, mut receiver: Receiver) -> io::Result<()> {
        let hello = timeout(HELLO_WAIT, receiver.receive()).await??;
        let hello = Hello::decode(&hello).map_err(unreadable)?;
        let state = self.state.upgrade();
        let Some((pool, state)) = state.and_then(|it| Some((it.pool()?, it))) else {
            return sender.send(&[Welcome(Err("it is starting".to_owned())).encode()]).await;
        };
        let refusal = match receiver.peer().is(&hello.from) {
            true => pool.standing.read(|it| self.refusal(&state, &pool, it, &hello)),
            false => Some("the asker has stated another name than its certificate".to_owned()),
        };
        let counts = || match self.side {
            Side::Site => *locked(&pool.counts),
            Side::Pool => Counts { lost_sites: 0, ..*locked(&pool.counts) },
        };
        sender.send(&[Welcome(refusal.clone().map_or_else(|| Ok(counts()), Err)).encode()]).await?;
        if let Some(reason) = refusal {
            return Err(io::Error::other(reason));
        }
        let rooms = vec![Arc::new(Semaphore::new(UNREAD_BYTES_MAX)), Arc::clone(&self.unread)];
        let (_link, pump) = Link::new(rooms, Counts::default());
        let (port, name, unsent) =
            (Arc::clone(&self), hello.from.clone(), Semaphore::new(UNSENT_BYTES_MAX));
        let peer = Arc::new(Peer { port, state: Arc::clone(&state), name, unsent });
        let mut channels = JoinSet::new();
        let accept = &mut |channel| {
            let Ok(place) = Arc::clone(&self.channels).try_acquire_owned() else {
                return Err(channel);
            };
            let peer = Arc::clone(&peer);
            reap(&mut channels);
            let serving = async move {
                // A closed channel leaves nobody to tell.
                let _ = peer.serve(channel).await;
                drop(place);
            };
            channels.spawn(serving.in_current_span());
            Ok(())
        };
        let silence_max = 4 * route::BEAT_PERIOD;
        let end = End {
            beat_period: BEAT_PERIOD,
            silence_max,
            compresses: state.compresses,
            counts: &counts,
            accept,
        };
        Err(tokio::select! {
            biased;
            reason = pool.standing.wait(|it| self.refusal(&state, &pool, it, &hello)) => {
                io::Error::other(reason)
            }
            () = state.sources.hosting.visibility.until(Option::is_none), if self.side == Side::Pool => {
                io::Error::other(NO_RULES)
            }
            error = pump.run((sender, receiver), end) => error,
        })
    }

    fn refusal(&self, state: &State, pool: &Pool, it: &Standing, hello: &Hello) -> Option<String> {
        let in_pool = self.side == Side::Pool;
        let has_identity =
            it.identities.contains(&hello.identity) || Bug::IgnoresIdentity.is_planted();
        if !hello.site.eq_ignore_ascii_case(&pool.site) {
            Some(format!("it belongs to the site {}", pool.site))
        } else if it.obstacle.is_some() {
            it.obstacle.clone()
        } else if in_pool && !has_identity {
            Some("it belongs to another cluster with that name".to_owned())
        } else if in_pool && state.sources.hosting.visibility.read(Option::is_none) {
            Some(NO_RULES.to_owned())
        } else {
            None
        }
    }
}

impl Peer {
    async fn serve(&self, mut channel: Channel) -> Result<(), Closed> {
        let request = channel.receive_within(REQUEST_WAIT).await?;
        let (decoded, bytes) = (Request::decode(&request), request.len());
        drop(request);
        // A request that waits for long, such as a blocking read, stays in memory.
        let room = self.port.unread.try_acquire_many(bytes as u32);
        let result = match (decoded, &room) {
            (Err(error), _) => {
                let reason = format!("a gateway cannot read the request ({error}): upgrade it");
                Err(SiteError::new("", Fault::Refused, reason))
            }
            (_, Err(_)) => Err(SiteError::unreachable("", "a gateway has no room for the request")),
            (Ok(Request::Follow { site, topic }), _) => {
                channel.may_compress = matches!(topic, Topic::Service(_) | Topic::Node(_));
                match self.copy(&site, topic) {
                    Ok(copy) => return pass_on(&copy, &mut channel).await,
                    Err(error) => Err(error),
                }
            }
            (Ok(request), _) => tokio::select! {
                biased;
                result = self.answer(request) => result,
                () = channel.closed() => return Err(Closed),
            },
        };
        let reply = result.unwrap_or_else(Reply::Failed).encode();
        // Small replies always pass, so that a write learns its outcome.
        let bytes = reply.len().saturating_sub(FREE_BYTES) as u32;
        let room = [&self.unsent, &self.port.unsent].map(|room| room.try_acquire_many(bytes));
        if room.iter().any(Result::is_err) {
            drop(reply);
            let full = SiteError::new("", Fault::TooLarge, "a gateway has no room for the answer");
            return channel.send(&Reply::Failed(full).encode()).await;
        }
        channel.send(&reply).await
    }

    async fn answer(&self, request: Request) -> Result<Reply, SiteError> {
        match (request, self.port.side) {
            (Request::Ping, _) => Ok(Reply::Answer(Vec::new())),
            (Request::Call(call), Side::Site) => self.state.call(call).await.map(Reply::Answer),
            (Request::Call(call), Side::Pool) => {
                self.check_own(&call.site)?;
                let origin = Origin::Pool(self.name.clone());
                self.state
                    .sources
                    .hosting
                    .call(&call.site, origin, call.bytes)
                    .await
                    .map(Reply::Answer)
            }
            (Request::List { asks_each }, Side::Site) => {
                self.state.list(asks_each).await.map(Reply::Sites)
            }
            _ => Err(SiteError::new("", Fault::Refused, "a gateway does not serve that here")),
        }
    }

    fn copy(&self, site: &str, topic: Topic) -> Result<CopyReader, SiteError> {
        match self.port.side {
            Side::Site => self.state.copy(site, topic),
            Side::Pool => self.check_own(site).and_then(|()| self.state.source(site, topic)),
        }
    }

    /// Nothing is relayed between sites.
    fn check_own(&self, site: &str) -> Result<(), SiteError> {
        let refusal = || SiteError::new(site, Fault::Refused, "a gateway serves only its own site");
        self.state.is_own(site).then_some(()).ok_or_else(refusal)
    }
}

/// Sends a copy and then its changes. A subscriber that is slow skips versions.
async fn pass_on(copy: &CopyReader, channel: &mut Channel) -> Result<(), Closed> {
    let (mut known, mut sent) = (Held::default(), None);
    loop {
        known = tokio::select! {
            biased;
            () = channel.closed() => return Err(Closed),
            held = copy.changed_from(&known) => held,
        };
        if let Some(content) = &known.content {
            let (mut part, mut bytes) = (Vec::new(), 0);
            let mut changes = content.changes_since(sent.as_deref()).into_iter().peekable();
            while let Some((key, value)) = changes.next() {
                bytes += key.len() + value.as_ref().map_or(0, |value| value.len());
                part.push((key, value));
                if bytes >= PIECE_BYTES_MAX || part.len() == CHANGES_MAX || changes.peek().is_none()
                {
                    channel.send(&Reply::Changes(std::mem::take(&mut part)).encode()).await?;
                    bytes = 0;
                }
            }
            sent = Some(Arc::clone(content));
        }
        let fault = known.fault.clone().map(|error| (error, known.age()));
        let has_content = known.content.is_some();
        let condition = Condition { has_content, fault, version: known.version };
        channel.send(&Reply::Complete(condition).encode()).await?;
    }
}

const NO_RULES: &str = "it does not know what other sites may read";
const BEAT_PERIOD: Duration = Duration::from_secs(1);
const HELLO_WAIT: Duration = Duration::from_secs(10);
/// Time from the first piece of a request to its last, without progress.
const REQUEST_WAIT: Duration = Duration::from_secs(60);
/// The channels of one side. Further ones are refused.
const CHANNELS_MAX: usize = 131_072;
/// The requests that one link has begun to send; all links of a side get four times as much. A
/// further request is refused.
const UNREAD_BYTES_MAX: usize = 16 << 20;
/// The same for replies that are not sent yet.
const UNSENT_BYTES_MAX: usize = 64 << 20;
const FREE_BYTES: usize = 1024;
