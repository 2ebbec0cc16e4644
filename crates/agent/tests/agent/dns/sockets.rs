//! Tests agents that listen on all addresses, each in a network namespace of its own.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::process::Command;

use hickory_proto::rr::RecordType::A;

use super::client::{Server, over_tcp, over_udp, query};
use crate::network::in_a_network;
use crate::support::{PATIENCE, say};

const CLIENTS: &str = "dns_clients = ['10.9.0.0/24']";

#[test]
fn replies_come_from_the_address_that_was_asked() {
    in_a_network(|| {
        let mut cases = vec![("0.0.0.0:0", "127.0.0.53")];
        match UdpSocket::bind("[::1]:0") {
            Ok(_) => {
                add_address("fd00::53/128");
                cases.extend([("[::]:0", "127.0.0.53"), ("[::]:0", "fd00::53")]);
            }
            Err(error) => say(&format!("skipped, no IPv6: {error}")),
        }
        for (listen, asked) in cases {
            let server = Server::start(listen, CLIENTS);
            let addr = SocketAddr::new(asked.parse().unwrap(), server.addr.port());
            let query = query("n1.node.consul.", A, None);
            assert_eq!(over_udp(addr, &query).answers.len(), 1, "{listen} {asked}");
            if addr.is_ipv4() {
                assert_eq!(over_tcp(addr, &query).answers.len(), 1, "{listen} {asked}");
            }
        }
    });
}

#[test]
fn a_client_that_is_not_listed_gets_no_reply() {
    in_a_network(|| {
        let server = Server::start("0.0.0.0:0", CLIENTS);
        let [stranger, listed] = ["10.8.0.1", "10.9.0.1"].map(|ip| {
            add_address(&format!("{ip}/32"));
            let socket = UdpSocket::bind((ip, 0)).unwrap();
            let query = query("n1.node.consul.", A, Some(8192)).to_vec().unwrap();
            socket.send_to(&query, ("127.0.0.1", server.addr.port())).unwrap();
            socket
        });
        listed.set_read_timeout(Some(PATIENCE)).unwrap();
        listed.recv(&mut [0; 512]).unwrap();
        stranger.set_nonblocking(true).unwrap(); // its reply would have come first
        assert_eq!(stranger.recv(&mut [0; 512]).unwrap_err().kind(), ErrorKind::WouldBlock);
        server.expect_metric("errors_total{type=A,source=local,code=not_allowed} 1");
    });
}

fn add_address(address: &str) {
    let mut command = Command::new("ip");
    command.args(["address", "add", address, "dev", "lo"]);
    assert!(command.args(address.contains(':').then_some("nodad")).status().unwrap().success());
}
