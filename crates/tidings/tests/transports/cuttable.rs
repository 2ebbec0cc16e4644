//! Wraps a transport, so that a test can cut its streams.

use std::io;
use std::net::SocketAddr;

use tidings::transport::{Listening, Stream, Transport};
use tokio::io::{copy_bidirectional, duplex};

use super::five::Cut;

/// A stream that crosses the cut stays open and silent for good, as if a firewall had forgotten it.
pub(super) struct Cuttable<T> {
    pub(super) inner: T,
    pub(super) addr: SocketAddr,
    pub(super) cut: Cut,
}

impl<T: Transport> Transport for Cuttable<T> {
    async fn listen(&self) -> io::Result<Listening> {
        self.inner.listen().await
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let mut changes = self.cut.0.subscribe();
        while self.cut.separates(self.addr, to) {
            changes.changed().await.unwrap();
        }

        let ends = [Some(self.addr), Some(to)];
        let mut stream = self.inner.connect(to).await?;
        let (near, mut far) = duplex(64 * 1024);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = changes.wait_for(|alone| ends.contains(alone)) => {}
                _ = copy_bidirectional(&mut stream, &mut far) => return,
            }
            std::future::pending::<()>().await;
        });
        Ok(Stream::new(near))
    }
}
