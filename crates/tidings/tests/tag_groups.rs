//! The groups of members by their reserved tags agree with a count of all members.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::testing::Network;
use tidings::{Node, Status};
use tidings_proto::base::rng::Rng;
use tokio::time::sleep;

const TAG: &str = ".kind";

async fn assert_counted(node: &Node) {
    let observer = node.clone();
    let both = node.query(move |view, _| {
        let row = |name: &str, status, tag: Option<&str>| {
            let status = if status == Status::Suspect { Status::Alive } else { status };
            (name.to_owned(), status, tag.map(str::to_owned))
        };
        let mut all =
            Vec::from_iter(view.tag(TAG).map(|(name, status, tag)| row(name, status, tag)));
        let (groups, mut grouped) = observer.with_tag_groups(|groups| {
            let rows = groups
                .iter()
                .flat_map(|it| it.names().map(move |name| row(name, it.status(), it.tag(TAG))));
            (groups.iter().count(), Vec::from_iter(rows))
        });

        all.sort();
        grouped.sort();
        (all, grouped, groups)
    });

    let (all, grouped, groups) = both.await.unwrap();
    assert_eq!(grouped, all);
    assert_eq!(groups, BTreeSet::from_iter(all.iter().map(|(_, status, tag)| (status, tag))).len());
}

#[tokio::test(start_paused = true)]
async fn groups_follow_joins_tags_failures_and_leaves() {
    let (network, mut rng) = (Network::seeded(1), Rng::from_u64(1));
    let observer = network.node("observer").start().await.unwrap();
    let mut others = Vec::<Node>::new();

    for step in 0..60 {
        let chosen = rng.index(others.len().max(1));
        match rng.index(6) {
            2 | 3 if !others.is_empty() => {
                others[chosen].set_reserved_tag(TAG, rng.index(3).to_string()).await.unwrap();
            }
            4 if !others.is_empty() => drop(others.remove(chosen)),
            5 if !others.is_empty() => others.remove(chosen).leave().await.unwrap(),
            _ => {
                others.push(network.node(format!("n{step}")).start().await.unwrap());
                others.last().unwrap().joined().await.unwrap();
            }
        }
        sleep(Duration::from_secs(rng.below(4))).await;
        assert_counted(&observer).await;
    }
}
