//! The public types have the usual traits, and their texts say enough but no secret.

use std::collections::HashSet;
use std::fmt::Display;
use std::hash::Hash;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use tidings::keyring::Keys;
use tidings::testing::Network;
use tidings::{Member, Node, NodeId, Service, StartError, Status};
use tokio::time::sleep;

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

#[tokio::test(start_paused = true)]
async fn every_watch_is_a_stream_that_ends_with_its_node() {
    async fn count(watch: impl Stream + Send + Sync + Unpin) -> usize {
        watch.count().await
    }

    let network = Network::seeded(1);
    let node =
        network.node("a").site("eu").voter().data_dir("data").strong("/").start().await.unwrap();
    let strong = node.strong();
    strong.init(["a"]).await.unwrap();

    let changing = async {
        sleep(Duration::from_secs(1)).await;
        node.services().register(Service::new("web", 80)).await.unwrap();
        strong.set("key", "value").await.unwrap();
        sleep(Duration::from_secs(1)).await;
        node.stop().await;
    };
    let counts = tokio::join!(
        count(node.discover("web").watch()),
        count(node.discover("web").in_site("eu").watch()),
        count(strong.watch("key")),
        count(strong.watch_prefix("k")),
        count(strong.election("leader").watch()),
        count(node.queries().listen().unwrap()),
        changing,
    );
    assert_eq!(counts, (2, 2, 2, 2, 1, 0, ()));
}

#[tokio::test(start_paused = true)]
async fn a_printed_chain_of_errors_has_each_cause_once() {
    let mut config = tidings::Config::lan();
    config.fanout = 0;
    let invalid = Network::seeded(1).node("a").config(config).start().await.unwrap_err();
    let source = std::io::Error::other("in use");
    let unbound = StartError::Bind { addr: ([127, 0, 0, 1], 1).into(), source };

    for (error, cause) in [(invalid, "fanout = 0"), (unbound, "in use")] {
        assert!(error.to_string().contains(cause), "{error}");
        assert!(std::error::Error::source(&error).is_none(), "{error}");
    }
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
