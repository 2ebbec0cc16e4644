//! The example `axum_port`, on real sockets.

#[path = "../../examples/axum_port/transport.rs"]
mod transport;

use std::net::SocketAddr;

use axum::Router;
use axum::routing::get;
use tidings::testing::check_transport;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use self::transport::HttpTransport;
use super::cuttable::Cuttable;
use super::five;

#[tokio::test]
async fn it_passes_the_check_and_the_server_keeps_its_routes() {
    let (a, addr) = server().await;
    let (b, _) = server().await;
    let found = check_transport(a, b).await.unwrap();
    assert!(!found.has_datagrams && found.reports_refusals);

    for (path, expected) in [("/", "hello"), ("/tidings", "426 Upgrade Required")] {
        let mut client = TcpStream::connect(addr).await.unwrap();
        client.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.contains(expected), "{response}");
    }
}

#[test]
fn five_nodes_survive_a_cut_and_a_kill() {
    five::survive_a_cut_and_a_kill(async |cut| {
        let (inner, addr) = server().await;
        Cuttable { inner, addr, cut }
    });
}

async fn server() -> (HttpTransport, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let transport = HttpTransport::new(addr);
    let routes = Router::new().route("/", get(async || "hello"));
    tokio::spawn(transport.clone().serve(listener, routes));
    (transport, addr)
}
