//! Names the command that ends a state from which the log does not come back by itself.

use tidings_proto::base::shell;

use super::knowledge::shows_rollback;
use super::messages::{Copy, Hello};
use super::status::Greeted;
use crate::model::{Directory, Loss, Voter};

/// `known` is what the node knew before it asked the leader.
pub(super) fn with_leader(
    known: Option<&Directory>,
    leader: &Copy,
    greeted: &[Greeted],
) -> Option<String> {
    let own = leader.directory.0.as_ref()?;
    let mut copies = greeted.iter().filter_map(|(_, hello)| hello.as_ref()?.copy.as_ref());
    let differs = |it: &Copy| it.founding == leader.founding && it.contradicts(leader.digests());
    let harm = if known.is_some_and(|known| shows_rollback(known, own)) {
        "have lost a change of the voters or prefixes"
    } else if copies.any(differs) {
        "have different keys"
    } else {
        return None;
    };
    Some(format!(
        "the voters were rolled back, and {harm}: run `tidings consensus recover --force {}`",
        joined(own.voters.iter().map(|voter| &voter.name))
    ))
}

pub(super) fn without_leader(directory: &Directory, greeted: &[Greeted]) -> String {
    let answers = || greeted.iter().filter_map(|(name, hello)| Some((name, hello.as_deref()?)));
    let is_lost = |voter: &&Voter| {
        let is_other = |hello: &Hello| matches!(hello.voter, Some(Ok(id)) if id != voter.id);
        answers().any(|(name, hello)| *name == voter.name && is_other(hello))
    };
    if 2 * directory.voters.iter().filter(is_lost).count() < directory.voters.len() {
        return "a majority of the voters has to run, reach each other and have valid certificates: \
                see `tidings status` on them; if it is lost for good, or all that holds and it \
                still elects no leader, run `tidings consensus recover VOTER...`"
            .to_owned();
    }
    let usable = answers().filter(|(_, hello)| matches!(hello.voter, Some(Ok(_))));
    let usable = Vec::from_iter(usable.map(|(name, _)| name).take(directory.voters.len()));
    let names = joined(usable.iter().copied());
    let has_copy = |hello: &Hello| {
        hello
            .copy
            .as_ref()
            .is_some_and(|it| it.founding.log == directory.founding.log && it.last > 0)
    };
    if answers().any(|(_, hello)| has_copy(hello)) {
        format!(
            "too few voters have the Raft log to admit the others: run `tidings consensus recover \
             {names}`"
        )
    } else if answers().any(|(_, hello)| hello.loss.0 == Some(Loss::Copied)) {
        format!("the voters have set their copied files aside: {TAKE_BACK}")
    } else {
        let flags = usable.iter().map(|name| format!(" --voter {}", shell::word(name)));
        format!(
            "no voter that answers has the Raft log: run `tidings restore FOLDER{}` with a backup. \
             If the store has survived, run `tidings consensus recover --from \
             FOLDER/consensus.backup {names}` instead, or without a backup `tidings consensus \
             recover --empty {names}`",
            String::from_iter(flags)
        )
    }
}

/// Why a recovery has nothing to start from.
pub(super) fn without_copy(greeted: &[Greeted]) -> String {
    let kept = Vec::from_iter(greeted.iter().filter_map(|(name, hello)| match hello.as_deref()? {
        Hello { voter: Some(Ok(id)), copy: None, loss, .. } if loss.0 == Some(Loss::Copied) => {
            Some(format!("*.old-{id} on {name:?}"))
        }
        _ => None,
    }));
    if kept.is_empty() {
        return "no voter with a copy of the Raft log answers: start one, recover --from a backup, \
                or give up all strong keys with --empty"
            .to_owned();
    }
    format!("the copied files of the Raft log were set aside as {}: {TAKE_BACK}", kept.join(", "))
}

fn joined<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(|name| shell::word(name)).collect::<Vec<_>>().join(" ")
}

pub(super) const TAKE_BACK: &str = "to use them, stop the clients and the voter, remove \
    `.old-ID` from their names, create the empty file consensus.moved beside them, and start it. \
    If the copies are older than the voter's last stop, run `tidings consensus recover --force \
    VOTER...` before clients return, or fencing tokens go backwards";
