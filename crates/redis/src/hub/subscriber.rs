//! The subscriptions of one connection. They end when it does.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use tidings::relay::{Kind, Order};
use tidings::watch::Alarm;
use tidings_store::Bytes;
use tidings_store::access::Login;

use super::delegating::Delegate;
use super::inbox::Inbox;
use super::{Hub, fit_a_message};
use crate::errors::{Outcome, over_limit};
use crate::identity::Identity;
use crate::replies::Replies;

pub(crate) struct Subscriber {
    hub: Arc<Hub>,
    inbox: Arc<Inbox>,
    by_kind: [BTreeSet<Bytes>; 3],
    /// With it, a member of the store has the subscriptions, and the hub of this agent does not.
    delegate: Option<Delegate>,
    /// A message has come that its user may no longer read.
    is_barred: bool,
}

impl Subscriber {
    pub(crate) fn new(hub: Arc<Hub>) -> Subscriber {
        let inbox = Arc::new(Inbox::new(hub.budget.clone()));
        Subscriber { hub, inbox, by_kind: Default::default(), delegate: None, is_barred: false }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.by_kind.iter().any(|names| !names.is_empty())
    }

    pub(super) fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    pub(crate) async fn add(
        &mut self,
        kind: Kind,
        names: &[Bytes],
        login: Option<&Login>,
        replies: &mut Replies,
    ) -> Outcome {
        if !self.is_subscribed() && self.hub.relay.lacks_role() {
            let delegate = Delegate::open(&self.hub.relay, Some(Arc::clone(&self.inbox))).await?;
            delegate.call(login, Order::Subscribe { kind, names: for_store(names)? }).await??;
            self.delegate = Some(delegate);
        } else if let Some(delegate) = &self.delegate {
            delegate.call(login, Order::Subscribe { kind, names: for_store(names)? }).await??;
        } else {
            self.register(kind, names)?;
        }
        for name in names {
            self.by_kind[kind as usize].insert(name.clone());
            self.confirm("subscribe", kind, Some(name), replies);
        }
        Ok(())
    }

    /// Call this before `remove`, and deliver the messages that arrive meanwhile.
    pub(crate) async fn remove_at_store(
        &self,
        kind: Kind,
        names: &[Bytes],
        login: Option<&Login>,
    ) -> Outcome {
        let Some(delegate) = &self.delegate else { return Ok(()) };
        delegate.call(login, Order::Unsubscribe { kind, names: for_store(names)? }).await?.map(drop)
    }

    /// Without names, this removes all of the kind.
    pub(crate) fn remove(&mut self, kind: Kind, names: &[Bytes], replies: &mut Replies) {
        let names = self.named(kind, names);
        if names.is_empty() {
            self.confirm("unsubscribe", kind, None, replies);
        }
        for name in &names {
            self.forget(kind, std::slice::from_ref(name));
            self.confirm("unsubscribe", kind, Some(name), replies);
        }
        if !self.is_subscribed() {
            self.delegate = None;
        }
    }

    /// As `add`, for the client of another agent.
    pub(super) fn insert(&mut self, kind: Kind, names: &[Bytes]) -> Outcome {
        self.register(kind, names)?;
        self.by_kind[kind as usize].extend(names.iter().cloned());
        Ok(())
    }

    /// As `remove`, without replies.
    pub(super) fn forget(&mut self, kind: Kind, names: &[Bytes]) {
        for name in &self.named(kind, names) {
            if self.by_kind[kind as usize].remove(name) && self.delegate.is_none() {
                self.hub.channels.lock().remove(kind, name, &self.inbox);
            }
        }
    }

    /// Writes messages until so many bytes are unsent.
    pub(crate) fn deliver(&mut self, identity: &mut Identity, replies: &mut Replies, bytes: usize) {
        while !self.is_barred
            && replies.unsent().len() < bytes
            && let Some(message) = self.inbox.pop()
        {
            let user = identity.is_logged_in().then(|| identity.user()).flatten();
            match user.is_some_and(|user| user.has_channel(message.kind, &message.name)) {
                true => message.write(replies),
                false => self.is_barred = true,
            }
        }
    }

    /// Fails if the connection has to end, because it has missed a message.
    pub(crate) fn check(&self, identity: &Identity) -> io::Result<()> {
        if self.is_barred {
            let from = identity.from();
            tracing::info!("redis: disconnected the subscriber {from}, which has lost its rights");
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if let Some(why) = self.inbox.cut_off_by.get() {
            let from = identity.from();
            tracing::warn!(
                "redis: disconnected the subscriber {from}, whose messages came through {why}"
            );
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if self.inbox.has_overflowed() { Err(self.too_slow(identity)) } else { Ok(()) }
    }

    /// Counts and reports the end of the connection.
    pub(crate) fn too_slow(&self, identity: &Identity) -> io::Error {
        let from = identity.from();
        tracing::warn!("redis: disconnected the subscriber {from}, which reads too slowly");
        self.count_too_slow()
    }

    pub(super) fn count_too_slow(&self) -> io::Error {
        self.hub.disconnected.add(1);
        self.hub.relay.raise(Alarm::PubsubSlowSubscriber);
        io::ErrorKind::TimedOut.into()
    }

    /// Waits until [`Subscriber::check`] would fail, or for a message if there is room for one.
    pub(crate) fn changed(&self, has_room: bool) -> impl Future<Output = ()> + use<> {
        let inbox = Arc::clone(&self.inbox);
        async move {
            while !inbox.has_overflowed()
                && inbox.cut_off_by.get().is_none()
                && (!has_room || inbox.is_empty())
            {
                inbox.changed.notified().await;
            }
        }
    }

    fn register(&self, kind: Kind, names: &[Bytes]) -> Outcome {
        let own = &self.by_kind[kind as usize];
        let new: BTreeSet<_> = names.iter().filter(|name| !own.contains(*name)).collect();
        self.hub.channels.lock().add(kind, &Vec::from_iter(new), &self.inbox)
    }

    fn named(&self, kind: Kind, names: &[Bytes]) -> Vec<Bytes> {
        match names {
            [] => self.by_kind[kind as usize].iter().cloned().collect(),
            names => names.to_vec(),
        }
    }

    fn confirm(&self, verb: &str, kind: Kind, name: Option<&Bytes>, replies: &mut Replies) {
        let [channels, patterns, shards] = self.by_kind.each_ref().map(BTreeSet::len);
        let (prefix, count) = match kind {
            Kind::Channel => ("", channels + patterns),
            Kind::Pattern => ("p", channels + patterns),
            Kind::Shard => ("s", shards),
        };
        replies.push(3);
        replies.bulk(format!("{prefix}{verb}"));
        replies.optional(name);
        replies.integer(count as i64);
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            self.forget(kind, &[]);
        }
    }
}

fn for_store(names: &[Bytes]) -> Outcome<Vec<Bytes>> {
    let too_many = || over_limit("over 1 MiB of names in one command: use several");
    fit_a_message(names).then(|| names.to_vec()).ok_or_else(too_many)
}
