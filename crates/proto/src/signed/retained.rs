//! Keeps replaced versions of documents while peers may be fetching them. Without that, a document
//! that changes more often than once in a round trip would never arrive.
//!
//! A replaced version stays for a moment, because requests for it may be on their way. A version
//! whose transfer takes further requests is *pinned* until the last of them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::content::{BlobHash, Content};
use super::{SignedDocument, Subject};
use crate::base::time::Time;

#[derive(Default)]
pub struct Retained {
    /// Each with the end of its stay, the oldest first.
    replaced: VecDeque<(Time, Version)>,
    replaced_bytes: usize,
    /// The one that was used last is at the end.
    pins: Vec<Pin>,
}

/// What it takes to send one version of a document.
#[derive(Clone)]
pub struct Version {
    subject: Subject,
    pub content: Arc<Content>,
    bytes: usize,
}

/// The hash of the name of a member that fetches. `None` if its record has not arrived yet.
pub type Fetcher = Option<u64>;

struct Pin {
    fetcher: Fetcher,
    version: Version,
    until: Time,
}

impl Version {
    pub fn of(SignedDocument { root, content }: &SignedDocument) -> Version {
        Version {
            subject: root.subject.clone(),
            content: Arc::clone(content),
            bytes: content.bytes(),
        }
    }

    pub fn has_all(&self, hashes: &[BlobHash]) -> bool {
        hashes.iter().all(|hash| self.content.hashes().any(|own| own == hash))
    }
}

impl Retained {
    pub fn on_replaced(&mut self, version: Version, now: Time) {
        self.replaced_bytes += version.bytes;
        self.replaced.push_back((now + REPLACED_STAY, version));
        self.expire(now);
    }

    /// Ends the pin of the transfer that these blobs continue, and returns its version.
    pub fn unpin(
        &mut self,
        fetcher: Fetcher,
        subject: &Subject,
        hashes: &[BlobHash],
    ) -> Option<Version> {
        let is_continued = |pin: &Pin| {
            pin.fetcher == fetcher && pin.version.subject == *subject && pin.version.has_all(hashes)
        };
        let position = self.pins.iter().rposition(is_continued)?;
        Some(self.pins.remove(position).version)
    }

    /// A version that has all of these blobs.
    pub fn find(&self, subject: &Subject, hashes: &[BlobHash]) -> Option<Version> {
        let replaced = self.replaced.iter().rev().map(|(_, version)| version);
        let mut versions = replaced.chain(self.pins.iter().map(|pin| &pin.version));
        versions.find(|version| version.subject == *subject && version.has_all(hashes)).cloned()
    }

    /// Keeps a version for the next request of a transfer. At the limits, earlier transfers keep
    /// their pins, because none would end if they took turns.
    pub fn pin(&mut self, fetcher: Fetcher, version: Version, until: Time) {
        let is_own = |pin: &Pin| pin.fetcher == fetcher;
        if self.pins.iter().filter(|pin| is_own(pin)).count() >= PINS_PER_FETCHER
            && let Some(abandoned) = self.pins.iter().position(is_own)
        {
            self.pins.remove(abandoned);
        }

        let versions = self.pins.iter().map(|pin| &pin.version).chain([&version]);
        let sizes =
            BTreeMap::from_iter(versions.map(|version| (version.content.hash, version.bytes)));
        if self.pins.len() < PINS_MAX && sizes.values().sum::<usize>() <= PINNED_BYTES_MAX {
            self.pins.push(Pin { fetcher, version, until });
        }
    }

    pub fn expire(&mut self, now: Time) {
        self.pins.retain(|pin| pin.until > now);

        while let Some((until, oldest)) = self.replaced.front()
            && (*until <= now
                || self.replaced_bytes > REPLACED_BYTES_MAX
                || self.replaced.len() > REPLACED_MAX)
        {
            self.replaced_bytes -= oldest.bytes;
            self.replaced.pop_front();
        }
    }
}

/// A version that is dropped too early costs its fetcher one more request.
const REPLACED_STAY: Duration = Duration::from_secs(2);
const REPLACED_BYTES_MAX: usize = 16 << 20;
const REPLACED_MAX: usize = 1024;
/// A member runs two pulls from one peer: one for pushed roots, and one that compares.
const PINS_PER_FETCHER: usize = 2;
const PINS_MAX: usize = 256;
const PINNED_BYTES_MAX: usize = 128 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn subject() -> Subject {
        Subject::of("config", "")
    }

    /// It counts as a document of the largest size.
    fn version(number: u8) -> Version {
        let mut content = Content::new(BTreeMap::new());
        content.hash = [number; 32];
        Version { subject: subject(), content: Arc::new(content), bytes: 16 << 20 }
    }

    fn numbers_in(retained: &Retained) -> Vec<u8> {
        (0..100).filter(|&number| retained.find(&subject(), &[[number; 32]]).is_some()).collect()
    }

    #[test]
    fn a_pinned_version_outlasts_any_number_of_later_ones_but_not_its_transfer() {
        let mut retained = Retained::default();
        let until = Time::from_millis(20_000);
        retained.pin(Some(1), version(0), until);
        retained.pin(Some(2), version(1), until);
        (0..100).for_each(|number| retained.on_replaced(version(number), Time::ZERO));
        assert_eq!(numbers_in(&retained), [0, 1, 99]);

        assert!(retained.unpin(Some(2), &subject(), &[[0; 32]]).is_none());
        assert!(retained.unpin(Some(1), &subject(), &[[0; 32]]).is_some());
        retained.expire(Time::ZERO + REPLACED_STAY);
        assert_eq!(numbers_in(&retained), [1]);

        retained.expire(until);
        assert_eq!(numbers_in(&retained), [0; 0]);
    }

    #[test]
    fn one_member_cannot_take_the_room_of_others_and_late_ones_end_no_transfer() {
        let mut retained = Retained::default();
        (0..50).for_each(|number| retained.pin(Some(0), version(number), Time::NEVER));
        for number in 50..100 {
            retained.pin(Some(number.into()), version(number), Time::NEVER);
        }
        assert_eq!(numbers_in(&retained), Vec::from_iter(48..56));
    }
}
