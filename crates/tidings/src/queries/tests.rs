//! Queries with members and peers that the public API cannot make: a thousand silent ones,
//! and peers that break the rules.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::asking::{Asking, Budget};
use super::message::{Asked, Reply};
use super::{PING, PROTOCOL, Query, Reason, Response, Responses};
use crate::testing::Network;
use crate::{Member, Node};

async fn pair(network: &Network) -> (Node, Node) {
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").start().await.unwrap();
    b.joined().await.unwrap();
    (a, b)
}

fn ask(node: &Node, query: Query, members: &[Member]) -> Responses {
    Asking::start(node.shared(), query, members.iter().collect()).unwrap()
}

/// The first response to a query for 999 members whose packets vanish, and then one live member.
async fn behind_silent_members(streams: usize) -> Response {
    let network = Network::seeded(1);
    let (a, _b) = pair(&network).await;
    let live = a.members().get("b").unwrap().clone();
    let hole = network.node("hole").start().await.unwrap();
    network.partition(["hole"]);
    let silent = |n| {
        let mut member = live.clone();
        (member.name, member.addr) = (format!("silent-{n}"), hole.addr());
        member
    };
    let members: Vec<Member> = (1..1000).map(silent).chain([live.clone()]).collect();
    a.shared().state::<super::State>().budget.get_or_init(|| Arc::new(Budget::new(streams)));
    let mut responses = ask(&a, Query::new(PING).timeout(Duration::from_secs(3)), &members);
    let first = responses.next().await.unwrap();
    let rest = responses.collect().await.missing;
    assert_eq!(rest.iter().filter(|(_, why)| matches!(why, Reason::Unreachable(_))).count(), 999);
    assert_eq!((&*first.member, &first.result), ("b", &Ok(b"pong".to_vec())));
    first
}

#[tokio::test(start_paused = true)]
async fn a_thousand_silent_members_hardly_delay_a_live_one() {
    let with_many_files = behind_silent_members(4096).await.elapsed;
    assert!(with_many_files < Duration::from_millis(120), "{with_many_files:?}");
    let with_few_files = behind_silent_members(256).await.elapsed;
    assert!(with_few_files < Duration::from_secs(1), "{with_few_files:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_for_which_no_stream_is_free_is_reported_as_not_asked() {
    let (a, b) = pair(&Network::seeded(2)).await;
    let _inbox = b.queries().listen();
    a.shared().state::<super::State>().budget.get_or_init(|| Arc::new(Budget::new(1)));
    let _slow = a.queries().ask(Query::new("slow").node("b")).unwrap();
    let next = Query::new(PING).node("b").timeout(Duration::from_secs(1));
    let missing = a.queries().ask(next).unwrap().collect().await.missing;
    assert_eq!(missing, [("b".to_owned(), Reason::NotAsked)]);
}

#[tokio::test(start_paused = true)]
async fn another_node_cannot_answer_for_a_member() {
    let (a, _b) = pair(&Network::seeded(3)).await;
    let mut moved = a.members().get("b").unwrap().clone();
    moved.name = "c".to_owned();
    let mut responses = ask(&a, Query::new(PING), &[moved]);
    let other = Reason::Unreachable("another node has its address".to_owned());
    assert_eq!(responses.next().await.unwrap().result, Err(other));
}

#[tokio::test(start_paused = true)]
async fn a_query_that_is_repeated_on_its_stream_runs_once() {
    let (a, b) = pair(&Network::seeded(4)).await;
    let mut inbox = b.queries().listen().unwrap();
    let opened = a.shared().streams.connect(("b", b.addr()), PROTOCOL, 0).await;
    let (mut sender, mut receiver) = opened.unwrap();
    let (name, from) = ("once".to_owned(), "a\x1b".to_owned());
    let query = Asked { name, from, time_left: Duration::from_secs(9), payload: Vec::new() };
    sender.send(&[query.encode(), query.encode()]).await.unwrap();
    let request = inbox.next().await.unwrap();
    assert_eq!(request.from(), "a\u{fffd}");
    sleep(Duration::from_secs(1)).await;
    request.answer("done");
    for expected in [Reply::Received, Reply::Answer(b"done".to_vec())] {
        assert_eq!(receiver.receive().await.unwrap(), expected.encode());
    }
    assert!(receiver.receive().await.is_err(), "the stream ends");
    assert!(tokio::time::timeout(Duration::from_secs(5), inbox.next()).await.is_err());
}

/// The first reply to a ping that states this asker.
#[cfg(feature = "encryption")]
pub(crate) async fn ping_as(asker: &str, from: &Node, to: &Node) -> Vec<u8> {
    let opened = from.shared().streams.connect((to.name(), to.addr()), PROTOCOL, 0).await;
    let (mut sender, mut receiver) = opened.unwrap();
    let (name, from) = (PING.to_owned(), asker.to_owned());
    let query = Asked { name, from, time_left: Duration::from_secs(9), payload: Vec::new() };
    sender.send(&[query.encode()]).await.unwrap();
    receiver.receive().await.unwrap()
}
