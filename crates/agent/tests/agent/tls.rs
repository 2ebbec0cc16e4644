//! Health checks with TLS. The folder `tls` has a self-signed certificate for `web.test`, which is
//! valid for a hundred years, and its key, which protects nothing.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use serde_json::json;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::support::{Agent, eventually, tidings};

pub(crate) const CERTIFICATE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/tls/certificate.pem");
/// The same as `openssl req -x509` makes it by default: marked as an authority.
const AUTHORITY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/tls/authority.pem");

/// Frames of HTTP/2: settings, the status 200, the message SERVING, and the status of the call.
const SERVING: [&[u8]; 4] = [
    &[0, 0, 0, 4, 0, 0, 0, 0, 0],
    &[0, 0, 1, 1, 4, 0, 0, 0, 1, 0x88],
    &[0, 0, 7, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 2, 8, 1],
    b"\0\0\x0f\x01\x05\0\0\0\x01\0\x0bgrpc-status\x010",
];

/// `web.test` in the Huffman code of HTTP/2.
const WEB_TEST: [u8; 6] = [0xF0, 0x58, 0xD7, 0x49, 0x50, 0x9F];

pub(crate) fn server_config(certificate: &str) -> Arc<ServerConfig> {
    let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(include_bytes!("tls/key.pem")).unwrap();
    let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(config)
}

/// Starts a server that is healthy over HTTP and gRPC.
fn serve(certificate: &str) -> SocketAddr {
    let (config, listener) =
        (server_config(certificate), TcpListener::bind("127.0.0.1:0").unwrap());
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let connection = ServerConnection::new(config.clone()).unwrap();
            std::thread::spawn(move || answer(StreamOwned::new(connection, stream)));
        }
    });
    addr
}

fn answer(mut stream: StreamOwned<ServerConnection, TcpStream>) -> io::Result<u64> {
    stream.read_exact(&mut [0])?;
    let answer: &[u8] = match stream.conn.alpn_protocol() {
        Some(b"h2") => {
            // HTTP/2 allows an answer only after the request, whose empty message ends it.
            let mut request = Vec::new();
            while !request.ends_with(&[0, 0, 5, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0]) {
                let mut byte = [0];
                stream.read_exact(&mut byte)?;
                request.extend(byte);
            }
            // As an ingress does, it routes by the authority.
            let has_authority = request.windows(WEB_TEST.len()).any(|it| it == WEB_TEST);
            if stream.conn.server_name().is_some() && !has_authority {
                return Ok(0);
            }
            &SERVING.concat()
        }
        _ => b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
    };
    stream.write_all(answer)?;
    io::copy(&mut stream, &mut io::sink())
}

fn expect(agent: &Agent, service: &str, status: &str) {
    let check = eventually("the check has run", || {
        let check = agent.get("/v1/agent/checks").json()[format!("service:{service}")].clone();
        (check["Output"] != "").then_some(check)
    });
    assert_eq!(check["Status"], status, "{check}");
    assert_eq!(
        check["Output"].to_string().contains("certificate"),
        status == "critical",
        "{check}"
    );
}

#[test]
fn checks_verify_the_certificate_unless_told_otherwise_and_survive_a_restart() {
    let (addr, dir) = (serve(CERTIFICATE), tempfile::tempdir().unwrap());
    let (url, flags) = (format!("https://{addr}/"), ["--data-dir", dir.path().to_str().unwrap()]);
    let mut trusting = tidings();
    trusting.env("SSL_CERT_FILE", CERTIFICATE);
    let mut agent = Agent::start_by(trusting, "a", &flags);
    for (name, status, mut check) in [
        ("named", "passing", json!({ "HTTP": url, "TLSServerName": "web.test" })),
        ("misnamed", "critical", json!({ "HTTP": url })),
        ("skipped", "passing", json!({ "HTTP": url, "tls_skip_verify": true })),
        ("grpc", "passing", json!({ "GRPC": addr, "GRPCUseTLS": true, "TLSSkipVerify": true })),
        (
            "routed",
            "passing",
            json!({ "GRPC": addr, "GRPCUseTLS": true, "TLSServerName": "web.test" }),
        ),
        ("tcp", "critical", json!({ "TCP": addr, "TCPUseTLS": true })),
    ] {
        check["Interval"] = json!("200ms");
        let service = json!({ "Name": name, "Check": check }).to_string();
        assert_eq!(agent.put("/v1/agent/service/register", service.as_bytes()).status, 200);
        expect(&agent, name, status);
    }
    agent.kill();
    let agent = Agent::start("a", &flags); // with the roots of the system only
    expect(&agent, "named", "critical");
    expect(&agent, "skipped", "passing");
}

#[test]
fn a_default_self_signed_certificate_of_openssl_is_accepted_if_it_is_trusted() {
    let url = format!("https://{}/", serve(AUTHORITY));
    for (trusted, status) in [(AUTHORITY, "passing"), (CERTIFICATE, "critical")] {
        let mut command = tidings();
        command.env("SSL_CERT_FILE", trusted);
        let agent = Agent::start_by(command, "a", &[]);
        let check = json!({ "HTTP": url, "TLSServerName": "web.test", "Interval": "200ms" });
        let service = json!({ "Name": "web", "Check": check }).to_string();
        assert_eq!(agent.put("/v1/agent/service/register", service.as_bytes()).status, 200);
        expect(&agent, "web", status);
    }
}
