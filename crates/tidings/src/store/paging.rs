//! Reads a whole set or hash that is too large for one request, page by page.
//!
//! 1. The pages are one state if the revision of the key is the same before and after them.
//! 2. Otherwise the leader reserves the key, so that writers wait, and the pages are read again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_proto::base::shares;
use tidings_store::io::{Command, Done, Entry, Error, Level, Operation, Overload, Reply};
use tidings_store::key::Key;
use tidings_store::record::{Excerpt, PIECES, Selection, Value};
use tidings_store::transaction::{Action, Reservation, Transaction};

use super::{Attached, Pending, Store};

/// Further reads of large values wait for these, which limits their memory.
pub(super) fn reads_max() -> usize {
    (shares::LARGE_READS.bytes() / (256 << 20)).clamp(1, 2)
}

/// What an element takes in memory besides its bytes, which the answer then repeats.
const ELEMENT_BYTES: usize = 100;
/// A read gives up after so many further attempts.
const RESTARTS_MAX: usize = 3;
/// Writers go on after this time, even if the read has not ended.
const RESERVED_FOR: Duration = Duration::from_secs(1);

struct PagedRead<'a, S> {
    send: S,
    key: &'a Key,
    level: Level,
    promise: Promise,
}

#[derive(Clone, Copy, PartialEq)]
enum Promise {
    OneState,
    /// An element that stays the same during the read is in the result. No writer waits for it.
    StableElements,
}

enum Attempt {
    /// The last page, and those before it.
    Pages(Entry, Vec<Value>),
    /// The value is small by now, or gone.
    Whole(Option<Entry>),
    Changed,
}

/// These exist for the agent, so any release may change them.
impl Store {
    /// Reads the rest of an entry that a scan, [`Operation::Get`] or [`Selection::Whole`] has
    /// yielded. With strict majorities, the result is one state of the value.
    #[doc(hidden)]
    pub async fn whole(
        &self,
        key: &Key,
        entry: Option<Entry>,
        level: Level,
    ) -> Result<Option<Entry>, Error> {
        self.whole_by(|command| self.send(command), key, entry, level).await
    }

    #[doc(hidden)]
    pub async fn whole_by(
        &self,
        send: impl Fn(Command) -> Pending,
        key: &Key,
        entry: Option<Entry>,
        level: Level,
    ) -> Result<Option<Entry>, Error> {
        let ring = Attached::of(self.node.shared()).ring().ok_or(Error::NoRing)?;
        let is_weak = level.is_weak(ring.read_layout());
        let promise = if is_weak { Promise::StableElements } else { Promise::OneState };
        self.read_rest(PagedRead { send, key, level, promise }, entry).await
    }

    /// The same for a backup, which must neither delay writers nor fail because of them.
    #[doc(hidden)]
    pub async fn pages(&self, key: &Key, entry: Option<Entry>) -> Result<Option<Entry>, Error> {
        let (send, level) = (|command| self.send(command), Level::default());
        self.read_rest(PagedRead { send, key, level, promise: Promise::StableElements }, entry)
            .await
    }

    async fn read_rest(
        &self,
        read: PagedRead<'_, impl Fn(Command) -> Pending>,
        first: Option<Entry>,
    ) -> Result<Option<Entry>, Error> {
        if first.as_ref().is_none_or(|entry| entry.excerpt.is_none()) {
            return Ok(first);
        }

        let _turn = Attached::of(self.node.shared()).large_reads.acquire().await;
        let mut attempt = read.attempt(first).await?;
        for restarts in 0.. {
            attempt = match attempt {
                Attempt::Whole(entry) => return Ok(entry),
                Attempt::Pages(last, earlier) => {
                    // The caller may be on the thread of the store, and sorting can take a second.
                    let join = move || joined(last, earlier);
                    return Ok(self.node.hosted(crate::threads::run(join)).await);
                }
                Attempt::Changed if restarts == RESTARTS_MAX => break,
                Attempt::Changed if read.promise == Promise::StableElements => {
                    read.attempt(read.select(Selection::Whole).await?).await?
                }
                Attempt::Changed => {
                    let random = self.node.shared().host.random();
                    let id = random.map_err(|error| Error::Invalid(error.to_string()))?;
                    read.reserved_attempt(u64::from_le_bytes(id)).await?
                }
            };
        }
        Err(Error::Busy(Overload::Replacements))
    }
}

impl<S: Fn(Command) -> Pending> PagedRead<'_, S> {
    /// Step 1.
    async fn attempt(&self, mut entry: Option<Entry>) -> Result<Attempt, Error> {
        // A scan and `Operation::Get` yield no page.
        if excerpt_of(&entry).is_some_and(|excerpt| excerpt.next == 0) {
            entry = self.select(Selection::Whole).await?;
        }
        let Some(first) = excerpt_of(&entry).cloned() else { return Ok(Attempt::Whole(entry)) };
        let is_same = |later: &Excerpt| match self.promise {
            Promise::OneState => (later.id, later.revision) == (first.id, first.revision),
            Promise::StableElements => later.id == first.id,
        };

        let (mut pages, mut memory) = (Vec::new(), 0);
        let memory_max = shares::LARGE_READS.bytes() / reads_max();
        while let Some(excerpt) = excerpt_of(&entry).filter(|excerpt| is_same(excerpt)) {
            let (next, page) = (excerpt.next, entry.take().expect("it has an excerpt"));
            if next >= PIECES {
                let holds = self.promise == Promise::StableElements
                    || excerpt_of(&self.select(Selection::Kind).await?).is_some_and(is_same);
                return Ok(if holds { Attempt::Pages(page, pages) } else { Attempt::Changed });
            }
            memory += 2 * page.value.bytes() + ELEMENT_BYTES * page.value.parts();
            if memory > memory_max {
                return Err(Error::Invalid(format!(
                    "the whole value needs more than {memory_max} bytes of memory: read it in \
                     parts, or raise the agent's memory limit"
                )));
            }
            pages.push(page.value);

            // An owner can answer itself at once, and the sockets need their turn too.
            tokio::task::yield_now().await;
            entry = self.select(Selection::Page { from: next, count: usize::MAX }).await?;
        }
        Ok(if excerpt_of(&entry).is_some() { Attempt::Changed } else { Attempt::Whole(entry) })
    }

    /// Step 2.
    async fn reserved_attempt(&self, id: u64) -> Result<Attempt, Error> {
        match self.reserve(Reservation::Begin { id, time: RESERVED_FOR }).await {
            // Owners let no mere reader reserve keys, but it may still find a calm moment.
            Ok(_) | Err(Error::Denied(_)) => {}
            Err(error) => return Err(error),
        }
        let attempt = async { self.attempt(self.select(Selection::Whole).await?).await }.await;

        // If this fails, the reservation ends by itself.
        drop(self.reserve(Reservation::End { id }));
        attempt
    }

    fn reserve(&self, reservation: Reservation) -> Pending {
        let watch = Transaction::of(self.key.clone(), Action::Watch, Level::default());
        (self.send)(Command::Transact(
            Transaction { reservation: reservation.into(), ..watch }.into(),
        ))
    }

    async fn select(&self, selection: Selection) -> Result<Option<Entry>, Error> {
        let (key, operation) = (self.key.clone(), Operation::Select(selection));
        match (self.send)(Command::Key { key, operation, level: self.level }).await? {
            Reply::Done(Done { entry, .. }) => Ok(entry),
            other => unreachable!("a selection is not answered by {other:?}"),
        }
    }
}

fn excerpt_of(entry: &Option<Entry>) -> Option<&Excerpt> {
    entry.as_ref()?.excerpt.as_deref()
}

/// The pages belong to one value, so they are all of a set or all of a hash.
fn joined(last: Entry, earlier: Vec<Value>) -> Option<Entry> {
    let mut elements = Vec::new();
    let mut fields = Vec::new();
    for page in earlier.into_iter().chain([last.value]) {
        match page {
            Value::Set(some) => elements.extend(some),
            Value::Hash(some) => fields.extend(some),
            Value::Bytes(_) | Value::Sorted(_) => {}
        }
    }

    let value = match fields.is_empty() {
        true => Value::Set(Vec::from_iter(BTreeSet::from_iter(elements))),
        false => Value::Hash(Vec::from_iter(BTreeMap::from_iter(fields))),
    };
    (value.parts() > 0).then_some(Entry { value, excerpt: None, ..last })
}
