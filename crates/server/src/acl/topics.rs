//! Lets a reader wait for the records that it reads, so that no other change costs it anything.

use std::future::poll_fn;
use std::task::Poll;

use parking_lot::Mutex;
use tidings::services::Subscriptions;
use tokio::sync::watch;

use super::state::{State, Topic, Touch};
use super::{ANONYMOUS, Acl, Kind};
use crate::config::tokens::Token;

/// What a reader reads. A token or a role includes the records to which it links.
#[derive(Clone, Copy)]
pub enum Reading<'a> {
    /// The rights of a secret, or of a caller without one.
    Rights(Option<Token>),
    List(Kind),
    /// The tokens that link to the policy or role with this id.
    Holders(&'a str),
    Record(Kind, &'a str),
    Named(Kind, &'a str),
}

/// It lasts for one change, because that can alter which records the reader reads.
pub struct Subscription(Vec<watch::Receiver<u64>>);

pub(super) struct Topics {
    /// The index of the last change of anything.
    pub(super) latest: watch::Sender<u64>,
    all: Mutex<Subscriptions<Topic>>,
}

impl Acl {
    /// Call this before the reading, or a change between the two would be lost.
    pub fn subscribe(&self, reading: Reading<'_>) -> Subscription {
        let (state, mut topics) = (self.state(), vec![Topic::Settings]);
        match reading {
            Reading::Rights(token) => {
                let token = token.or_else(|| state.file.as_ref()?.default);
                topics.extend(token.map(Topic::secret));
                let accessor = token.and_then(|token| state.accessors.get(&token)?.first());
                state.add_topics(Kind::Token, accessor.map_or(ANONYMOUS, |it| it), &mut topics);
            }
            Reading::List(kind) => topics.push(Topic::list(kind)),
            Reading::Holders(id) => {
                topics.extend([Topic::Holders(id.to_ascii_lowercase()), Topic::Linked]);
            }
            Reading::Record(kind, id) => state.add_topics(kind, id, &mut topics),
            Reading::Named(kind, name) => {
                topics.push(Topic::name(kind, name));
                for id in state.named(kind, name) {
                    state.add_topics(kind, id, &mut topics);
                }
            }
        }

        let mut all = self.topics.all.lock();
        Subscription(topics.into_iter().map(|topic| all.follow(topic)).collect())
    }
}

impl Subscription {
    /// Nothing that the reader reads has changed after this index.
    pub fn index(&self) -> u64 {
        self.0.iter().map(|index| *index.borrow()).fold(0, u64::max)
    }

    pub async fn changed(mut self) {
        let mut all = Vec::from_iter(self.0.iter_mut().map(|index| Box::pin(index.changed())));
        poll_fn(|cx| match all.iter_mut().any(|change| change.as_mut().poll(cx).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

impl Default for Topics {
    fn default() -> Topics {
        let mut all = Subscriptions::default();
        for topic in [Topic::Settings, Topic::Tokens, Topic::Policies, Topic::Roles, Topic::Linked]
        {
            all.keep(topic, 1);
        }
        Topics { latest: watch::Sender::new(1), all: Mutex::new(all) }
    }
}

impl Topics {
    /// Gives these changes one index, and wakes their readers.
    pub(super) fn note(&self, touches: impl IntoIterator<Item = Touch>) {
        let mut all = self.all.lock();
        let index = *self.latest.borrow() + 1;
        for touch in touches {
            match touch {
                Touch::Put(topic) => all.keep(topic, index),
                Touch::Removed(topic) => all.wake(&topic, index),
            }
        }
        self.latest.send_replace(index);
    }

    pub(super) fn note_settings(&self) {
        self.note([Touch::Put(Topic::Settings)]);
    }
}

impl State {
    /// That of a record, and those of all records to which it links.
    fn add_topics(&self, kind: Kind, id: &str, topics: &mut Vec<Topic>) {
        topics.push(Topic::Record(kind.key(id)));
        let (grants, roles) = match kind {
            Kind::Policy => return,
            Kind::Role => (self.roles.get(id).map(|role| &role.grants), None),
            Kind::Token => {
                self.tokens.get(id).map(|it| (&it.token.grants, &it.token.roles)).unzip()
            }
        };
        for link in grants.iter().flat_map(|grants| &grants.policies) {
            self.add_topics(Kind::Policy, &link.id, topics);
        }
        for link in roles.into_iter().flatten() {
            self.add_topics(Kind::Role, &link.id, topics);
        }
    }
}
