//! The public types have the usual traits, and their texts say enough but no secret.

use std::collections::HashSet;
use std::fmt::Display;
use std::hash::Hash;

use tidings::keyring::Keys;
use tidings::testing::Network;
use tidings::{Member, Node, NodeId, Status};

#[tokio::test(start_paused = true)]
async fn members_go_into_loops_and_sets_and_ids_through_text() {
    let node = Network::seeded(1).node("a").start().await.unwrap();
    let members = node.members();
    let set: HashSet<&Member> = HashSet::from_iter(&members);
    assert!(set.contains(members.get("a").unwrap()));

    assert_eq!(node.id().to_string().parse(), Ok(node.id()));
    let error = "web-1".parse::<NodeId>().unwrap_err();
    assert_eq!(error.to_string(), r#"node id "web-1": expected 32 hexadecimal digits"#);
}

#[test]
fn states_are_keys_of_maps_and_have_names() {
    fn name(state: impl Copy + Eq + Hash + Display) -> String {
        state.to_string()
    }

    assert_eq!(name(Status::Alive), "alive");
    assert_eq!(name(tidings::members::Ownership::Undecided), "undecided");
    assert_eq!(name(tidings::merge::Kind::Counter), "counter");
    assert_eq!(name(tidings::services::Health::Passing), "passing");
}

#[test]
fn a_builder_shows_nothing_of_its_keys() {
    let shown = |byte| format!("{:?}", Node::builder("a").keys(Keys::from_secrets(&[[byte; 32]])));
    assert!(shown(1).contains(r#"name: "a""#));
    assert_eq!(shown(1), shown(2));
}

#[tokio::test(start_paused = true)]
async fn the_error_for_a_long_tag_has_its_size_and_the_limit() {
    let node = Network::seeded(1).node("a").start().await.unwrap();
    for (name, value, words) in [(1, 2000, ["2000", "768"]), (200, 1, ["200", "128"])] {
        let error = node.set_tag("n".repeat(name), "v".repeat(value)).await.unwrap_err();
        assert!(words.iter().all(|word| error.to_string().contains(word)), "{error}");
    }
}
