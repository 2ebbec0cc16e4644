//! The subscriptions of one connection. They end when it does.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use tidings::relay::Kind;
use tidings::watch::Alarm;
use tidings_store::Bytes;

use super::inbox::Inbox;
use super::{Hub, locked};
use crate::errors::Outcome;
use crate::identity::Identity;
use crate::replies::Replies;

pub(crate) struct Subscriber {
    hub: Arc<Hub>,
    inbox: Arc<Inbox>,
    by_kind: [BTreeSet<Bytes>; 3],
    /// A message has come that its user may no longer read.
    is_barred: bool,
}

impl Subscriber {
    pub(crate) fn new(hub: Arc<Hub>) -> Subscriber {
        let inbox = Arc::new(Inbox::new(hub.budget.clone()));
        Subscriber { hub, inbox, by_kind: Default::default(), is_barred: false }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.by_kind.iter().any(|names| !names.is_empty())
    }

    pub(crate) fn add(&mut self, kind: Kind, names: &[Bytes], replies: &mut Replies) -> Outcome {
        let own = &self.by_kind[kind as usize];
        let new: BTreeSet<_> = names.iter().filter(|name| !own.contains(*name)).collect();
        locked(&self.hub.channels).add(kind, &Vec::from_iter(new), &self.inbox)?;
        for name in names {
            self.by_kind[kind as usize].insert(name.clone());
            self.confirm("subscribe", kind, Some(name), replies);
        }
        Ok(())
    }

    /// Without names, this removes all of the kind.
    pub(crate) fn remove(&mut self, kind: Kind, names: &[Bytes], replies: &mut Replies) {
        let names = match names {
            [] => self.by_kind[kind as usize].iter().cloned().collect(),
            names => names.to_vec(),
        };
        if names.is_empty() {
            self.confirm("unsubscribe", kind, None, replies);
        }
        for name in &names {
            if self.by_kind[kind as usize].remove(name) {
                locked(&self.hub.channels).remove(kind, name, &self.inbox);
            }
            self.confirm("unsubscribe", kind, Some(name), replies);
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
        if self.inbox.has_overflowed() { Err(self.too_slow(identity)) } else { Ok(()) }
    }

    /// Counts and reports the end of the connection.
    pub(crate) fn too_slow(&self, identity: &Identity) -> io::Error {
        self.hub.disconnected.add(1);
        let from = identity.from();
        tracing::warn!("redis: disconnected the subscriber {from}, which reads too slowly");
        self.hub.relay.raise(Alarm::PubsubSlowSubscriber);
        io::ErrorKind::TimedOut.into()
    }

    /// Waits until [`Subscriber::check`] would fail, or for a message if there is room for one.
    pub(crate) fn changed(&self, has_room: bool) -> impl Future<Output = ()> + use<> {
        let inbox = Arc::clone(&self.inbox);
        async move {
            while !inbox.has_overflowed() && (!has_room || inbox.is_empty()) {
                inbox.changed.notified().await;
            }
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
        let mut channels = locked(&self.hub.channels);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in &self.by_kind[kind as usize] {
                channels.remove(kind, name, &self.inbox);
            }
        }
    }
}
