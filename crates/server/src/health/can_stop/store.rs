//! Whether each partition of the store keeps its quorum without a member.

use std::collections::{BTreeMap, BTreeSet};

use tidings::Node;
use tidings_store::io::{Refusal, Report, Survey};
use tidings_store::ring::{Member, Ring};
use tidings_store::slot::Partition;

use super::Obstacle;

pub async fn obstacle(node: &Node, name: &str) -> Option<Obstacle> {
    let known = node.ring().current()?;
    // A node that offers a store may be in a ring of which this one has not heard yet.
    let offers = node.ring().offers().await;
    if offers.is_ok_and(|all| known.members().chain(&all).all(|it| *it.name != *name)) {
        return None;
    }
    match crate::health::ring::survey(node).await {
        Ok(survey) => judge(&survey, name),
        Err(error) => Some(Obstacle::passing(format!("the store cannot be asked: {error}"))),
    }
}

fn judge(survey: &Survey, name: &str) -> Option<Obstacle> {
    let epochs = survey.members.iter().filter_map(|(_, report)| Some(report.as_ref().ok()?.epoch));
    if epochs.max() != Some(survey.ring.epoch) {
        let reason = "the members of the store do not confirm the ring that this agent knows";
        return Some(Obstacle::passing(reason.to_owned()));
    }
    let member = survey.ring.members().find(|it| *it.name == *name)?;
    if let Some(obstacle) = lost_quorums(survey, member) {
        return Some(obstacle);
    }
    // The quorums change with each step, and a step waits for its members.
    let reason = "the ring of the store is changing: see `tidings ring status`";
    survey.ring.step().map(|_| Obstacle::passing(reason.to_owned()))
}

fn lost_quorums(survey: &Survey, member: &Member) -> Option<Obstacle> {
    let Survey { ring, members } = survey;
    let troubles: BTreeMap<_, _> =
        members.iter().filter_map(|(it, report)| Some((it.id, trouble(ring, report)?))).collect();
    let (mut lost, mut blamed) = (BTreeSet::new(), BTreeSet::new());
    for layout in ring.write_layouts() {
        for partition in Partition::all().filter(|&it| layout.owns(member.id, it)) {
            let others = layout.owners(partition).filter(|it| it.id != member.id);
            let unfit = Vec::from_iter(others.filter_map(|it| {
                let lacks = survey.lacks(it.id, partition).then_some("may have lost writes");
                Some((&it.name, troubles.get(&it.id).map(String::as_str).or(lacks)?))
            }));
            if layout.copies() - 1 - unfit.len() < layout.majority() {
                lost.insert(partition);
                blamed.extend(unfit);
            }
        }
    }
    let is_lasting = ring.step().is_none() && ring.layout.copies() < 3;
    let why = match is_lasting || blamed.is_empty() {
        true => "they need three copies to spare one".to_owned(),
        false => {
            Vec::from_iter(blamed.iter().map(|(name, why)| format!("{name:?} {why}"))).join(", ")
        }
    };
    let reason = format!(
        "{} of the store's partitions would have no quorum without {:?}: {why}",
        lost.len(),
        member.name
    );
    (!lost.is_empty()).then_some(Obstacle { reason, is_lasting })
}

/// Why no quorum should rely on a member.
fn trouble(ring: &Ring, report: &Result<Report, Refusal>) -> Option<String> {
    let report = match report {
        Ok(report) => report,
        Err(refusal) => return Some(refusal.to_string()),
    };
    let all = [
        (report.condition.has_disk_failed, "cannot use its disk"),
        (report.condition.room.is_low, "has a nearly full disk"),
        (!report.is_loaded || !report.is_warm, "is still starting"),
        (report.epoch != ring.epoch, "follows an earlier ring"),
    ];
    all.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidings_store::io::{Condition, Room};
    use tidings_store::ring::{Layout, StoreId};

    use super::*;

    /// Half of the partitions belong to a, b and c, and the others to c, d and e.
    fn reason(name: &str, change_b: impl Fn(&mut Report)) -> String {
        let member = |(id, name): (u64, &str)| Member {
            id: StoreId(id),
            name: name.into(),
            zone: "".into(),
            weight: 1,
        };
        let members = Vec::from_iter((0..).zip(["a", "b", "c", "d", "e"]).map(member));
        let layout = Layout::new(3, members.clone(), [0, 1, 2, 2, 3, 4].repeat(512)).unwrap();
        let mut reports =
            vec![Report { epoch: 1, is_loaded: true, is_warm: true, ..Report::default() }; 5];
        change_b(&mut reports[1]);
        let members = members.into_iter().zip(reports.into_iter().map(Ok)).collect();
        let survey = Survey { ring: Arc::new(Ring::first(1, layout)), members };
        judge(&survey, name).map(|it| it.reason).unwrap_or_default()
    }

    #[test]
    fn an_owner_that_answers_but_cannot_serve_holds_back_only_its_fellow_owners() {
        let check = |count: &str, why: &str, change: &dyn Fn(&mut Report)| {
            let found = reason("a", change);
            assert!(found.starts_with(count) && found.ends_with(why), "{found}");
            assert_eq!([reason("b", change), reason("d", change)], ["", ""]);
        };
        check("512 ", "starting", &|it| it.is_warm = false);
        check("512 ", "starting", &|it| it.is_loaded = false);
        check("512 ", "earlier ring", &|it| it.epoch = 0);
        let (room, lacking) =
            (Room { is_low: true, ..Room::default() }, Partition::all().take(1).collect());
        for (count, why, condition) in [
            ("512 ", "its disk", Condition { has_disk_failed: true, ..Condition::default() }),
            ("512 ", "full disk", Condition { room, ..Condition::default() }),
            ("1 ", "lost writes", Condition { lacking, ..Condition::default() }),
        ] {
            check(count, why, &|it| it.condition = condition.clone());
        }
    }

    #[test]
    fn an_agent_with_an_outdated_ring_lets_nobody_stop() {
        assert_eq!(reason("new", |_| ()), "");
        assert!(reason("new", |it| it.epoch = 2).contains("do not confirm"));
    }
}
