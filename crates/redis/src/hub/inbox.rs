//! The messages that wait for one connection.

use std::collections::VecDeque;
use std::sync::OnceLock;

use parking_lot::Mutex;
use tidings::relay::Kind;
use tidings_store::Bytes;
use tokio::sync::Notify;

use crate::budget::{Budget, Share};
use crate::replies::Replies;

/// A subscriber that is further behind is disconnected.
const WAITING_BYTES_MAX: usize = 32 << 20;

pub(super) struct Message {
    /// The kind and the name of the subscription.
    pub(super) kind: Kind,
    pub(super) name: Bytes,
    pub(super) channel: Bytes,
    pub(super) payload: Bytes,
}

pub(super) struct Inbox {
    /// `None` once it has overflowed.
    queue: Mutex<Option<Queue>>,
    budget: Budget,
    /// Why messages no longer come from the member of the store that has the subscriptions.
    pub(super) cut_off_by: OnceLock<String>,
    pub(super) changed: Notify,
}

struct Queue {
    messages: VecDeque<Message>,
    bytes: usize,
    share: Share,
}

impl Inbox {
    pub(super) fn new(budget: Budget) -> Inbox {
        let queue = Queue { messages: VecDeque::new(), bytes: 0, share: budget.share() };
        Inbox {
            queue: Mutex::new(Some(queue)),
            budget,
            cut_off_by: OnceLock::new(),
            changed: Notify::new(),
        }
    }

    /// Returns whether the message has found room.
    pub(super) fn push(&self, message: Message) -> bool {
        let (mut queue, is_tight) = (self.queue.lock(), self.budget.is_spent());
        self.changed.notify_one();
        queue.take_if(|it| it.bytes >= WAITING_BYTES_MAX || is_tight && it.share.is_counted());
        let Some(queue) = &mut *queue else { return false };
        queue.bytes += message.bytes();
        queue.share.hold(queue.bytes);
        queue.messages.push_back(message);
        true
    }

    pub(super) fn pop(&self) -> Option<Message> {
        let mut queue = self.queue.lock();
        let queue = queue.as_mut()?;
        let message = queue.messages.pop_front()?;
        queue.bytes -= message.bytes();
        queue.share.hold(queue.bytes);
        if queue.messages.is_empty() {
            queue.messages.shrink_to(16);
        }
        Some(message)
    }

    pub(super) fn cut_off(&self, why: String) {
        self.cut_off_by.get_or_init(|| why);
        self.changed.notify_one();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.lock().as_ref().is_none_or(|queue| queue.messages.is_empty())
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.queue.lock().is_none()
    }
}

impl Message {
    pub(super) fn write(&self, replies: &mut Replies) {
        let words: &[&[u8]] = match self.kind {
            Kind::Channel => &[b"message", &self.channel, &self.payload],
            Kind::Pattern => &[b"pmessage", &self.name, &self.channel, &self.payload],
            Kind::Shard => &[b"smessage", &self.channel, &self.payload],
        };
        replies.push(words.len());
        words.iter().for_each(|word| replies.bulk(word));
    }

    fn bytes(&self) -> usize {
        size_of::<Message>() + self.name.len() + self.channel.len() + self.payload.len()
    }
}
