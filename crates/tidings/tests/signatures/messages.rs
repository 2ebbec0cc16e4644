//! Accepted events and questions also arrive between members that encrypt and sign.

use std::time::SystemTime;

use tidings::Node;
use tidings::signatures::Signatures::Require;
use tidings_sweep::sized;

use super::fixture::{Fixture, joined, meet};
use crate::events::emit_and_leave;
use crate::questions::ask_many;

#[tokio::test(start_paused = true)]
async fn questions_and_events_arrive_despite_loss() {
    let fixture = Fixture::new(1);
    let [a, others @ ..] = fixture.cluster(["a", "b", "c"], Require).await;
    fixture.network.set_loss(0.01);

    ask_many(&a, &others[0]).await;
    emit_and_leave(&a, &others, sized(1500, 1500, 10_000)).await;
}

#[tokio::test]
async fn questions_and_events_arrive_on_sockets() {
    let fixture = Fixture::new(1);
    let node = |name: &str| {
        fixture.issue(name, |terms| terms.issued_at(SystemTime::now()));
        Node::builder(name)
            .keyring(fixture.path("keyring"))
            .signatures(fixture.signing(name, Require))
    };

    let a = joined(node("a")).await;
    let mut others = Vec::new();
    for number in 0..sized(1, 1, 9) {
        others.push(joined(node(&format!("n{number}")).join([a.addr()])).await);
    }
    meet(others.iter().chain([&a])).await;

    assert_eq!(ask_many(&a, &others[0]).await, 1);
    emit_and_leave(&a, &others, sized(1000, 1000, 10_000)).await;
}
