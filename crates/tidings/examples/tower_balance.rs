//! Feeds the load balancer of tower from service discovery. tonic's channels take the same changes.
//!
//! `cargo run -p tidings --features testing --example tower_balance`

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use tidings::services::InstanceWatch;
use tidings::testing::Network;
use tower::balance::p2c::Balance;
use tower::discover::Change;
use tower::load::{CompleteOnResponse, PendingRequestsDiscover};
use tower::{BoxError, Service, ServiceExt, service_fn};

/// The host and the port of an instance.
type Target = (String, u16);

/// Turns each list of instances into what has changed since the last one.
fn changes<C>(
    instances: InstanceWatch,
    connect: impl Fn(Target) -> C,
) -> impl Stream<Item = Result<Change<Target, C>, Infallible>> {
    let mut known = BTreeSet::new();
    instances.flat_map(move |instances| {
        let present = BTreeSet::from_iter(instances.iter().map(|instance| instance.target()));
        let removed = known.difference(&present).cloned().map(Change::Remove);
        let added = present.difference(&known).cloned();
        let inserted = added.map(|target| Change::Insert(target.clone(), connect(target)));

        let changes = Vec::from_iter(removed.chain(inserted).map(Ok));
        known = present;
        stream::iter(changes)
    })
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), BoxError> {
    run().await
}

pub(crate) async fn run() -> Result<(), BoxError> {
    let network = Network::seeded(1);
    let client = network.node("client").start().await?;
    let mut servers = Vec::new();
    for name in ["a", "b", "c"] {
        let server = network.node(name).start().await?;
        server.services().register(tidings::Service::new("greeter", 80)).await?;
        servers.push(server);
    }

    // This stands for an HTTP or gRPC client. It answers with the host that it would have asked.
    let connect = |(host, _): Target| {
        service_fn(move |()| std::future::ready(Ok::<_, BoxError>(host.clone())))
    };
    let discovered = changes(client.discover("greeter").healthy().watch(), connect);
    let measured = PendingRequestsDiscover::new(discovered, CompleteOnResponse::default());
    let mut balancer = Balance::new(measured);

    while let Some(server) = servers.pop() {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut hosts = BTreeSet::new();
        for _ in 0..100 {
            hosts.insert(balancer.ready().await?.call(()).await?);
        }
        println!("100 requests went to {hosts:?}");
        assert_eq!(hosts.len(), servers.len() + 1);

        // The balancer must drop the server before that refuses requests.
        server.services().withdraw("greeter");
        tokio::time::sleep(Duration::from_secs(1)).await;
        server.leave().await?;
    }
    Ok(())
}
