//! The facts about the Raft log.

use std::time::Duration;

use tidings_consensus::model::{Role, Status, Voter, VoterStatus};
use tidings_server::verdict::facts::{Absent, Log, Need};

use crate::native::consensus::{closed_prefixes, summary};
use crate::native::ready::why_down;
use crate::server::App;

/// How long a voter may take to answer.
const PATIENCE: Duration = Duration::from_millis(1500);

pub(super) async fn ask(app: &App) -> Option<Status> {
    app.node.consensus().directory()?;
    let status = app.node.consensus().status_within(PATIENCE).await;
    status.inspect_err(|error| tracing::debug!("the voters cannot be asked: {error}")).ok()
}

pub(super) fn facts(app: &App, asked: Option<&Status>) -> Option<Log> {
    let (directory, members) = (app.node.consensus().directory()?, app.node.members());
    let asked = asked.filter(|it| it.log == directory.founding.log);
    let absence = |voter: &Voter| {
        let trouble = || asked?.voters.iter().find(|it| it.voter == *voter)?.trouble.clone();
        let (why, need) = match why_down(&members, &voter.name) {
            Some(why) => (why.to_owned(), Need::Start),
            None if trouble()? == VoterStatus::SILENT => (trouble()?, Need::Link),
            None => (trouble()?, Need::Look),
        };
        Some(Absent { name: voter.name.clone(), why, need })
    };
    let absent = Vec::from_iter(directory.voters.iter().filter_map(absence));
    let down = absent.iter().filter(|it| it.need == Need::Start).count();
    let voters = Vec::from_iter(directory.voters.iter().map(|it| it.name.clone()));
    let has_quorum = 2 * down < voters.len()
        && asked.is_none_or(|it| it.leader.is_some())
        && summary(app)?.has_leader != Some(false);
    let spares = asked.iter().flat_map(|it| &it.voters).filter(|it| {
        matches!(it.role, Role::Spare) && it.trouble.is_none() && !voters.contains(&it.voter.name)
    });
    Some(Log {
        spares: spares.map(|it| it.voter.name.clone()).collect(),
        closed_prefixes: closed_prefixes(app),
        voters,
        has_quorum,
        absent,
        remedy: asked.and_then(|it| it.remedy.clone()),
        withholds_locks: asked.is_some_and(|it| it.withholds_locks),
    })
}
