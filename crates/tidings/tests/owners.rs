//! The owners of keys: their fixed results, their shares, what moves, and a partition.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::config::SplitPolicy;
use tidings::testing::Network;
use tidings::{Config, Member, Node, NodeId, Owners, Status};
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

/// The Python program on that page has computed the table and the hash.
#[tokio::test]
async fn results_are_those_of_the_manual() {
    let page = include_str!("../../../design/owners.md");
    let plain = Owners::among(members(6).await).copies(4);
    let weighted = plain.clone().weights(rising);
    let kinds = [plain, weighted.clone(), weighted.zones("zone")];
    let row = |key: &str| kinds.each_ref().map(|owners| names(owners, key).join(" ")).join(" | ");

    for key in ["shard-17", "n0", "größe"] {
        assert!(page.contains(&format!("| `{key}` | {} |", row(key))), "{key}: {}", row(key));
    }

    let rows = String::from_iter(keys(1000).map(|key| row(&key)));
    assert_eq!(&blake3::hash(rows.as_bytes()).to_hex()[..32], "0399e99bef77dcfc259e6cd3c121ec12");
}

#[tokio::test]
async fn shares_follow_the_weights() {
    let members = members(8).await;
    let huge = |member: &Member| rising(member) * (u32::MAX / 8);
    for weight in [|_: &Member| 1, rising, huge] {
        let owners = Owners::among(&members).weights(weight);
        let firsts = Vec::from_iter(keys(8000).map(|key| owners.of(key)[0]));
        let total: f64 = members.iter().map(|member| f64::from(weight(member))).sum();

        for member in &members {
            let count = firsts.iter().filter(|first| first.name == member.name).count();
            assert_near(count, 8000.0 * f64::from(weight(member)) / total);
        }
    }
}

#[tokio::test]
async fn the_keys_of_a_lost_member_spread_over_all_others() {
    let members = members(6).await;
    let owners = Owners::among(&members).copies(2);
    let pairs = Vec::from_iter(keys(9000).map(|key| names(&owners, &key)));

    for heir in &members[1..] {
        assert_near(pairs.iter().filter(|pair| **pair == ["n0", &heir.name]).count(), 300.0);
    }
}

#[tokio::test]
async fn only_the_copies_of_a_removed_or_lighter_member_move() {
    let members = members(7).await;
    for (copies, tag) in [(1, "none"), (3, "none"), (2, "zone"), (5, "zone")] {
        let among = |members| Owners::among(members).copies(copies).zones(tag).weights(rising);
        let before = among(&members[..]);
        let lighter =
            before.clone().weights(|member| if member.name == "n6" { 1 } else { rising(member) });

        for after in [among(&members[..6]), lighter] {
            let mut losers = BTreeSet::new();
            for key in keys(300) {
                let kept = names(&after, &key);
                losers.extend(names(&before, &key).into_iter().filter(|name| !kept.contains(name)));
            }
            assert_eq!(losers, ["n6"].into(), "{copies} copies by {tag}");
        }
    }
}

#[tokio::test]
async fn a_restart_and_the_order_of_members_move_nothing() {
    let mut members = members(5).await;
    let before = Owners::among(&members).copies(3);

    let mut restarted = members[2].clone();
    restarted.id = NodeId::from_u128(u128::MAX);
    restarted.addr.set_port(1);
    members[2].status = Status::Failed;
    members.reverse();
    members.push(restarted);

    let after = Owners::among(members).copies(3);
    for key in keys(100) {
        assert_eq!(names(&before, &key), names(&after, &key));
        assert!(after.of(key).iter().all(|owner| owner.status == Status::Alive));
    }
}

#[tokio::test]
async fn copies_spread_evenly_over_too_few_zones() {
    let mut members = members(7).await;
    members[..5].iter_mut().for_each(|member| member.tags.clear());
    members[6].tags = members[5].tags.clone();
    let all = Owners::among(&members).zones("zone").copies(usize::MAX);

    for (copies, in_small_zone) in [(2, 1..=1), (3, 1..=2), (4, 2..=2), (7, 2..=2)] {
        let some = all.clone().copies(copies);
        for key in keys(50) {
            let owners = some.of(&key);
            let tagged = owners.iter().filter(|owner| owner.tag("zone").is_some());
            assert!(in_small_zone.contains(&tagged.count()));
            assert_eq!(owners, all.of(&key)[..copies]);
        }
    }
}

#[tokio::test]
async fn empty_sets_and_extreme_weights_have_an_answer() {
    let members = members(3).await;
    let owners = Owners::among(&members).copies(3);
    assert!(Owners::among(&members[..0]).zones("zone").of("").is_empty());
    assert!(owners.clone().copies(0).of("").is_empty());
    assert!(owners.clone().weights(|_| 0).of("").is_empty());

    let extreme = owners.weights(|member| [0, 1, u32::MAX][rising(member) as usize - 1]);
    keys(100).for_each(|key| assert_eq!(names(&extreme, &key), ["n2", "n1"]));
}

#[tokio::test(start_paused = true)]
async fn with_a_split_policy_a_cut_never_gives_two_owners() {
    for seed in seeds(sized(1, 1, 100)) {
        let network = Network::seeded(seed);
        let mut config = Config::lan();
        config.split_policy = SplitPolicy::KeepMajority;
        let mut nodes = Vec::new();
        for name in ["a", "b", "c", "d", "e"] {
            nodes.push(network.node(name).config(config.clone()).start().await.unwrap());
        }
        sleep(Duration::from_secs(30)).await;
        let before = holders(&nodes).await;
        assert!(before.contains(&Some("a")) || before.contains(&Some("b")));

        network.partition(["a", "b"]);
        let is_taken_over = |holder: &Option<&str>| matches!(holder, Some("c" | "d" | "e"));
        follow(&nodes, |now| now.iter().all(is_taken_over)).await;

        // Without the rule, each side has an owner.
        let owns =
            |node: &&Node| names(&Owners::among(node.members().healthy()), "k") == [node.name()];
        assert!(nodes.iter().filter(owns).count() >= 2);

        network.heal();
        follow(&nodes, |now| now == before).await;
    }
}

async fn follow(nodes: &[Node], is_reached: impl Fn(&[Option<&str>]) -> bool) {
    for _ in 0..1200 {
        if is_reached(&holders(nodes).await) {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("the keys stay with {:?}", holders(nodes).await);
}

/// Who holds each key by the rule of the manual. Panics if two do.
async fn holders(nodes: &[Node]) -> [Option<&str>; 12] {
    let mut found = [None; 12];
    for node in nodes {
        let split = node.take_over().await.unwrap();
        let members = node.members();
        let counts = |member: &&Member| split.free.iter().all(|free| free.id != member.id);
        let owners = Owners::among(members.iter().filter(counts));

        for (key, holder) in keys(12).zip(&mut found) {
            if split.may_hold && owners.of(&key)[0].name == node.name() {
                assert_eq!(holder.replace(node.name()), None, "{} holds {key} too", node.name());
            }
        }
    }
    found
}

/// `n0`, `n1` and so on, in three zones.
async fn members(count: usize) -> Vec<Member> {
    let node = Network::seeded(1).node("model").start().await.unwrap();
    Vec::from_iter((0..count).map(|number| {
        let mut member = node.members().get("model").unwrap().clone();
        member.name = format!("n{number}");
        member.tags.insert("zone".into(), (number % 3).to_string());
        member
    }))
}

fn rising(member: &Member) -> u32 {
    member.name[1..].parse::<u32>().unwrap() + 1
}

fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("shard-{number}"))
}

fn names<'a>(owners: &'a Owners, key: &str) -> Vec<&'a str> {
    owners.of(key).into_iter().map(|owner| &*owner.name).collect()
}

/// Allows about four standard deviations.
fn assert_near(count: usize, expected: f64) {
    assert!((count as f64 - expected).abs() < 4.0 * expected.sqrt(), "{count} for {expected}");
}
