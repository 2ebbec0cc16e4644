//! An agent with HTTPS, its files, and clients for it.

use std::fs::{self, Permissions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tidings_server::tls::issuing::{Authority, Pair};
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
};

use crate::support::{Agent, PATIENCE, free_address, tidings};

pub(super) const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

pub(super) type Connection = StreamOwned<ClientConnection, TcpStream>;

/// A folder with `agent.toml`, `ca.pem`, `agent.pem` and `agent.key`.
pub(super) struct Site {
    pub(super) dir: TempDir,
    pub(super) authority: Authority,
    pub(super) https: String,
}

impl Site {
    pub(super) fn new(more_settings: &str) -> Site {
        let authority = Authority::new("authority", YEAR).unwrap();
        let site = Site { dir: tempfile::tempdir().unwrap(), authority, https: free_address() };
        site.write("ca.pem", &site.authority.pair().certificate);
        site.renew(YEAR);
        let files =
            "tls_cert_file = 'agent.pem'\ntls_key_file = 'agent.key'\ntls_ca_file = 'ca.pem'";
        site.write("agent.toml", format!("https = '{}'\n{files}\n{more_settings}", site.https));
        site
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.dir.path().join(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    pub(super) fn install(&self, name: &str, pair: &Pair) {
        self.write(&format!("{name}.pem"), &pair.certificate);
        self.write(&format!("{name}.key"), &pair.key);
    }

    /// Replaces the agent's files.
    pub(super) fn renew(&self, lifetime: Duration) -> Pair {
        let pair = self.authority.issue("agent", &["127.0.0.1", "agent.test"], lifetime).unwrap();
        self.install("agent", &pair);
        pair
    }

    pub(super) fn start(&self, flags: &[&str]) -> Agent {
        Agent::start_by(self.command(), "a", &[&["--config", "agent.toml"], flags].concat())
    }

    /// Runs a command as a shell would, with variables such as `A=b` in front of its words.
    pub(super) fn run(&self, line: &str) -> Output {
        let mut command = self.command();
        command.env("TIDINGS_HTTP_ADDR", format!("https://{}", self.https));
        command.envs(line.split(' ').map_while(|word| word.split_once('=')));
        command.args(line.split(' ').skip_while(|word| word.contains('='))).output().unwrap()
    }

    pub(super) fn succeed(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn connect(&self) -> Connection {
        self.connect_to(&self.https, &TLS13, None)
    }

    pub(super) fn connect_to(
        &self,
        addr: &str,
        version: &'static SupportedProtocolVersion,
        pair: Option<&Pair>,
    ) -> Connection {
        let mut roots = RootCertStore::empty();
        roots.add(der(self.authority.pair())).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let config =
            config.with_protocol_versions(&[version]).unwrap().with_root_certificates(roots);
        let config = match pair {
            None => config.with_no_client_auth(),
            Some(pair) => {
                let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap();
                config.with_client_auth_cert(vec![der(pair)], key).unwrap()
            }
        };
        let client = ClientConnection::new(Arc::new(config), "agent.test".try_into().unwrap());
        StreamOwned::new(client.unwrap(), socket(addr))
    }

    /// Whether a new connection is served with this certificate.
    pub(super) fn serves(&self, addr: &str, pair: &Pair) -> bool {
        let StreamOwned { mut conn, mut sock } = self.connect_to(addr, &TLS13, None);
        conn.complete_io(&mut sock).is_ok() && conn.peer_certificates().unwrap()[0] == der(pair)
    }

    fn command(&self) -> Command {
        let mut command = tidings();
        // Without the variable, an agent would find the caller's home in /etc/passwd.
        command.current_dir(&self.dir).env_clear().env("XDG_STATE_HOME", self.dir.path());
        command
    }
}

pub(super) fn socket(addr: &str) -> TcpStream {
    let socket = TcpStream::connect(addr).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket
}

/// Asks for the dashboard under the name in the certificate, and keeps the connection.
pub(super) fn ask(connection: &mut Connection) -> io::Result<()> {
    connection.write_all(b"HEAD / HTTP/1.1\r\nHost: agent.test\r\n\r\n")?;
    let lines = BufReader::new(connection).lines();
    let head = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    assert_eq!(head.collect::<io::Result<Vec<_>>>()?[0], "HTTP/1.1 200 OK");
    Ok(())
}

fn der(pair: &Pair) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap()
}
