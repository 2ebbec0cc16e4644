//! Whether the Raft log keeps its quorum without a member.

use tidings::Node;
use tidings_consensus::Error;
use tidings_consensus::model::Role;
use tidings_consensus::service::Readiness;

use super::Obstacle;

pub(super) async fn obstacle(node: &Node, name: &str) -> Option<Obstacle> {
    match node.consensus().readiness().await {
        Ok(readiness) => judge(readiness, name),
        Err(Error::NoLog) => None,
        Err(error) => Some(Obstacle::passing(format!("the voters cannot be asked: {error}"))),
    }
}

fn judge(Readiness { status, is_changing }: Readiness, name: &str) -> Option<Obstacle> {
    // The status also lists the spares, so it has every member that a change could involve.
    status.voters.iter().find(|it| it.voter.name == name)?;
    if status.leader.is_none() || is_changing {
        let state = match status.leader {
            None => "no leader of the Raft log answers",
            Some(_) => "the voters or the leader of the Raft log are changing",
        };
        return Some(Obstacle::passing(format!("{state}: see `tidings consensus status`")));
    }
    let voters = status.voters.iter().filter(|it| matches!(it.role, Role::Leader | Role::Follower));
    let others = voters.clone().filter(|it| it.voter.name != name);
    let (all, working) = (voters.count(), others.clone().filter(|it| it.trouble.is_none()).count());
    if others.clone().count() == all || 2 * working > all {
        return None;
    }
    let troubles =
        others.filter_map(|it| Some(format!("{:?} {}", it.voter.name, it.trouble.as_ref()?)));
    let is_lasting = all < 3;
    let why = match is_lasting {
        true => "it needs three voters to spare one".to_owned(),
        false => Vec::from_iter(troubles).join(", "),
    };
    let reason = format!("the Raft log would have no quorum with {working} of {all} voters: {why}");
    Some(Obstacle { reason, is_lasting })
}
