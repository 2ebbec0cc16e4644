//! Takes the place of `tls.rs` in a build without TLS, and refuses everything.

use std::io;
use std::path::Path;

use tokio::net::TcpStream;

use super::Verification;

pub fn check_authorities(_: &str) -> io::Result<()> {
    Err(io::Error::other(WITHOUT_TLS))
}

pub(super) async fn handshake(
    _: TcpStream,
    _: &str,
    _: Verification<'_>,
    _: &[&str],
) -> io::Result<TcpStream> {
    Err(io::Error::other(WITHOUT_TLS))
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClientFiles;

impl ClientFiles {
    pub(super) fn read(_: Option<&Path>, _: Option<(&Path, &Path)>) -> Result<Self, String> {
        Err(WITHOUT_TLS.to_owned())
    }

    pub(super) fn for_any_server(self) -> Self {
        self
    }

    pub(super) async fn handshake(
        &self,
        _: TcpStream,
        _: &str,
        _: Option<&str>,
    ) -> io::Result<TcpStream> {
        Err(io::Error::other(WITHOUT_TLS))
    }
}

const WITHOUT_TLS: &str = "this agent was built without TLS: expected the feature `tls`";
