//! Nodes on transports that are slow to connect, or slow to carry bytes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tidings::testing::Network;
use tidings::transport::{Listening, Stream, Transport};
use tokio::time::{sleep, timeout};

use crate::support::noise;

const SECOND: Duration = Duration::from_secs(1);

struct SlowToConnect<T>(T, Duration);

impl<T: Transport> Transport for SlowToConnect<T> {
    async fn listen(&self) -> io::Result<Listening> {
        self.0.listen().await
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        sleep(self.1).await;
        self.0.connect(to).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_forms_although_each_connection_takes_seconds() {
    for delay in [3 * SECOND, 9 * SECOND] {
        let network = Network::seeded(1);
        let node = |name| {
            network.node(name).transport(SlowToConnect(network.transport(name), delay)).plaintext()
        };
        let first = node("a").start().await.unwrap();
        let second = node("b").join([first.addr()]).start().await.unwrap();

        timeout(30 * SECOND, second.joined()).await.unwrap().unwrap();
        assert_eq!(second.members().healthy().count(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_goes_on_while_it_arrives_and_shows_its_progress() {
    let network = Network::seeded(2);
    let value = noise(1, 512 * 1024);
    let first = network.node("a").start().await.unwrap();
    first.keyspace("kv").set("large", value.clone()).await.unwrap();

    let second = network.node("b").join([first.addr()]);
    network.set_bandwidth("b", 32_000);
    network.set_delay(SECOND / 5..=SECOND / 5);
    let second = second.start().await.unwrap();

    sleep(12 * SECOND).await;
    let fetched = second.query(|view, _| view.bytes_fetched()).await.unwrap();
    assert!(matches!(fetched, Some(250_000..400_000)), "{fetched:?}");

    timeout(12 * SECOND, second.joined()).await.unwrap().unwrap();
    assert!(second.keyspace("kv").get("large").await.unwrap() == Some(value));
}
