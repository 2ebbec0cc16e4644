//! The subscriptions at this agent, within limits on their memory and on the work of matching.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings::relay::{Answer, Kind, Request};
use tidings_store::Bytes;
use tidings_store::glob;

use super::inbox::{Inbox, Message};
use crate::errors::{Outcome, over_limit};

/// A longer channel or pattern is refused.
pub(crate) const NAME_BYTES_MAX: usize = 1024;
/// Further subscriptions are refused.
const SUBSCRIPTIONS_MAX: usize = 100_000;
/// The [`weight`] of all different patterns. Further ones are refused.
const WEIGHT_MAX: usize = 8192;
/// A list that is longer, or takes more steps of matching, is refused.
const LIST_BYTES_MAX: usize = 1 << 20;
const LIST_STEPS_MAX: usize = 32 << 20;

/// By their addresses.
type Inboxes = BTreeMap<usize, Arc<Inbox>>;

#[derive(Default)]
pub(super) struct Channels {
    by_kind: [BTreeMap<Bytes, Inboxes>; 3],
    subscriptions: usize,
    weight: usize,
}

impl Channels {
    pub(super) fn names(&self, kind: Kind) -> &BTreeMap<Bytes, Inboxes> {
        &self.by_kind[kind as usize]
    }

    /// Adds all or none. The names differ, and are new to the inbox.
    pub(super) fn add(&mut self, kind: Kind, names: &[&Bytes], inbox: &Arc<Inbox>) -> Outcome {
        let known = &mut self.by_kind[kind as usize];
        let patterns = names.iter().filter(|it| kind == Kind::Pattern && !known.contains_key(**it));
        let weight = self.weight + patterns.map(|it| weight(it)).sum::<usize>();
        let count = self.subscriptions + names.len();
        if weight > WEIGHT_MAX {
            return Err(over_limit("this agent has too many patterns: use fewer, or channels"));
        }
        if count > SUBSCRIPTIONS_MAX {
            return Err(over_limit(format!(
                "{count} subscriptions at this agent: expected at most {SUBSCRIPTIONS_MAX}"
            )));
        }
        (self.weight, self.subscriptions) = (weight, count);
        for &name in names {
            known.entry(name.clone()).or_default().insert(Arc::as_ptr(inbox).addr(), inbox.clone());
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, kind: Kind, name: &[u8], inbox: &Arc<Inbox>) {
        let known = &mut self.by_kind[kind as usize];
        let inboxes = known.get_mut(name).expect("the subscriber has added it");
        inboxes.remove(&Arc::as_ptr(inbox).addr());
        self.subscriptions -= 1;
        if inboxes.is_empty() {
            known.remove(name);
            self.weight -= if kind == Kind::Pattern { weight(name) } else { 0 };
        }
    }

    /// Each subscription that takes a message, with its kind and its name.
    pub(super) fn receivers(
        &self,
        kind: Kind,
        channel: &[u8],
    ) -> impl Iterator<Item = (Kind, &Bytes, &Arc<Inbox>)> {
        let exact = self.names(kind).get_key_value(channel).map(|it| (kind, it));
        let patterns = self.names(Kind::Pattern).iter().take_while(move |_| kind == Kind::Channel);
        let matching = patterns.filter(move |(pattern, _)| glob::matches(pattern, channel));
        let all = exact.into_iter().chain(matching.map(|it| (Kind::Pattern, it)));
        all.flat_map(|(kind, (name, inboxes))| inboxes.values().map(move |it| (kind, name, it)))
    }

    /// `None` if the request concerns scripts.
    pub(super) fn answer(&self, request: &Request) -> Option<Answer> {
        Some(match request {
            Request::Publish { channel: name, .. } | Request::List { pattern: name, .. }
                if name.len() > NAME_BYTES_MAX =>
            {
                Answer::TooLarge
            }
            Request::Publish { kind, channel, payload } => {
                let mut count = 0;
                for (kind, name, inbox) in self.receivers(*kind, channel) {
                    let [name, channel, payload] = [name, channel, payload].map(Bytes::clone);
                    count += u64::from(inbox.push(Message { kind, name, channel, payload }));
                }
                Answer::Counts(vec![count])
            }
            Request::Count { kind, names } => {
                let count = |name| self.names(*kind).get(name).map_or(0, |it| it.len() as u64);
                Answer::Counts(names.iter().map(count).collect())
            }
            Request::List { kind, pattern } => self.list(*kind, pattern),
            Request::KeepScript { .. } | Request::FindScript { .. } | Request::ForgetScripts => {
                return None;
            }
        })
    }

    fn list(&self, kind: Kind, pattern: &[u8]) -> Answer {
        let (mut found, mut bytes, mut steps, weight) = (Vec::new(), 0, 0, weight(pattern));
        let mut compiled = glob::Pattern::new(pattern);
        for name in self.names(kind).keys() {
            steps += pattern.len() + weight * name.len();
            if compiled.matches(name) {
                bytes += name.len();
                found.push(name.clone());
            }
            if bytes > LIST_BYTES_MAX || steps > LIST_STEPS_MAX {
                return Answer::TooLarge;
            }
        }
        Answer::Names(found)
    }
}

/// The steps of matching for each byte of a channel. Only what follows a star is tried again.
fn weight(pattern: &[u8]) -> usize {
    pattern.iter().skip_while(|&&byte| byte != b'*').count().max(1)
}
