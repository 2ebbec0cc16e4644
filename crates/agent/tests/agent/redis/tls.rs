//! The Redis port with TLS. `tests/redis/run` uses it with the clients of others.

use std::io::{BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use tidings_server::tls::issuing::{Authority, Pair};
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::client::{Client, address_of, connect, port_of};
use super::{audit, lone_store, private_file};

const DAY: Duration = Duration::from_secs(86_400);

type Secure = Client<StreamOwned<ClientConnection, TcpStream>>;

fn secure(addr: &str, authority: &Authority) -> Secure {
    let read = |pair: &Pair| CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
    let (own, mut roots) = (authority.issue("web", &[], DAY).unwrap(), RootCertStore::empty());
    roots.add(read(authority.pair())).unwrap();
    let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
    let config = ClientConfig::builder_with_provider(default_provider().into());
    let config =
        config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let config = Arc::new(config.with_client_auth_cert(vec![read(&own)], key).unwrap());
    let tls = ClientConnection::new(config, "127.0.0.1".try_into().unwrap()).unwrap();
    Client(BufReader::new(StreamOwned::new(tls, connect(addr))))
}

#[test]
fn a_tls_client_needs_its_password_and_gets_whole_replies_and_tls_ports() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test", DAY).unwrap();
    let pair = authority.issue("a", &["127.0.0.1"], DAY).unwrap();
    let files = [
        ("tls-cert-file", pair.certificate.as_str()),
        ("tls-key-file", &pair.key),
        ("tls-ca-file", &authority.pair().certificate),
        ("redis-users", "user ann on >secret ~* +@all"),
        ("audit-log", ""),
    ];
    let files = files.map(|(it, text)| format!("--{it}={}", private_file(folder.path(), it, text)));
    let mut flags = vec!["--redis-tls=127.0.0.1:0", "--tls-verify-clients"];
    flags.extend(files.iter().map(String::as_str));
    let agent = lone_store(folder.path(), &flags);
    let addr = address_of(&agent, "redis_tls=");

    let mut stalled = Vec::from_iter((0..20).map(|_| connect(&addr)));
    stalled.iter_mut().for_each(|it| it.write_all(&[22, 3, 1, 2, 0, 1]).unwrap());
    let (mut client, mut plain) = (secure(&addr, &authority), Client::of(&agent));
    client.expect(&[("GET k", "-NOAUTH"), ("AUTH ann secret", "+OK")]);
    plain.expect(&[("AUTH ann secret", "+OK")]);
    let found = audit::lines(&folder.path().join("audit-log"), "NOAUTH");
    assert_eq!(found.last().unwrap(), "refusal CN=web GET k NOAUTH");

    client.wait_for("SET ready 1", "+OK");
    assert!(client.ask("CLUSTER NODES").contains(&format!(" {addr}@")));
    assert!(client.ask("CLUSTER SHARDS").contains(" tls-port :"));
    assert!(plain.ask("CLUSTER NODES").contains(&format!(" {}@", port_of(&agent))));

    // These replies fill the socket, so the last bytes wait in the buffer of TLS.
    let text = "x".repeat(1 << 18);
    let echo = format!("*2\r\n$4\r\nECHO\r\n${}\r\n{text}\r\n", text.len());
    for hangs_up in [false, true] {
        (0..40).for_each(|_| client.send(&echo));
        if hangs_up {
            client.0.get_ref().sock.shutdown(Shutdown::Write).unwrap();
        }
        assert!((0..40).all(|_| client.reply() == text));
    }
    assert!(client.has_ended());
}
