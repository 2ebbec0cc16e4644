//! Writes records to a node. These are new writes, so they win over earlier deletes and changes.
//!
//! The exception is a record whose write the cluster has never seen. It becomes a copy of that write,
//! which loses to what members of the saved cluster bring later.

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::slice;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tidings::errors::CommandError;
use tidings::flags::Share;
use tidings::kv::{EntryView, Policy};
use tidings::merge::Operation;
use tidings::{Error, Keyspace, Node, Stopped};
use tidings_proto::base::policy::{ACL, POLICIES};
use tidings_proto::io::{SavedEntry, SavedValue};
use tidings_proto::limits::{LIFETIME_MS_MAX, WRITES_PER_COMMAND_MAX};
use tidings_proto::state::flag;

use super::logical::Logical;
use super::record::{FlagRecord, KeyspaceRecord, MergingRecord, PlainRecord, Record};
use crate::api::snapshot::Outcome;
use crate::os;

/// Records that are written at once, so that they share commits of the disk.
const CONCURRENT_MAX: usize = 128;
/// A group arrives whole or not at all, so large values go alone.
const GROUP_BYTES_MAX: usize = 32 * 1024;
/// How long each write waits for room in the backlog.
const PATIENCE: Duration = Duration::from_secs(600);
const RETRY_PERIOD: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq)]
pub enum Mode {
    /// Each key becomes exactly what its record says.
    Restore,
    /// The cluster was empty when the restore began. So what it knows of a key has come from a
    /// member that has joined since, and stays unless it is older than the record.
    NewCluster,
    /// Plain values are written as by `kv put`: with the lifetime of their keyspace, and never over
    /// a value that merges.
    Import,
}

/// What the node has of a record's keyspace and key.
struct Present {
    policy: Option<Policy>,
    entry: Option<EntryView>,
    is_signed: bool,
}

/// How far a record has come by itself.
enum Step {
    Done,
    /// It only needs a value set, which it can do together with others.
    JoinsGroup(Target),
}

#[derive(Clone, PartialEq)]
enum Target {
    Keyspace(String),
    Log,
}

/// Plain records that one command writes.
struct Group {
    target: Target,
    records: Vec<PlainRecord>,
    bytes: usize,
}

/// Continues after a record that is refused, and fails only if the node accepts no more writes.
pub async fn restore(node: &Node, records: Vec<Record>, mode: Mode) -> Result<Outcome, Halt> {
    let (mut outcome, mut records) = (Outcome::default(), records.into_iter().peekable());
    while let Some(first) = records.peek() {
        // A policy applies to the keys after it, and of two records of a key the later one wins.
        let is_policy = |record: &Record| matches!(record, Record::Keyspace(_));
        let (policies, mut keys) = (is_policy(first), BTreeSet::new());
        let mut fits =
            |it: &Record| is_policy(it) == policies && keys.insert(it.place().1.to_vec());
        let batch = Vec::from_iter(from_fn(|| records.next_if(&mut fits)).take(CONCURRENT_MAX));

        for (result, record) in write_batch(node, batch, mode).await.map_err(Halt::Node)? {
            match result {
                Ok(()) => outcome.restored += u64::from(!policies),
                Err(Unwritten::Expired) => outcome.expired += 1,
                Err(Unwritten::Refused(why)) => outcome.refused.push(format!("{record}: {why}")),
                Err(Unwritten::Forbidden(why)) => outcome.refused.push(why),
                Err(Unwritten::Failed(error)) => return Err(error),
            }
        }
    }
    Ok(outcome)
}

type Results = Vec<(Result<(), Unwritten>, Record)>;

async fn write_batch(node: &Node, batch: Vec<Record>, mode: Mode) -> Result<Results, Error> {
    // 1. One query reads what the node has of all records.
    let reading = node.query(move |view, _| {
        let with_present = |record: Record| {
            let (name, key) = record.place();
            let (policy, entry) = (view.declared(name), view.entry(name, key));
            (Present { policy, entry, is_signed: view.is_signed(name) }, record)
        };
        Vec::from_iter(batch.into_iter().map(with_present))
    });

    // 2. Each record takes the steps that it needs for itself.
    let steps = reading.await?.into_iter().map(|(present, record)| async move {
        (write(node, &record, present, mode).await, record)
    });
    let (mut results, mut groups) = (Vec::new(), Vec::new());
    for step in join_all(steps).await {
        match step {
            (Ok(Step::JoinsGroup(target)), Record::Plain(it)) => join(&mut groups, target, it),
            (Ok(Step::JoinsGroup(_)), _) => unreachable!("only plain records join a group"),
            (result, record) => results.push((result.map(drop), record)),
        }
    }

    // 3. The remaining values are written in groups.
    let groups = groups.into_iter().map(|group| write_group(node, group));
    results.extend(join_all(groups).await.into_iter().flatten());
    Ok(results)
}

fn join(groups: &mut Vec<Group>, target: Target, record: PlainRecord) {
    let bytes = record.key.len() + record.value.len();
    let has_room = |group: &&mut Group| {
        group.target == target
            && group.records.len() < WRITES_PER_COMMAND_MAX
            && group.bytes + bytes <= GROUP_BYTES_MAX
    };
    match groups.iter_mut().find(has_room) {
        Some(group) => {
            group.records.push(record);
            group.bytes += bytes;
        }
        None => groups.push(Group { target, records: vec![record], bytes }),
    }
}

async fn write_group(node: &Node, Group { target, records, .. }: Group) -> Results {
    let mut results = Vec::new();
    match set_all(node, &target, &records).await {
        Ok(()) => results.extend(records.into_iter().map(|it| (Ok(()), Record::Plain(it)))),
        Err(halt @ Unwritten::Failed(_)) => {
            results.push((Err(halt), Record::Plain(records[0].clone())));
        }
        // One record has made the node refuse them all, and only that one may be left out.
        Err(_) => {
            for record in records {
                let result = set_all(node, &target, slice::from_ref(&record)).await;
                results.push((result, Record::Plain(record)));
            }
        }
    }
    results
}

async fn set_all(node: &Node, target: &Target, records: &[PlainRecord]) -> Result<(), Unwritten> {
    match target {
        Target::Keyspace(name) => {
            let space = node.keyspace(name);
            let write = |it: &PlainRecord| (it.key.to_vec(), Some(it.value.to_vec()));
            patiently(|| space.write(records.iter().map(write).collect())).await?;
            Ok(())
        }
        Target::Log => super::strong::write(node, records).await,
    }
}

/// Why a restore cannot go on.
#[derive(Debug)]
pub enum Halt {
    Node(Error),
    Log(tidings_consensus::Error),
}

/// Why a record was not written.
pub(crate) enum Unwritten {
    Expired,
    /// The reason concerns only this record.
    Refused(String),
    /// The reason concerns all records of the keyspace, so it names none.
    Forbidden(String),
    Failed(Halt),
}

impl From<Error> for Unwritten {
    fn from(error: Error) -> Unwritten {
        use CommandError as E;
        match error {
            Error::Refused(
                E::Kind { .. }
                | E::Policy { .. }
                | E::StrongKey { .. }
                | E::Operation(_)
                | E::ValueLength { .. }
                | E::Lifetime { .. }
                | E::TimestampAhead { .. }
                | E::Flag { .. },
            ) => Unwritten::Refused(error.to_string()),
            Error::Refused(E::Protected { .. } | E::Role { .. }) => {
                Unwritten::Forbidden(error.to_string())
            }
            _ => Unwritten::Failed(Halt::Node(error)),
        }
    }
}

impl From<Stopped> for Unwritten {
    fn from(_: Stopped) -> Unwritten {
        Unwritten::Failed(Halt::Node(Error::Stopped))
    }
}

async fn write(
    node: &Node,
    record: &Record,
    Present { policy, entry, is_signed }: Present,
    mode: Mode,
) -> Result<Step, Unwritten> {
    if super::strong::is_strong(node, record) {
        return super::strong::check(record).map(|()| Step::JoinsGroup(Target::Log));
    }
    let (keyspace, _) = record.place();
    if keyspace == ACL {
        let why = "policies and tokens are restored only by an agent with acl_default_policy";
        return Err(Unwritten::Forbidden(why.to_owned()));
    }
    let space = node.keyspace(keyspace);
    if is_signed {
        write_signed(&space, record, entry.and_then(|entry| entry.value).as_deref()).await?;
        return Ok(Step::Done);
    }
    if mode == Mode::NewCluster
        && copy(node, record, entry.as_ref(), mode).await? == Copying::Settled
    {
        return Ok(Step::Done);
    }
    if let Some(policy) = policy.filter(|policy| mode != Mode::Import && !record.fits(*policy)) {
        return Err(Unwritten::Refused(format!(
            "it does not fit the policy ({policy}): restore the whole keyspace, or change the policy"
        )));
    }
    if mode == Mode::Restore && copy(node, record, entry.as_ref(), mode).await? == Copying::Settled
    {
        return Ok(Step::Done);
    }
    let entry = entry.filter(|entry| entry.value.is_some());
    let (exists, merged) = (entry.is_some(), entry.and_then(|entry| entry.merged));
    let written = match record {
        Record::Plain(PlainRecord { flags: 0, expires_ms: None, .. }) if merged.is_none() => {
            return Ok(Step::JoinsGroup(Target::Keyspace(keyspace.to_owned())));
        }
        Record::Keyspace(record) if record.policy() == Ok(policy) => Ok(()),
        Record::Keyspace(record) if mode == Mode::NewCluster && record.policy.is_none() => Ok(()),
        Record::Keyspace(record) => {
            let policy = record.policy().map_err(Unwritten::Refused)?.unwrap_or_default();
            Ok(patiently(|| node.declare(keyspace, policy)).await?)
        }
        Record::Plain(record) => {
            write_plain(&space, record, mode != Mode::Import && merged.is_some()).await
        }
        Record::Merging(record) => {
            let current = merged.filter(|merged| merged.kind() == record.value.kind());
            write_merging(&space, record, exists, current.as_deref().map(Logical::of)).await
        }
        Record::Flag(record) => match merged.as_deref().and_then(flag::Flag::of) {
            Some(current) if record.describes(&current) => Ok(()),
            _ => write_flag(node, record).await,
        },
    };
    written.map(|()| Step::Done)
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Copying {
    Settled,
    /// The record has to replace what the cluster has, or does not name its write.
    NeedsWrite,
}

/// Writes a record as a copy of the write that it names. The node would refuse that for a key whose
/// entry is `known`, so it is not asked then.
pub(crate) async fn copy(
    node: &Node,
    record: &Record,
    known: Option<&EntryView>,
    mode: Mode,
) -> Result<Copying, Unwritten> {
    let Some(saved) = saved_entry(record)? else { return Ok(Copying::NeedsWrite) };
    let of_copy = saved.timestamp_of_copy();
    // The entry of a policy lies elsewhere than its record says.
    let held = match known.filter(|_| !matches!(record, Record::Keyspace(_))) {
        Some(known) => Some(known.clone()),
        None if patiently(|| node.restore(saved.clone())).await? => return Ok(Copying::Settled),
        None => node.query(move |view, _| view.entry(&saved.keyspace, &saved.key)).await?,
    };
    let stays = match mode {
        Mode::NewCluster => held.is_none_or(|held| held.timestamp >= of_copy),
        // A new write would turn a repeated restore into one that undoes later changes. A value
        // that merges can lose parts without a new timestamp, and only its difference is written.
        _ => held.is_some_and(|held| held.timestamp == of_copy && held.merged.is_none()),
    };
    Ok(if stays { Copying::Settled } else { Copying::NeedsWrite })
}

fn saved_entry(record: &Record) -> Result<Option<SavedEntry>, Unwritten> {
    let Some(written) = record.written() else { return Ok(None) };
    let plain = |value: &[u8], lifetime, client_flags| SavedValue::Plain {
        value: value.to_vec(),
        lifetime,
        client_flags,
    };
    let ((keyspace, key), value) = match (record, &written.state) {
        (Record::Plain(it), _) => (record.place(), plain(&it.value, lifetime_of(it)?, it.flags)),
        (Record::Keyspace(KeyspaceRecord { name, policy: Some(policy), .. }), _) => {
            ((POLICIES, name.as_bytes()), plain(policy.as_bytes(), None, 0))
        }
        (Record::Merging(_) | Record::Flag(_), Some(state)) => {
            (record.place(), SavedValue::Merging(state.to_vec()))
        }
        _ => return Ok(None),
    };

    let (dot, timestamp) = (written.dot().map_err(Unwritten::Refused)?, written.timestamp());
    Ok(Some(SavedEntry { keyspace: keyspace.to_owned(), key: key.to_vec(), value, dot, timestamp }))
}

/// What is left of its TTL.
fn lifetime_of(record: &PlainRecord) -> Result<Option<Duration>, Unwritten> {
    match record.expires_ms.map(|at| at.saturating_sub(os::unix_ms())) {
        Some(0) => Err(Unwritten::Expired),
        left_ms => Ok(left_ms.map(|ms| Duration::from_millis(ms.min(LIFETIME_MS_MAX)))),
    }
}

/// Signed state has only plain values. One that is right already needs no role and no new version.
async fn write_signed(
    space: &Keyspace,
    record: &Record,
    current: Option<&[u8]>,
) -> Result<(), Unwritten> {
    match record {
        Record::Keyspace(_) => Ok(()), // no policy applies there
        Record::Plain(it) if current == Some(&it.value[..]) => Ok(()),
        Record::Plain(it) => {
            patiently(|| space.write(vec![(it.key.to_vec(), Some(it.value.to_vec()))])).await?;
            Ok(())
        }
        _ => Err(Unwritten::Refused("a signed keyspace holds only plain values".to_owned())),
    }
}

async fn write_plain(
    space: &Keyspace,
    record: &PlainRecord,
    delete_first: bool,
) -> Result<(), Unwritten> {
    let left_ms = || record.expires_ms.map(|at| at.saturating_sub(os::unix_ms()));
    if left_ms() == Some(0) {
        return Err(Unwritten::Expired);
    }
    if delete_first {
        patiently(|| space.delete(&*record.key)).await?;
    }
    let set = || {
        let set = space.set(&*record.key, &*record.value).flags(record.flags);
        match left_ms() {
            Some(ms) => set.ttl(Duration::from_millis(ms.clamp(1, LIFETIME_MS_MAX))).into_future(),
            None => set.into_future(),
        }
    };
    patiently(set).await?;
    Ok(())
}

/// `current` is the value of the key if it has the same kind.
async fn write_merging(
    space: &Keyspace,
    record: &MergingRecord,
    exists: bool,
    current: Option<Logical>,
) -> Result<(), Unwritten> {
    let operations = record.value.operations(current.as_ref()).map_err(Unwritten::Refused)?;
    if exists && current.is_none() {
        patiently(|| space.delete(&*record.key)).await?;
    }
    for operation in operations {
        // A value that was oversized in the backup would otherwise come back only in part.
        let operation = match operation {
            Operation::Clear => operation,
            _ => Operation::Restore(operation.into()),
        };
        patiently(|| space.update(&*record.key, record.value.kind(), operation.clone())).await?;
    }
    Ok(())
}

async fn write_flag(node: &Node, record: &FlagRecord) -> Result<(), Unwritten> {
    let (flags, kind) = (node.flags(), record.kind().map_err(Unwritten::Refused)?);
    patiently(|| flags.set(&record.name, kind, &record.value)).await?;
    // To be stopped again, a stage would first have to give members the value that was withdrawn.
    if let Some(stage) = record.stage.as_ref().filter(|stage| stage.stops.is_empty()) {
        let share = Share {
            basis_points: stage.basis_points,
            zone: stage.zone.clone(),
            tolerated_points: stage.tolerated_points.unwrap_or(0),
            service: stage.service.clone(),
        };
        patiently(|| flags.stage(&record.name, &stage.value, share.clone())).await?;
    }
    Ok(())
}

/// Repeats a write while the backlog of gossip or of the disk is full.
async fn patiently<T, F: Future<Output = Result<T, Error>>>(
    write: impl Fn() -> F,
) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        let pause = match write().await {
            result if began.elapsed() > PATIENCE => return result,
            Err(Error::Refused(CommandError::Overloaded { retry_after, .. })) => retry_after,
            Err(Error::Refused(CommandError::Busy)) => RETRY_PERIOD,
            result => return result,
        };
        tokio::time::sleep(pause).await;
    }
}
