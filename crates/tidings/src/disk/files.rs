//! Stores the state of a node on disk. One writer thread commits everything that is pending in one
//! durable transaction, in order.
//!
//! The loop merges the transactions of the core into a mailbox, where the newest value of a key
//! wins. So the disk always contains the state after some prefix of all transactions, even after a
//! `kill -9`. If a commit fails, all transactions that the core sent before it learns of the
//! failure are dropped too, so that none is stored without its predecessors. Then the core sends
//! its whole state again, and the file is reopened, as the storage engine requires.
//!
//! ```text
//! DIR/lock          locked as long as a node lives on this directory
//! DIR/tidings.redb  tables `meta` (format, id, replaces, file) and `pairs` (the core's own)
//! DIR/numbers       the numbers that were reserved while the disk was full
//! DIR/encrypted     the key that encrypts; the file exists once this node has encrypted a packet
//! ```
//!
//! Only the owner can read any of this.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, UNIX_EPOCH};

use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use tidings_proto::NodeId;
use tidings_proto::io::Persist;
use tokio::sync::{mpsc, oneshot};

use super::quota::SectorQuota;
use super::sector::Sector;
use super::{Closing, Disk, DiskEvent, Recovered, last_key, private};
use crate::errors::{DataDirFault, StartError};
use crate::secure::LastKey;
use crate::watch::locked;

/// The loop's side of the writer thread.
#[derive(Debug)]
pub(crate) struct DataDir {
    mailbox: Arc<Mailbox>,
    events: mpsc::Receiver<DiskEvent>,
    ended: oneshot::Receiver<()>,
}

impl DataDir {
    /// Opens or creates the directory. A new one gets the identity `fresh_id`, which is on disk
    /// when this returns.
    pub(crate) async fn open(
        dir: PathBuf,
        fresh_id: NodeId,
    ) -> Result<(Box<DataDir>, Recovered), StartError> {
        let mailbox = Arc::new(Mailbox::default());
        let (events_tx, events) = mpsc::channel(EVENTS_WAITING_MAX);
        let (opened, opening) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let (at, inbox) = (dir.clone(), mailbox.clone());
        let body = move || {
            let writer = match Files::open(&at, fresh_id) {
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
            drop(end); // the files are closed and the lock is free
        };
        std::thread::Builder::new()
            .name("tidings-disk".to_owned())
            .spawn(body)
            .map_err(|source| StartError::System { what: "a thread for the disk", source })?;
        let gone = || DataDirFault::Corrupt("the storage engine gave up on it".to_owned());
        let recovered = opening
            .await
            .unwrap_or_else(|_| Err(gone()))
            .map_err(|reason| StartError::DataDir { path: dir, reason })?;
        Ok((Box::new(DataDir { mailbox, events, ended }), recovered))
    }
}

impl Disk for DataDir {
    fn persist(&mut self, persist: Persist) {
        self.mailbox.put(|batch| batch.add(persist));
    }

    fn renew(&mut self, id: NodeId, replaces: NodeId) {
        self.mailbox.put(|batch| batch.renewal = Some((id, Some(replaces))));
    }

    fn remember_key(&mut self, key: Option<LastKey>) {
        self.mailbox.put(|batch| batch.last_key = Some(key));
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
    changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The first and last transaction number; `None` if empty.
    span: Option<(u64, u64)>,
    renewal: Option<(NodeId, Option<NodeId>)>,
    last_key: Option<Option<LastKey>>,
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
        nothing && !self.closing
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
    renewal: Option<(NodeId, Option<NodeId>)>,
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

    fn report(&self, done: &Batch) -> Result<(), DataDirFault> {
        if let Some((_, upto)) = done.span {
            self.send_event(DiskEvent::Persisted { upto });
        }
        if let Some((id, replaces)) = done.renewal {
            let pairs = self.files.pairs()?;
            let recovered = Recovered { id, replaces, pairs, last_key: None };
            self.send_event(DiskEvent::Renewed(recovered));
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
    /// `None` after an error, until the file is open again.
    database: Option<Database>,
    /// `None` if the disk was already full when it should have been created.
    sector: Option<Sector>,
    dir: PathBuf,
    /// The device and the inode of the data file.
    identity: (u64, u64),
    _lock: DirectoryLock,
}

/// Closing the file is not enough to release the lock: a child process that another thread is
/// starting shares the descriptor until it calls exec.
struct DirectoryLock(File);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        let _ = self.0.unlock(); // if this fails, the last close releases it
    }
}

impl Files {
    fn open(dir: &Path, fresh_id: NodeId) -> Result<(Files, Recovered), DataDirFault> {
        fs::create_dir_all(dir)?;
        if !dir.is_dir() {
            return Err(DataDirFault::NotADirectory);
        }
        let lock = private::file().open(dir.join(LOCK_FILE))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(DataDirFault::InUse),
            Err(TryLockError::Error(e)) => return Err(e.into()),
        }
        let lock = DirectoryLock(lock);
        private::tighten(dir);
        let path = dir.join(DATA_FILE);
        if !path.try_exists()? {
            create(dir, &path, fresh_id)?;
        }
        let database = open_database(&path)?;
        let sector = match Sector::open(dir).map_err(DataDirFault::from) {
            Err(DataDirFault::Full(_)) => None,
            opened => Some(opened?),
        };
        let identity = identity(&path)?;
        let (database, dir) = (Some(database), dir.to_owned());
        let mut files = Files { database, sector, dir, identity, _lock: lock };
        let mut recovered = files.read()?;
        if files.is_copy()? {
            // The identity may have written more since the copy was made, and the members that
            // know of it may be away. Using its sequence numbers again would corrupt data.
            let (old, dir) = (recovered.id, files.dir.display());
            tracing::warn!(%old, new = %fresh_id, "{dir} was copied or restored: taking a new identity");
            // The original may still run, so the new identity does not replace the old one.
            files.commit(&Batch { renewal: Some((fresh_id, None)), ..Batch::default() })?;
            (recovered.id, recovered.replaces) = (fresh_id, None);
        }
        if let Some(sector) = &mut files.sector {
            recovered.pairs.extend(sector.pair()?);
        }
        Ok((files, recovered))
    }

    /// Whether the identity was first stored in another file. Version 0.1 did not record the file.
    fn is_copy(&self) -> Result<bool, DataDirFault> {
        let read = self.database()?.begin_read().map_err(engine)?;
        let stored = read.open_table(META).map_err(engine)?.get("file").map_err(engine)?;
        let found = file_mark(&self.dir.join(DATA_FILE))?;
        Ok(stored.is_some_and(|stored| stored.value() != found))
    }

    fn read(&self) -> Result<Recovered, DataDirFault> {
        let read = self.database()?.begin_read().map_err(engine)?;
        let meta = read.open_table(META).map_err(engine)?;
        let get = |name: &str| -> Result<Option<Vec<u8>>, DataDirFault> {
            Ok(meta.get(name).map_err(engine)?.map(|v| v.value().to_vec()))
        };
        let short = |what: &str| DataDirFault::Corrupt(format!("{what} has the wrong length"));
        let format = get("format")?.ok_or_else(|| short("format"))?;
        let found = u32::from_le_bytes(format.try_into().map_err(|_| short("format"))?);
        if found != FORMAT {
            return Err(DataDirFault::Format { found, expected: FORMAT });
        }
        let id = get("id")?.ok_or_else(|| short("id"))?;
        let id = NodeId(id.try_into().map_err(|_| short("id"))?);
        let replaces = match get("replaces")? {
            None => None,
            Some(bytes) => Some(NodeId(bytes.try_into().map_err(|_| short("replaces"))?)),
        };
        let last_key = last_key::read(&self.dir)?;
        Ok(Recovered { id, replaces, pairs: self.pairs()?, last_key })
    }

    fn remember_key(&self, key: Option<LastKey>) {
        if let Err(e) = last_key::write(&self.dir, key) {
            let dir = self.dir.display();
            tracing::error!("{dir}: a restart may send plaintext: cannot remember the key: {e}");
        }
    }

    fn pairs(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>, DataDirFault> {
        let read = self.database()?.begin_read().map_err(engine)?;
        let table = read.open_table(PAIRS).map_err(engine)?;
        let mut pairs = Vec::new();
        for pair in table.iter().map_err(engine)? {
            let (key, value) = pair.map_err(engine)?;
            pairs.push((key.value().to_vec(), value.value().to_vec()));
        }
        Ok(pairs)
    }

    /// Stores the changes. What is written to a deleted file would be lost with the process, so this
    /// also checks before and afterwards that the file is still there.
    fn commit(&mut self, batch: &Batch) -> Result<(), DataDirFault> {
        self.check_in_place()?;
        if batch.changes.is_empty() && batch.renewal.is_none() {
            return Ok(());
        }
        if self.database.is_none() {
            self.database = Some(open_database(&self.dir.join(DATA_FILE))?);
        }
        let written = write(self.database()?, &self.dir, batch);
        if written.is_err() {
            self.database = None; // after an I/O error the engine wants to be opened again
        }
        written.and_then(|()| self.check_in_place())
    }

    fn check_in_place(&self) -> Result<(), DataDirFault> {
        match identity(&self.dir.join(DATA_FILE)) {
            Ok(found) if found == self.identity => Ok(()),
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e.into()),
            _ => Err(DataDirFault::Gone),
        }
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

    fn database(&self) -> Result<&Database, DataDirFault> {
        self.database.as_ref().ok_or_else(|| io::Error::other("the data file is closed").into())
    }
}

/// The device and the inode of a file.
fn identity(path: &Path) -> io::Result<(u64, u64)> {
    let found = fs::metadata(path)?;
    Ok((found.dev(), found.ino()))
}

/// What distinguishes a file from its copies: its inode and, if the file system records it, the time
/// of its creation. The device is left out, because its number can change with a reboot.
fn file_mark(path: &Path) -> io::Result<Vec<u8>> {
    let found = fs::metadata(path)?;
    let created = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let created = created.unwrap_or_default().as_nanos() as u64;
    Ok([found.ino(), created].map(u64::to_le_bytes).concat())
}

fn write(database: &Database, dir: &Path, batch: &Batch) -> Result<(), DataDirFault> {
    let mut transaction = database.begin_write().map_err(engine)?;
    transaction.set_durability(Durability::Immediate).map_err(engine)?;
    {
        let mut pairs = transaction.open_table(PAIRS).map_err(engine)?;
        for (key, value) in &batch.changes {
            match value {
                Some(value) => pairs.insert(&key[..], &value[..]).map_err(engine)?,
                None => pairs.remove(&key[..]).map_err(engine)?,
            };
        }
    }
    if let Some((id, replaces)) = batch.renewal {
        let mut meta = transaction.open_table(META).map_err(engine)?;
        meta.insert("id", &id.0[..]).map_err(engine)?;
        match replaces {
            Some(old) => meta.insert("replaces", &old.0[..]).map_err(engine)?,
            None => meta.remove("replaces").map_err(engine)?,
        };
        meta.insert("file", &file_mark(&dir.join(DATA_FILE))?[..]).map_err(engine)?;
    }
    transaction.commit().map_err(engine)
}

/// Creates the file under another name first, so a crash leaves either no file or a complete one.
fn create(dir: &Path, path: &Path, id: NodeId) -> Result<(), DataDirFault> {
    let draft = dir.join(TEMP_FILE);
    let made = write_fresh(&draft, id).and_then(|()| {
        fs::rename(&draft, path)?;
        sync_directory(dir)?;
        Ok(())
    });
    if made.is_err() {
        let _ = fs::remove_file(&draft);
    }
    made
}

fn write_fresh(draft: &Path, id: NodeId) -> Result<(), DataDirFault> {
    match fs::remove_file(draft) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e.into()),
        _ => {}
    }
    private::file().open(draft)?;
    let database = builder().create(draft).map_err(engine)?;
    let transaction = database.begin_write().map_err(engine)?;
    {
        let mut meta = transaction.open_table(META).map_err(engine)?;
        meta.insert("format", &FORMAT.to_le_bytes()[..]).map_err(engine)?;
        meta.insert("id", &id.0[..]).map_err(engine)?;
        meta.insert("file", &file_mark(draft)?[..]).map_err(engine)?;
        transaction.open_table(PAIRS).map_err(engine)?;
    }
    transaction.commit().map_err(engine)
}

fn open_database(path: &Path) -> Result<Database, DataDirFault> {
    builder().open(path).map_err(engine)
}

fn builder() -> redb::Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    builder
}

/// A new file survives a power failure only if its directory is synced.
pub(super) fn sync_directory(dir: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(dir)?.sync_all() } else { Ok(()) }
}

/// Converts an error of the storage engine to one that operators understand.
fn engine(error: impl Into<redb::Error>) -> DataDirFault {
    match error.into() {
        redb::Error::DatabaseAlreadyOpen => DataDirFault::InUse,
        redb::Error::Io(e) => e.into(),
        redb::Error::Corrupted(text) => DataDirFault::Corrupt(text),
        other @ (redb::Error::PreviousIo | redb::Error::DatabaseClosed) => {
            DataDirFault::Io(io::Error::other(other.to_string()))
        }
        other => DataDirFault::Corrupt(other.to_string()),
    }
}

const PAIRS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("pairs");
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const FORMAT: u32 = 1;
pub(super) const LOCK_FILE: &str = "lock";
pub(super) const DATA_FILE: &str = "tidings.redb";
pub(super) const TEMP_FILE: &str = "tidings.redb.new";
/// Small, because the core has all state in memory and reads the file only once.
const CACHE_BYTES: usize = 1024 * 1024;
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
        DataDir::open(dir.to_owned(), FIRST).await.expect("opens")
    }

    async fn fault(dir: &Path) -> DataDirFault {
        match DataDir::open(dir.to_owned(), FIRST).await {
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
        assert_eq!((new.id, new.replaces, new.pairs.len()), (FIRST, None, 0));
        for seq in 1..=500 {
            disk.persist(set(seq, &format!("k{}", seq % 10), &seq.to_le_bytes()));
        }
        disk.persist(Persist { seq: 501, changes: vec![(b"k0".to_vec(), None)] });
        persisted(&mut disk, 501).await;
        disk.persist(set(502, "last", b"committed by close"));
        disk.close().await;

        let (disk, old) = DataDir::open(dir.path().into(), NodeId([9; 16])).await.unwrap();
        assert_eq!(old.id, FIRST, "not the fresh one");
        assert_eq!(old.pairs.len(), 10);
        assert_eq!(old.pairs[0], (b"k1".to_vec(), 491u64.to_le_bytes().to_vec()));
        assert_eq!(old.pairs[9].0, b"last");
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
                DiskEvent::Renewed(renewed) => break renewed,
                DiskEvent::Persisted { upto: 1 } => {}
                other => panic!("{other:?}"),
            }
        };
        assert_eq!((renewed.id, renewed.pairs.len()), (NodeId([2; 16]), 1));
        disk.close().await;
        let (_disk, recovered) = open(dir.path()).await;
        assert_eq!((recovered.id, recovered.replaces), (NodeId([2; 16]), Some(FIRST)));
    }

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
        let (other, new) = DataDir::open(dir.clone(), NodeId([9; 16])).await.unwrap();
        disk.persist(set(2, "k", b"w"));
        assert_eq!(format!("{:?}", event(&mut disk).await), format!("{gone:?}"));
        assert!(new.pairs.is_empty());
        other.close().await;
        disk.close().await;
        assert!(open(&dir).await.1.pairs.is_empty());
    }

    #[tokio::test]
    async fn a_directory_in_use_is_refused_until_it_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = open(dir.path()).await;
        assert!(matches!(fault(dir.path()).await, DataDirFault::InUse));
        disk.close().await;
        open(dir.path()).await.0.close().await;
    }

    #[test]
    fn a_descriptor_in_a_child_process_does_not_keep_the_lock() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let inherited = file.reopen().unwrap();
        inherited.lock().unwrap();
        drop(DirectoryLock(inherited.try_clone().unwrap()));
        file.as_file().try_lock().unwrap();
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
        assert_eq!(recovered.pairs.len(), 20);
        disk.close().await;
    }

    #[tokio::test]
    async fn later_writes_fail_until_a_failed_write_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let mount = |args: &[&str]| {
            let done =
                std::process::Command::new(args[0]).args(&args[1..]).arg(dir.path()).output();
            done.is_ok_and(|out| out.status.success())
        };
        if !mount(&["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs"]) {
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
        disk.persist(set(4, "b", b"1"));
        persisted(&mut disk, 4).await;
        disk.close().await;
        let (disk, recovered) = open(&home).await;
        let keys: Vec<_> = recovered.pairs.iter().map(|(k, _)| &k[..]).collect();
        assert_eq!(keys, [b"a", b"b"]);
        disk.close().await;
        assert!(mount(&["umount"]));
    }
}
