//! Takes the place of `tls.rs` in a build without TLS, and refuses everything.

use std::io;
use std::path::Path;

use tokio::net::TcpStream;

use super::Verification;
use crate::config::parts::Part;

pub fn check_authorities(_: &str) -> io::Result<()> {
    Err(io::Error::other(Part::Tls.absence()))
}

pub(super) async fn handshake(
    _: TcpStream,
    _: &str,
    _: Verification<'_>,
    _: &[&str],
) -> io::Result<TcpStream> {
    Err(io::Error::other(Part::Tls.absence()))
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClientFiles;

impl ClientFiles {
    pub(super) fn read(_: Option<&Path>, _: Option<(&Path, &Path)>) -> Result<Self, String> {
        Err(Part::Tls.absence())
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
        Err(io::Error::other(Part::Tls.absence()))
    }
}
