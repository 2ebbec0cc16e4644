//! Stores the state of a node on disk. One writer thread commits everything that is pending in one
//! durable transaction, in order.
//!
//! The loop merges the transactions of the core into a mailbox, where the newest value of a key
//! wins. So the disk always contains the state after some prefix of all transactions, even after a
//! `kill -9`. If a commit fails, all transactions that the core sent before it learns of the
//! failure are dropped too, so that none is stored without its predecessors. Then the core sends
//! the keys of these transactions again.
//!
//! ```text
//! DIR/lock          locked as long as a node lives on this directory
//! DIR/tidings.redb  the data file (see `database`)
//! DIR/numbers       the numbers that were reserved while the disk was full
//! DIR/encrypted     the key that encrypts; the file exists once this node has encrypted a packet
//! DIR/consensus.*   what the node knows about the Raft log, and the file of a voter
//! ```
//!
//! Only the owner can read any of this.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use tidings_files::{DirectoryLock, Identity, drop_cache, sync_name};
use tidings_proto::NodeId;
use tidings_proto::io::Persist;
use tokio::sync::{mpsc, oneshot};

use super::database::{Changes, DataFile, NewIdentity, Stored};
use super::quota::SectorQuota;
use super::sector::Sector;
use super::{Closing, Disk, DiskEvent, LastKey, Recovered, Remember, known, last_key, private};
use crate::errors::{DataDirFault, StartError};
use crate::mutex::locked;

/// The loop's side of the writer thread.
#[derive(Debug)]
pub(crate) struct DataDir {
    mailbox: Arc<Mailbox>,
    events: mpsc::Receiver<DiskEvent>,
    ended: oneshot::Receiver<()>,
}

impl DataDir {
    /// Opens or creates the directory. A new one gets the identity `fresh_id`, which is on disk
    /// when this returns. `in_use` is dropped once the directory is free again.
    pub(crate) async fn open(
        dir: PathBuf,
        cluster: &str,
        fresh_id: NodeId,
        in_use: impl Send + 'static,
    ) -> Result<(Box<DataDir>, Recovered), StartError> {
        let mailbox = Arc::new(Mailbox::default());
        let (events_tx, events) = mpsc::channel(EVENTS_WAITING_MAX);
        let (opened, opening) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let (at, cluster, inbox) = (dir.clone(), cluster.to_owned(), mailbox.clone());
        let body = move || {
            let writer = match Files::open(&at, &cluster, fresh_id) {
                Err(fault) => return drop(opened.send(Err(fault))),
                Ok((files, recovered)) => {
                    let _ = opened.send(Ok(recovered));
                    Writer {
                        files,
                        inbox,
                        events_tx,
                        renewal: None,
                        quota: SectorQuota::default(),
                        last: 0,
                    }
                }
            };
            writer.run();
            drop((end, in_use)); // the files are closed and the lock is free
        };
        let span = tracing::Span::current();
        std::thread::Builder::new()
            .name("tidings-disk".to_owned())
            .spawn(move || span.in_scope(body))
            .map_err(|source| StartError::System { what: "a thread for the disk", source })?;

        // Its `Drop` ends the thread, also if this future is dropped.
        let data_dir = Box::new(DataDir { mailbox, events, ended });
        let gone = || DataDirFault::Corrupt("the storage engine gave up on it".to_owned());
        let recovered = opening
            .await
            .unwrap_or_else(|_| Err(gone()))
            .map_err(|reason| StartError::DataDir { path: dir, reason })?;
        Ok((data_dir, recovered))
    }
}

impl Disk for DataDir {
    fn persist(&mut self, persist: Persist) {
        self.mailbox.put(|batch| batch.add(persist));
    }

    fn renew(&mut self, id: NodeId, replaces: NodeId) {
        self.mailbox.put(|batch| batch.renewal = Some((id, replaces)));
    }

    fn remember_key(&mut self, key: Option<LastKey>) {
        self.mailbox.put(|batch| batch.last_key = Some(key));
    }

    fn remember(&mut self, remember: Remember) {
        self.mailbox.put(|batch| batch.to_remember.push(remember));
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<DiskEvent>> {
        let event = self.events.poll_recv(cx);
        if let Poll::Ready(Some(DiskEvent::Failed { .. })) = event {
            self.mailbox.put(|batch| batch.refused = false);
        }
        event
    }

    fn close(mut self: Box<Self>) -> Closing {
        self.events.close();
        self.mailbox.put(|batch| batch.closing = true);
        Box::pin(async move {
            let _ = (&mut self.ended).await; // the writer drops the sender when it has ended
        })
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        self.mailbox.put(|batch| batch.closing = true);
    }
}

/// Collects transactions while the writer is busy. It can never be larger than the state, which is
/// in memory anyway. The lock is held only for one merge or one take.
#[derive(Debug, Default)]
struct Mailbox {
    batch: Mutex<Batch>,
    filled: Condvar,
}

/// Several transactions merged into one.
#[derive(Debug, Default)]
struct Batch {
    changes: Changes,
    /// The first and last transaction number; `None` if empty.
    span: Option<(u64, u64)>,
    renewal: Option<NewIdentity>,
    last_key: Option<Option<LastKey>>,
    to_remember: Vec<Remember>,
    closing: bool,
    /// A commit failed and the core does not know it yet, so its transactions are dropped.
    refused: bool,
}

impl Batch {
    fn add(&mut self, persist: Persist) {
        if self.refused {
            return;
        }
        let first = self.span.map_or(persist.seq, |(first, _)| first);
        self.span = Some((first, persist.seq));
        self.changes.extend(persist.changes);
    }

    /// Takes the pending transactions. The flag for a failure stays set.
    fn take(&mut self) -> Batch {
        let refused = self.refused;
        let due = std::mem::take(self);
        self.refused = refused;
        due
    }

    fn is_empty(&self) -> bool {
        let nothing = self.span.is_none() && self.renewal.is_none() && self.last_key.is_none();
        nothing && self.to_remember.is_empty() && !self.closing
    }
}

impl Mailbox {
    fn put(&self, change: impl FnOnce(&mut Batch)) {
        change(&mut locked(&self.batch));
        self.filled.notify_one();
    }

    /// Waits for work, for [`FILE_CHECK_INTERVAL`] at most. After a failure it pauses first, unless
    /// the node is stopping.
    fn take(&self, pause: Option<Duration>) -> Batch {
        let mut batch = locked(&self.batch);
        if let Some(pause) = pause {
            let waited = self.filled.wait_timeout_while(batch, pause, |b| !b.closing);
            batch = waited.unwrap_or_else(PoisonError::into_inner).0;
        } else {
            let waited =
                self.filled.wait_timeout_while(batch, FILE_CHECK_INTERVAL, |b| b.is_empty());
            batch = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        batch.take()
    }
}

/// The writer thread.
struct Writer {
    files: Files,
    inbox: Arc<Mailbox>,
    events_tx: mpsc::Sender<DiskEvent>,
    /// A change of identity that failed and is retried until it succeeds.
    renewal: Option<NewIdentity>,
    quota: SectorQuota,
    /// The last transaction that was taken from the mailbox.
    last: u64,
}

impl Writer {
    fn run(mut self) {
        loop {
            let mut batch = self.inbox.take(self.renewal.map(|_| RETRY_PAUSE));
            batch.renewal = batch.renewal.or(self.renewal.take());
            if let Some(key) = batch.last_key {
                self.files.remember_key(key);
            }
            for remember in batch.to_remember.drain(..) {
                remember.store(|content| known::write(&self.files.dir, &content));
            }
            self.last = batch.span.map_or(self.last, |(_, last)| last);
            match self.files.commit(&batch).and_then(|()| self.report(&batch)) {
                Ok(()) => {}
                Err(DataDirFault::Full(e)) if self.store_in_sector(&batch) => {
                    self.report_stored_in_sector(&batch, DataDirFault::Full(e));
                }
                Err(fault) => self.failed(&batch, fault),
            }
            if batch.closing {
                return;
            }
        }
    }

    fn report(&mut self, done: &Batch) -> Result<(), DataDirFault> {
        if let Some((_, upto)) = done.span {
            self.send_event(DiskEvent::Persisted { upto });
        }
        if let Some((id, _)) = done.renewal {
            let pairs = self.files.data.pairs()?;
            self.send_event(DiskEvent::Renewed { id, pairs });
        }
        Ok(())
    }

    /// Stores a reservation of numbers outside the database. Returns false if the batch is anything
    /// else, or if that is impossible.
    fn store_in_sector(&mut self, batch: &Batch) -> bool {
        self.quota.admits(batch.changes.keys()) && self.files.store_in_sector(batch)
    }

    /// Reports that the numbers are reserved, and at once that nothing else can be written.
    fn report_stored_in_sector(&self, batch: &Batch, fault: DataDirFault) {
        let Some((_, upto)) = batch.span else { return };
        self.refuse();
        self.send_event(DiskEvent::Persisted { upto });
        tracing::error!("{}: running without writing: {fault}", self.files.dir.display());
        self.send_event(DiskEvent::Failed { seq: upto + 1, fault });
    }

    fn failed(&mut self, batch: &Batch, fault: DataDirFault) {
        tracing::error!("{}: write failed: {fault}", self.files.dir.display());
        self.renewal = batch.renewal;
        let idle = matches!(fault, DataDirFault::Gone).then_some(self.last + 1);
        let Some(seq) = batch.span.map(|(first, _)| first).or(idle) else { return };
        self.refuse();
        self.send_event(DiskEvent::Failed { seq, fault });
    }

    /// Drops all pending transactions, and later ones until the core knows of the failure.
    fn refuse(&self) {
        let mut waiting = locked(&self.inbox.batch);
        waiting.changes.clear();
        waiting.span = None;
        waiting.refused = true;
    }

    fn send_event(&self, event: DiskEvent) {
        let _ = self.events_tx.blocking_send(event); // the loop is gone: nobody wants to know
    }
}

/// The open directory. Fields are dropped in order, so the lock is released last.
struct Files {
    data: DataFile,
    /// `None` if the disk was already full when it should have been created.
    sector: Option<Sector>,
    dir: PathBuf,
    /// Of the data file.
    identity: Identity,
    _lock: DirectoryLock,
}

impl Files {
    /// A directory that is refused stays as it is.
    fn open(
        dir: &Path,
        cluster: &str,
        fresh_id: NodeId,
    ) -> Result<(Files, Recovered), DataDirFault> {
        if !dir.exists() {
            fs::create_dir_all(dir).and_then(|()| sync_name(dir))?;
        }
        if !dir.is_dir() {
            return Err(DataDirFault::NotADirectory);
        }
        let lock = DirectoryLock::take(&dir.join(LOCK_FILE)).map_err(unlockable)?;
        let path = dir.join(DATA_FILE);
        if !path.try_exists()? {
            DataFile::create(&path, cluster, fresh_id)?;
        }
        drop_cache(&path)?;
        let stored = Stored::read(&path)?;
        stored.check_cluster(cluster)?;
        private::tighten(dir);
        let Stored { id, replaces, .. } = stored;
        let has_signed = stored.survey.has_signed;
        let mut data = DataFile::open(&path, cluster, stored)?;
        let mut sector = match Sector::open(dir).map_err(DataDirFault::from) {
            Err(DataDirFault::Full(_)) => None,
            opened => Some(opened?),
        };
        let mut pairs = data.pairs()?;
        if let Some(sector) = &mut sector {
            pairs = pairs.followed_by(sector.pair()?);
        }
        let (last_key, known) = (last_key::read(dir)?, known::read(dir));
        let recovered = Recovered { id, replaces, pairs, has_signed, last_key, known };
        let identity = Identity::of(&path)?;
        Ok((Files { data, sector, dir: dir.to_owned(), identity, _lock: lock }, recovered))
    }

    fn remember_key(&self, key: Option<LastKey>) {
        if let Err(e) = last_key::write(&self.dir, key) {
            let dir = self.dir.display();
            tracing::error!("{dir}: a restart may send plaintext: cannot remember the key: {e}");
        }
    }

    /// Stores the changes. What is written to a deleted file would be lost with the process, so this
    /// also checks before and afterwards that the file is still there.
    fn commit(&mut self, batch: &Batch) -> Result<(), DataDirFault> {
        self.check_in_place()?;
        if batch.changes.is_empty() && batch.renewal.is_none() {
            return Ok(());
        }
        self.data.commit(&batch.changes, batch.renewal)?;
        self.check_in_place()
    }

    fn check_in_place(&self) -> Result<(), DataDirFault> {
        self.identity.is_at(&self.dir.join(DATA_FILE))?.then_some(()).ok_or(DataDirFault::Gone)
    }

    /// Stores a transaction of one pair outside the database. Returns false if that is impossible.
    fn store_in_sector(&mut self, batch: &Batch) -> bool {
        let mut changes = batch.changes.iter();
        let (Some((key, Some(value))), None, None) =
            (changes.next(), changes.next(), batch.renewal)
        else {
            return false;
        };
        self.sector.as_mut().is_some_and(|sector| match sector.keep(key, value) {
            Ok(kept) => kept,
            Err(e) => {
                tracing::error!("{}: numbers: {e}", self.dir.display());
                false
            }
        })
    }
}

/// Reads the directory of a stopped node without changing it. Keep the lock while you read.
pub(crate) fn read_only(dir: &Path) -> Result<(Option<DirectoryLock>, Stored), StartError> {
    let read = || {
        let lock = DirectoryLock::take_if_present(&dir.join(LOCK_FILE)).map_err(unlockable)?;
        Stored::read(&dir.join(DATA_FILE)).map(|stored| (lock, stored))
    };
    read().map_err(|reason| StartError::DataDir { path: dir.to_owned(), reason })
}

fn unlockable(error: io::Error) -> DataDirFault {
    if error.kind() == io::ErrorKind::ResourceBusy { DataDirFault::InUse } else { error.into() }
}

pub(super) const LOCK_FILE: &str = "lock";
pub(super) const DATA_FILE: &str = "tidings.redb";
pub(super) const TEMP_FILE: &str = "tidings.redb.new";
const EVENTS_WAITING_MAX: usize = 16;
/// How often the writer checks that its files still exist while there is nothing to write.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Pause before a change of identity is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: NodeId = NodeId([1; 16]);

    fn set(seq: u64, key: &str, value: &[u8]) -> Persist {
        Persist { seq, changes: vec![(key.into(), Some(value.to_vec()))] }
    }

    async fn open(dir: &Path) -> (Box<DataDir>, Recovered) {
        DataDir::open(dir.to_owned(), "c", FIRST, ()).await.expect("opens")
    }

    async fn fault(dir: &Path) -> DataDirFault {
        match DataDir::open(dir.to_owned(), "c", FIRST, ()).await {
            Err(StartError::DataDir { reason, .. }) => reason,
            other => panic!("refused with the directory named, not {other:?}"),
        }
    }

    async fn event(disk: &mut DataDir) -> DiskEvent {
        let next = std::future::poll_fn(|cx| disk.poll_event(cx));
        let limit = Duration::from_secs(20);
        tokio::time::timeout(limit, next).await.expect("in time").expect("the writer lives")
    }

    async fn persisted(disk: &mut DataDir, upto: u64) {
        loop {
            match event(disk).await {
                DiskEvent::Persisted { upto: n } if n >= upto => return,
                DiskEvent::Persisted { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    }

    #[tokio::test]
    async fn pairs_and_identity_survive_and_a_later_change_wins() {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk, new) = open(dir.path()).await;
        assert_eq!((new.id, new.replaces, new.pairs.count()), (FIRST, None, 0));
        for seq in 1..=500 {
            disk.persist(set(seq, &format!("k{}", seq % 10), &seq.to_le_bytes()));
        }
        disk.persist(Persist { seq: 501, changes: vec![(b"k0".to_vec(), None)] });
        persisted(&mut disk, 501).await;
        disk.persist(set(502, "last", b"committed by close"));
        disk.close().await;

        let (disk, old) = DataDir::open(dir.path().into(), "c", NodeId([9; 16]), ()).await.unwrap();
        assert_eq!(old.id, FIRST, "not the fresh one");
        let pairs = Vec::from_iter(old.pairs);
        assert_eq!(pairs.len(), 10);
        assert_eq!(pairs[0], (b"k1".to_vec(), 491u64.to_le_bytes().to_vec()));
        assert_eq!(pairs[9].0, b"last");
        disk.close().await;
    }

    #[tokio::test]
    async fn a_new_identity_comes_after_what_was_written_and_names_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk, _) = open(dir.path()).await;
        disk.persist(set(1, "k", b"v"));
        disk.renew(NodeId([2; 16]), FIRST);
        let renewed = loop {
            match event(&mut disk).await {
                DiskEvent::Renewed { id, pairs } => break (id, pairs.count()),
                DiskEvent::Persisted { upto: 1 } => {}
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(renewed, (NodeId([2; 16]), 1));
        disk.close().await;
        let (_disk, recovered) = open(dir.path()).await;
        assert_eq!((recovered.id, recovered.replaces), (NodeId([2; 16]), Some(FIRST)));
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn only_the_owner_can_read_a_data_directory() {
        use std::os::unix::fs::PermissionsExt;
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        let modes = || {
            let paths = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
            let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
            (mode(&dir), paths.map(|path| mode(&path)).collect::<Vec<u32>>())
        };
        open(&dir).await.0.close().await;
        assert_eq!(modes(), (0o700, vec![0o600; 3]));

        let open_to_all = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        };
        let loosen = || {
            open_to_all(&dir, 0o755);
            for entry in fs::read_dir(&dir).unwrap() {
                open_to_all(&entry.unwrap().path(), 0o644);
            }
        };
        loosen();
        open(&dir).await.0.close().await;
        assert_eq!(modes(), (0o700, vec![0o600; 3]), "of an older version");

        fs::write(dir.join("of another program"), "").unwrap();
        loosen();
        open(&dir).await.0.close().await;
        let (of_dir, mut of_files) = modes();
        of_files.sort_unstable();
        assert_eq!((of_dir, of_files), (0o755, vec![0o600, 0o600, 0o600, 0o644]));
    }

    #[tokio::test]
    async fn a_deleted_or_replaced_directory_fails_even_without_a_write() {
        let parent = tempfile::tempdir().unwrap();
        let (dir, aside) = (parent.path().join("data"), parent.path().join("aside"));
        let (mut disk, _) = open(&dir).await;
        disk.persist(set(1, "k", b"v"));
        persisted(&mut disk, 1).await;
        fs::rename(&dir, &aside).unwrap();
        let gone = DiskEvent::Failed { seq: 2, fault: DataDirFault::Gone };
        assert_eq!(format!("{:?}", event(&mut disk).await), format!("{gone:?}"));
        // Another node starts there. Its data must not be touched.
        let (other, new) = DataDir::open(dir.clone(), "c", NodeId([9; 16]), ()).await.unwrap();
        disk.persist(set(2, "k", b"w"));
        assert_eq!(format!("{:?}", event(&mut disk).await), format!("{gone:?}"));
        assert_eq!(new.pairs.count(), 0);
        other.close().await;
        disk.close().await;
        let (_disk, reopened) = open(&dir).await;
        assert_eq!(reopened.pairs.count(), 0);
    }

    #[tokio::test]
    async fn a_directory_in_use_is_refused_until_it_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = open(dir.path()).await;
        assert!(matches!(fault(dir.path()).await, DataDirFault::InUse));
        disk.close().await;
        open(dir.path()).await.0.close().await;
    }

    #[tokio::test]
    async fn damaged_files_are_reported_and_left_untouched() {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk, _) = open(dir.path()).await;
        for seq in 1..=20 {
            disk.persist(set(seq, &format!("key {seq}"), &vec![seq as u8; 5000]));
        }
        persisted(&mut disk, 20).await;
        disk.close().await;
        let path = dir.path().join(DATA_FILE);
        let whole = fs::read(&path).unwrap();
        let garbage = whole.iter().enumerate().map(|(i, b)| b ^ (i * 31) as u8).collect();
        let mut flipped = whole.clone();
        let inside = whole.windows(64).position(|w| w == [7; 64]).unwrap();
        flipped[inside] ^= 1;
        let mut cases = vec![garbage, flipped, b"short".to_vec(), whole[..9].to_vec(), vec![]];
        cases.extend((1..8).map(|n| whole[..whole.len() * n / 8].to_vec()));
        for bad in cases {
            fs::write(&path, &bad).unwrap();
            let fault = fault(dir.path()).await;
            assert!(matches!(fault, DataDirFault::Corrupt(_)), "{fault:?}");
            assert!(fs::read(&path).unwrap() == bad, "changed: {fault}, {} bytes", bad.len());
        }
        fs::write(&path, &whole).unwrap();
        let (disk, recovered) = open(dir.path()).await;
        assert_eq!(recovered.pairs.count(), 20);
        disk.close().await;
    }

    #[tokio::test]
    async fn damage_to_the_last_commit_before_a_crash_is_reported() {
        let (dir, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (mut disk, _) = open(dir.path()).await;
        for seq in 1..=2 {
            disk.persist(set(seq, &format!("key {seq}"), &[seq as u8; 500]));
            persisted(&mut disk, seq).await;
        }
        let whole = fs::read(dir.path().join(DATA_FILE)).unwrap();
        disk.close().await;
        let path = crashed.path().join(DATA_FILE);
        let mut flipped = whole.clone();
        flipped[whole.windows(64).position(|w| w == [2; 64]).unwrap()] ^= 1;
        for bad in [&flipped, &whole[..8192]] {
            fs::write(&path, bad).unwrap();
            assert!(fault(crashed.path()).await.to_string().contains("tidings.redb is corrupt"));
            assert!(fs::read(&path).unwrap() == bad);
        }
        fs::write(&path, &whole).unwrap();
        assert_eq!(read_only(crashed.path()).unwrap().1.survey.count, 2);
        assert!(fs::read(&path).unwrap() == whole);
    }

    #[tokio::test]
    async fn damage_while_the_pairs_are_loaded_is_not_taken_for_their_end() {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk, _) = open(dir.path()).await;
        (1..=12).for_each(|seq| disk.persist(set(seq, &seq.to_string(), &vec![1; 120_000])));
        disk.close().await;

        let (disk, mut recovered) = open(dir.path()).await;
        fs::write(dir.path().join(DATA_FILE), b"").unwrap();
        assert!(recovered.pairs.by_ref().count() < 12);
        assert!(recovered.pairs.finish().is_err());
        disk.close().await;
    }

    #[tokio::test]
    async fn a_start_frees_the_space_of_deleted_values() {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk, _) = open(dir.path()).await;
        (1..=60).for_each(|seq| disk.persist(set(seq, &seq.to_string(), &vec![1; 250_000])));
        persisted(&mut disk, 60).await;
        let changes = (1..60).map(|key| (key.to_string().into(), None)).collect();
        disk.persist(Persist { seq: 61, changes });
        disk.close().await;
        let (disk, recovered) = open(dir.path()).await;
        assert_eq!(recovered.pairs.count(), 1);
        assert!(fs::metadata(dir.path().join(DATA_FILE)).unwrap().len() < 5_500_000);
        disk.close().await;
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux mounts a tmpfs like this")]
    async fn later_writes_fail_until_a_failed_write_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let mount = |args: &[&str]| {
            let done =
                std::process::Command::new(args[0]).args(&args[1..]).arg(dir.path()).output();
            done.is_ok_and(|out| out.status.success())
        };
        if !mount(&["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs"]) {
            assert!(std::env::var_os("CI").is_none(), "CI must be able to mount a file system");
            println!("skipped: no right to mount a small file system");
            return;
        }
        let ballast = dir.path().join("ballast");
        let home = dir.path().join("home");
        fs::write(&ballast, vec![0; 8 << 20]).unwrap_err();
        assert!(matches!(fault(&home).await, DataDirFault::Full(_)));
        fs::remove_file(&ballast).unwrap();
        let (mut disk, _) = open(&home).await;
        disk.persist(set(1, "a", b"1"));
        persisted(&mut disk, 1).await;

        fs::write(&ballast, vec![0; 8 << 20]).unwrap_err();
        disk.persist(set(2, "big", &[7; 1_500_000]));
        while !locked(&disk.mailbox.batch).refused {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        disk.persist(set(3, "small", b"lost too"));
        assert!(matches!(event(&mut disk).await, DiskEvent::Failed { seq: 2, .. }));
        fs::remove_file(&ballast).unwrap();
        // The file may rest for a while before it is opened again.
        for seq in 4..400 {
            disk.persist(set(seq, "b", b"1"));
            match event(&mut disk).await {
                DiskEvent::Persisted { .. } => break,
                _ => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
        disk.close().await;
        let (disk, recovered) = open(&home).await;
        let keys: Vec<_> = recovered.pairs.map(|(key, _)| key).collect();
        assert_eq!(keys, [b"a", b"b"]);
        disk.close().await;
        assert!(mount(&["umount"]));
    }
}
