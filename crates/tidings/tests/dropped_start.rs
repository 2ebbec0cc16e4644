//! A start that is dropped at any of its waits leaves its data directory to the next one.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tidings::sites::Gateway;
use tidings::store::Change;
use tidings::{Builder, Node};

use crate::support::{node, started, until};

#[tokio::test]
async fn the_directory_of_a_plain_node_is_free() {
    let dir = tempfile::tempdir().unwrap();
    let builder = node("a").data_dir(dir.path());
    drop_at_each_wait(&builder, async |node| {
        node.keyspace("kv").set("k", "v").await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_a_voter_a_store_and_a_gateway_are_free_and_whole() {
    let dir = tempfile::tempdir().unwrap();
    let builder = node("a").data_dir(dir.path()).voter().store();
    let builder = builder.site("east").gateway(Gateway::new("127.0.0.1:0"));

    let first = started(builder.clone()).await;
    until("a log", || async { first.consensus().init(vec!["a".into()], false).await.is_ok() })
        .await;
    until("an offer", || async { first.ring().plan(Change::new()).await.is_ok() }).await;
    first.ring().commit(&first.ring().plan(Change::new()).await.unwrap()).await.unwrap();
    until("a write", || async { first.store().set("key", "kept").await.is_ok() }).await;
    first.stop().await;

    let works = async |node: &Node| {
        until("it votes", || async { node.consensus().counters().voter.is_some() }).await;
        until("a read", || async { node.store().get("key").await == Ok(Some("kept".into())) })
            .await;
    };
    drop_at_each_wait(&builder, works).await;
}

/// Starts the node again at once after each dropped start.
async fn drop_at_each_wait(builder: &Builder, check: impl AsyncFn(&Node)) {
    for polls in 1.. {
        if let Some(node) = start_within(builder, polls).await {
            node.stop().await;
            return;
        }

        let next = started(builder.clone()).await;
        check(&next).await;
        next.stop().await;
    }
}

async fn start_within(builder: &Builder, mut polls: usize) -> Option<Node> {
    let mut start = pin!(builder.clone().start());
    let limited = poll_fn(|context| {
        polls -= 1;
        match start.as_mut().poll(context) {
            Poll::Pending if polls == 0 => Poll::Ready(None),
            progress => progress.map(|node| Some(node.unwrap())),
        }
    });
    limited.await
}
