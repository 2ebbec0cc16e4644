//! Seeded damage to the real files of a voter. Each case ends with all data right, or with a report.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use openraft::storage::RaftLogStorage;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tempfile::{TempDir, tempdir};
use tidings_sweep::soak;

use super::*;
use crate::model::Loss;
use crate::raft::format::Vote;

const FILES: [&str; 3] = ["consensus.redb", "consensus.snapshot", "consensus.mark"];
const PAGE: usize = 4096;
const VOTE: (u64, VoterId) = (2, VoterId(9));

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    Flip,
    FlipInHeader,
    ZeroPage,
    Cut,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    AfterStop,
    AfterCrash,
    WhileRunning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    AllRight,
    /// The running voter has reported damage, and all data was right after it had opened again.
    ReportedAndRight,
    SetAside,
}

/// A snapshot up to position 5, and the entries 4 to 39. The last commit is a vote or an entry.
async fn filled(directory: &TempDir, ends_with_vote: bool) -> Running {
    let mut voter = Running::start(&Location::Directory(directory.path().to_owned()), 1).await;
    let vote = Vote::new(VOTE.0, VOTE.1);
    voter.append(all_entries()[..39].to_vec()).await;
    voter.snapshot(&all_entries()[..6]).await;
    voter.log.purge(id(1, 3)).await.unwrap();
    if !ends_with_vote {
        voter.log.save_vote(&vote).await.unwrap();
    }
    voter.append(all_entries()[39..].to_vec()).await;
    if ends_with_vote {
        voter.log.save_vote(&vote).await.unwrap();
    }
    voter
}

fn all_entries() -> Vec<Entry> {
    history(6).into_iter().chain((6..40).map(|at| set(1, at, 100 * at as usize))).collect()
}

/// Changes the file in place. Most of a database is unused, so this aims at bytes that are not zero.
fn harm(path: &Path, harm: Harm, dice: &mut ChaCha8Rng) {
    let mut bytes = fs::read(path).unwrap();
    let mut places = std::iter::repeat_with(|| dice.random_range(0..bytes.len()));
    let at = places.find(|&at| bytes[at] != 0).unwrap();
    let header = bytes.len().min(320);
    match harm {
        Harm::Flip => bytes[at] ^= 1 << dice.random_range(0..8),
        Harm::FlipInHeader => {
            // The first 32 bytes of a database have no checksum.
            let end = if dice.random() { 32 } else { header };
            bytes[dice.random_range(0..end)] ^= 1 << dice.random_range(0..8);
        }
        Harm::ZeroPage => bytes.chunks_mut(PAGE).nth(at / PAGE).unwrap().fill(0),
        Harm::Cut => bytes.truncate(if dice.random() { at } else { at / PAGE * PAGE }),
        Harm::Delete => return fs::remove_file(path).unwrap(),
    }
    fs::write(path, bytes).unwrap();
}

async fn case(seed: u64) -> (Moment, Outcome) {
    let mut dice = ChaCha8Rng::seed_from_u64(seed);
    let harms = [Harm::Flip, Harm::FlipInHeader, Harm::ZeroPage, Harm::Cut, Harm::Delete];
    let moments = [Moment::AfterStop, Moment::AfterCrash, Moment::WhileRunning];
    let (kind, moment) = (harms[seed as usize % 5], moments[seed as usize % 3]);
    let name = FILES[[0, 1, 0, 2, 0, 0, 0][seed as usize / 15 % 7]];
    println!("seed {seed}: {kind:?} in {name}, {moment:?}");
    let directory = tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let voter = filled(&directory, dice.random()).await;
    let unclosed = FILES.map(|name| fs::read(path(name)).unwrap());
    let mut was_reported = false;
    if moment == Moment::WhileRunning {
        harm(&path(name), kind, &mut dice);
        was_reported = is_noticed(&voter, name).await;
    }
    voter.store.close().await;
    if moment == Moment::AfterCrash {
        FILES.iter().zip(unclosed).for_each(|(name, bytes)| fs::write(path(name), bytes).unwrap());
    }
    if moment != Moment::WhileRunning {
        harm(&path(name), kind, &mut dice);
    }
    let outcome = match reopen(&directory).await {
        Outcome::AllRight if was_reported => Outcome::ReportedAndRight,
        other => other,
    };
    (moment, outcome)
}

/// A running voter reads nothing wrong, and finds the damage by itself. Only the mark is never read.
async fn is_noticed(voter: &Running, name: &str) -> bool {
    let read = voter.store.disk.read(0..u64::MAX, super::super::disk::Batch::new(usize::MAX));
    if let Ok(batch) = read.await {
        assert_eq!(batch.entries, all_entries()[4..]);
    }
    if name == FILES[2] {
        return false;
    }
    tokio::time::pause();
    let fault = voter.store.next_fault(Duration::from_secs(1800)).await;
    tokio::time::resume();
    assert!(fault.contains(name), "{fault}");
    true
}

async fn reopen(directory: &TempDir) -> Outcome {
    let path = |name: &str| directory.path().join(name);
    let location = Location::Directory(directory.path().to_owned());
    let before = FILES.map(|name| fs::read(path(name)).ok());
    let tasks = Tasks::new([0; 32], None);
    let store = Store::open_or_renew(&location, VoterId(2), &tasks).await.unwrap();
    let outcome = if store.id() == VoterId(1) {
        let (mut log, _, machine) = store.parts().await.unwrap();
        assert_eq!(store.founding(), Some(founding()));
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(VOTE.0, VOTE.1)));
        assert!(log.try_get_log_entries(..).await.unwrap() == all_entries()[4..]);
        assert_eq!(machine.read(keys), ["k4", "k5"]);
        Outcome::AllRight
    } else {
        assert!(matches!(store.loss(), Some(Loss::Damaged { .. })), "{:?}", store.loss());
        assert_eq!((store.id(), store.founding(), store.log.last()), (VoterId(2), None, None));
        let aside = |name: &str| fs::read(path(&format!("{name}.old-{}", store.id()))).ok();
        // If only the snapshot is damaged, the database has been opened, which changes it.
        assert!(aside(FILES[1]) == before[1] && aside(FILES[0]).is_some() == before[0].is_some());
        Outcome::SetAside
    };
    store.close().await;
    outcome
}

#[tokio::test]
async fn damage_is_reported_unless_all_data_is_right() {
    let is_soak = soak();
    let mut counts = BTreeMap::new();
    for seed in 0..if is_soak { 1000 } else { 60 } {
        *counts.entry(case(seed).await).or_insert(0) += 1;
    }
    println!("{counts:?}");
    assert!(counts.contains_key(&(Moment::AfterCrash, Outcome::SetAside)), "{counts:?}");
    assert!(counts.contains_key(&(Moment::AfterStop, Outcome::AllRight)), "{counts:?}");
}

/// The engine by itself would go back to the commit before, and the voter could vote twice.
#[tokio::test]
async fn a_damaged_last_commit_is_not_taken_for_an_unfinished_one() {
    for was_acknowledged in [true, false] {
        let directory = tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let mut voter = filled(&directory, true).await;
        let earlier_mark = fs::read(path(FILES[2])).unwrap();
        voter.append([set(7, 40, 4321)]).await;
        let [mut database, _, mark] = FILES.map(|name| fs::read(path(name)).unwrap());
        voter.store.close().await;
        let at = database.windows(4321).position(|bytes| bytes.iter().all(|it| *it == b'v'));
        database[at.unwrap()] ^= 1;
        fs::write(path(FILES[0]), database).unwrap();
        fs::write(path(FILES[2]), if was_acknowledged { mark } else { earlier_mark }).unwrap();
        let expected = if was_acknowledged { Outcome::SetAside } else { Outcome::AllRight };
        assert_eq!(reopen(&directory).await, expected);
    }
}
