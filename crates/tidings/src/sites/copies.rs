//! The copies that a node holds: who reads them, how much memory they take, and when they end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::content::{Content, Items};
use super::error::{Fault, SiteError};
use super::message::Topic;
use super::planted::Bug;
use super::shown::Shown;
use super::tasks::Tasks;
use crate::mutex::locked;

pub(super) struct Copies {
    limits: Limits,
    tasks: Arc<Tasks>,
    /// `None` once the node has ended.
    table: Mutex<Option<BTreeMap<(String, Topic), Entry>>>,
    bytes: AtomicUsize,
    /// The last copy for which the table had no room.
    refusal: Mutex<Option<(Instant, SiteError)>>,
}

/// Beyond the first two, the copy that was read longest ago ends. If all have readers, a new one
/// is refused.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) count: usize,
    pub(super) bytes: usize,
    /// A copy ends after this long without readers.
    pub(super) unread: Duration,
}

/// What a copy has at one moment. This exists for the agent, so any release may change it.
#[derive(Clone, Debug, Default)]
pub struct Held {
    /// The last complete version.
    pub content: Option<Arc<Content>>,
    /// Why the copy does not follow its source. Without both, the first version is on its way.
    pub fault: Option<SiteError>,
    /// Since when it has not, and how old the content was then.
    lost: Option<(Instant, Duration)>,
    /// The number that the source has given to the content. A later content has a higher one.
    pub(super) version: Option<u64>,
}

/// Keeps a copy alive. This exists for the agent, so any release may change it.
#[allow(missing_debug_implementations, reason = "only the agent uses it")]
pub struct CopyReader(Arc<Copy>);

/// The side of a copy that its task has. Dropping it frees the copy's share of the memory.
pub(super) struct Feed {
    copies: Arc<Copies>,
    copy: Arc<Copy>,
}

struct Copy {
    site: String,
    topic: Topic,
    held: Shown<Held>,
    /// How many readers it has, and when it last had one.
    readers: Mutex<(usize, Instant)>,
    bytes: AtomicUsize,
}

struct Entry {
    copy: Arc<Copy>,
    task: AbortHandle,
}

impl Copies {
    pub(super) fn new(limits: Limits, tasks: Arc<Tasks>) -> Arc<Copies> {
        let (table, bytes) = (Mutex::new(Some(BTreeMap::new())), AtomicUsize::new(0));
        Arc::new(Copies { limits, tasks, table, bytes, refusal: Mutex::default() })
    }

    /// Reads a copy. If there is none, it starts the task that `feed` returns.
    pub(super) fn open<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Copies>,
        key: (String, Topic),
        feed: impl FnOnce(Feed) -> F,
    ) -> Result<CopyReader, SiteError> {
        let mut table = locked(&self.table);
        let table = table.as_mut().ok_or_else(|| SiteError::stopped(&key.0))?;
        if let Some(entry) = table.get(&key) {
            return Ok(CopyReader::new(&entry.copy));
        }
        if table.len() >= self.limits.count && !self.evict(table, |_| true) {
            let reason = format!("this node follows {} copies already", self.limits.count);
            let error = SiteError::new(&key.0, Fault::TooLarge, reason);
            *locked(&self.refusal) = Some((Instant::now(), error.clone()));
            return Err(error);
        }
        let ((site, topic), (held, bytes)) = (key.clone(), Default::default());
        let readers = Mutex::new((0, Instant::now()));
        let copy = Arc::new(Copy { site, topic, held, readers, bytes });
        let (reader, copies, own) = (CopyReader::new(&copy), Arc::clone(self), Arc::clone(&copy));
        let fed = feed(Feed { copies: Arc::clone(self), copy: Arc::clone(&copy) });
        let task = self.tasks.spawn(async move {
            let fed = async {
                fed.await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = fed => {}
                () = copies.expire(&own) => {}
            }
        });
        table
            .insert(key, Entry { task: task.ok_or_else(|| SiteError::stopped(&copy.site))?, copy });
        Ok(reader)
    }

    /// How many copies there are, and about their memory.
    pub(super) fn size(&self) -> (usize, usize) {
        (locked(&self.table).as_ref().map_or(0, BTreeMap::len), self.bytes.load(Ordering::Relaxed))
    }

    pub(super) fn recent_refusal(&self) -> Option<SiteError> {
        let (at, error) = locked(&self.refusal).clone()?;
        (at.elapsed() < EXPIRY_PERIOD).then_some(error)
    }

    pub(super) fn faults(&self) -> Vec<SiteError> {
        let table = locked(&self.table);
        let copies = table.iter().flat_map(BTreeMap::values);
        copies.filter_map(|entry| entry.copy.held.read(|held| held.fault.clone())).collect()
    }

    /// Tells all readers that the node has ended.
    pub(super) fn close(&self) {
        let table = locked(&self.table).take();
        for Entry { copy, .. } in table.into_iter().flat_map(BTreeMap::into_values) {
            let fault = Some(SiteError::stopped(&copy.site));
            copy.held.change(|held| *held = Held { fault, ..Held::default() });
        }
    }

    /// Returns when the copy has ended for lack of readers. Names that lead nowhere end early.
    async fn expire(&self, copy: &Copy) {
        loop {
            sleep(self.limits.unread.min(EXPIRY_PERIOD)).await;
            let has_content = copy.held.read(|held| held.content.is_some());
            let limit = if has_content { self.limits.unread } else { EXPIRY_PERIOD };
            let mut table = locked(&self.table);
            if copy.unread_since().is_some_and(|since| since.elapsed() >= limit) {
                let key = (copy.site.clone(), copy.topic.clone());
                table.iter_mut().for_each(|table| drop(table.remove(&key)));
                return;
            }
        }
    }

    /// Ends one of the wanted copies without readers: an empty one, or the least recently read.
    fn evict(
        &self,
        table: &mut BTreeMap<(String, Topic), Entry>,
        is_wanted: impl Fn(&Copy) -> bool,
    ) -> bool {
        let rank = |copy: &Copy| {
            let since = copy.unread_since().filter(|_| is_wanted(copy))?;
            Some((copy.bytes.load(Ordering::Relaxed) > 0, since))
        };
        let ranked = table.iter().filter_map(|(key, entry)| Some((rank(&entry.copy)?, key)));
        let key = ranked.min().map(|(_, key)| key.clone());
        let Some(entry) = key.and_then(|key| table.remove(&key)) else { return false };
        entry.task.abort();
        self.resize(&entry.copy, 0);
        true
    }

    fn resize(&self, copy: &Copy, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.bytes.fetch_sub(copy.bytes.swap(bytes, Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Copy {
    fn unread_since(&self) -> Option<Instant> {
        let (count, since) = *locked(&self.readers);
        (count == 0).then_some(since)
    }
}

impl Feed {
    pub(super) fn site(&self) -> &str {
        &self.copy.site
    }

    pub(super) fn topic(&self) -> &Topic {
        &self.copy.topic
    }

    pub(super) fn held(&self) -> Held {
        self.copy.held.get()
    }

    pub(super) fn now_us(&self) -> u64 {
        self.copies.tasks.host.wall_ms().saturating_mul(1000)
    }

    /// Makes room for a version of this size. `is_apart` if it shares nothing with the shown one.
    pub(super) fn reserve(&self, bytes: usize, is_apart: bool) -> Result<(), SiteError> {
        let (copies, shown) = (&self.copies, self.shown_bytes());
        let too_large = |reason| Err(SiteError::new(self.site(), Fault::TooLarge, reason));
        if bytes > COPY_BYTES_MAX {
            return too_large(format!("a copy would take more than {} MiB", COPY_BYTES_MAX >> 20));
        }
        copies.resize(&self.copy, if is_apart { bytes + shown } else { bytes.max(shown) });
        let frees =
            |it: &Copy| !std::ptr::eq(it, &*self.copy) && it.bytes.load(Ordering::Relaxed) > 0;
        while copies.bytes.load(Ordering::Relaxed) > copies.limits.bytes {
            if !locked(&copies.table).as_mut().is_some_and(|table| copies.evict(table, frees)) {
                copies.resize(&self.copy, shown);
                let limit = copies.limits.bytes >> 20;
                return too_large(format!("the copies in use would take more than {limit} MiB"));
            }
        }
        Ok(())
    }

    /// Shows a version. With a fault, it is an old one of that age.
    pub(super) fn publish(
        &self,
        items: Items,
        version: Option<u64>,
        fault: Option<(SiteError, Duration)>,
    ) {
        let content = Some(Content::after(self.held().content.as_ref(), items, self.now_us()));
        let (fault, age) = fault.unzip();
        self.show(Held { content, fault, lost: age.map(|age| (Instant::now(), age)), version });
    }

    /// For a source: shows what it has now, and numbers it by the clock of this site.
    pub(super) fn offer(&self, items: Items, doubt: Option<SiteError>) {
        let held = self.held();
        let content = Content::after(held.content.as_ref(), items, self.now_us());
        let lost = doubt.as_ref().and(held.lost.or(Some((Instant::now(), Duration::ZERO))));
        self.show(Held {
            version: Some(content.index),
            content: Some(content),
            fault: doubt,
            lost,
        });
    }

    /// Says why the copy has not followed its source since `heard_at`. Its content stays, unless
    /// the site has withdrawn it.
    pub(super) fn fail(&self, mut error: SiteError, heard_at: Instant) {
        if Bug::EmptiesCopies.is_planted() {
            return self.publish(Items::default(), None, None);
        }
        let Held { mut content, lost, version, .. } = self.held();
        match (error.fault, self.topic()) {
            (Fault::Removed, _) | (Fault::Denied, Topic::Service(_) | Topic::Node(_)) => {
                content = None;
            }
            // The site exists, so a new gateway that does not know it is cut off from it.
            (Fault::Unknown, _) if content.is_some() => error.fault = Fault::Unreachable,
            _ => {}
        }
        let lost = lost.or(Some((heard_at, Duration::ZERO)));
        self.show(Held { content, fault: Some(error), lost, version });
    }

    /// For a source, which must not offer what it may no longer be allowed to.
    pub(super) fn withdraw(&self, error: SiteError) {
        self.show(Held { fault: Some(error), ..Held::default() });
    }

    fn show(&self, new: Held) {
        // After the end of the node, nothing may replace the notice of that.
        let is_news = |old: &Held| old.differs_from(&new) || old.version != new.version;
        if self.copy.held.read(|old| is_news(old) && !old.has_stopped()) {
            self.copy.held.change(|held| *held = new);
        }
        self.copies.resize(&self.copy, self.shown_bytes());
    }

    fn shown_bytes(&self) -> usize {
        self.copy.held.read(|held| held.content.as_ref().map_or(0, |it| it.items.bytes))
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.copies.resize(&self.copy, 0);
    }
}

impl CopyReader {
    fn new(copy: &Arc<Copy>) -> CopyReader {
        locked(&copy.readers).0 += 1;
        CopyReader(Arc::clone(copy))
    }

    /// What the copy has now.
    pub fn now(&self) -> Held {
        self.0.held.get()
    }

    /// Waits for the first version or the first fault, but for less than four seconds.
    pub async fn settled(&self) -> Held {
        let now = self.now();
        if now.is_settled() {
            return now;
        }
        let settled = timeout(FIRST_WAIT, self.changed_from(&now)).await;
        settled.unwrap_or_else(|_| {
            let fault = SiteError::unreachable(&self.0.site, "its answer has not arrived yet");
            Held { fault: Some(fault), ..Held::default() }
        })
    }

    /// Waits until the copy has other content or another fault.
    pub async fn changed_from(&self, known: &Held) -> Held {
        let is_news = |held: &&Held| held.is_settled() && held.differs_from(known);
        self.0.held.wait(|held| Some(held).filter(is_news).cloned()).await
    }
}

impl Clone for CopyReader {
    fn clone(&self) -> CopyReader {
        CopyReader::new(&self.0)
    }
}

impl Drop for CopyReader {
    fn drop(&mut self) {
        let mut readers = locked(&self.0.readers);
        *readers = (readers.0 - 1, Instant::now());
    }
}

impl Held {
    /// Whether it has content or a fault.
    pub fn is_settled(&self) -> bool {
        self.content.is_some() || self.fault.is_some()
    }

    /// For how long the content has not followed its source.
    pub fn age(&self) -> Duration {
        self.lost.map_or(Duration::ZERO, |(since, before)| before.saturating_add(since.elapsed()))
    }

    /// The content of a settled copy. With `allows_stale`, it may be up to a day old.
    pub fn usable(&self, allows_stale: bool) -> Result<&Arc<Content>, SiteError> {
        match (&self.content, &self.fault) {
            (Some(content), None) => Ok(content),
            (Some(content), Some(_)) if allows_stale && self.age() <= STALE_MAX => Ok(content),
            (_, Some(fault)) => Err(fault.clone()),
            (None, None) => Err(SiteError::unreachable("", "its answer has not arrived yet")),
        }
    }

    /// Whether the content of another node, which does not follow its source either, is a later one.
    /// Ages decide only where a release without versions is involved, since they depend on clocks.
    pub(super) fn is_outdated_by(&self, version: Option<u64>, age: Duration) -> bool {
        match self.version.zip(version) {
            _ if self.content.is_none() => true,
            Some((own, other)) => own < other,
            None => self.fault.is_some() && age < self.age(),
        }
    }

    /// The number for a content that follows this one, and that its source has numbered so.
    pub(super) fn next_version(&self, offered: u64) -> u64 {
        self.version.filter(|own| *own > offered).map_or(offered, |own| own.saturating_add(1))
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.fault.as_ref().is_some_and(|error| error.fault == Fault::Stopped)
    }

    fn differs_from(&self, other: &Held) -> bool {
        let index = |held: &Held| held.content.as_ref().map(|content| content.index);
        index(self) != index(other) || self.fault != other.fault
    }
}

/// A larger copy gets an error.
const COPY_BYTES_MAX: usize = 32 << 20;
const STALE_MAX: Duration = Duration::from_secs(24 * 3600);
const FIRST_WAIT: Duration = Duration::from_millis(3800);
const EXPIRY_PERIOD: Duration = Duration::from_secs(60);
