//! Tests names outside the agent's domain, with recursors on loopback.

use std::net::{TcpListener, UdpSocket};

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType::{A, PTR, SRV};
use hickory_proto::rr::{RData, Record, rdata};
use serde_json::json;

use super::client::{Server, over_tcp, query, read_framed, write_framed};
use crate::support::{PATIENCE, free_address, one_line_failure, tidings};

/// Starts a recursor for which every name has the address 10.7.7.7. Over UDP, it first sends a
/// reply with a wrong id, and it truncates those for `long.test`.
fn recursor() -> String {
    let addr = free_address();
    let (socket, listener) = (UdpSocket::bind(&addr).unwrap(), TcpListener::bind(&addr).unwrap());
    let reply = |query: &Message, last| {
        let (mut reply, data) = (query.clone().into_response(), rdata::A::new(10, 7, 7, last));
        reply.add_answer(Record::from_rdata(query.queries[0].name.clone(), 60, RData::A(data)));
        reply
    };
    std::thread::spawn(move || {
        let mut bytes = [0; 512];
        while let Ok((size, from)) = socket.recv_from(&mut bytes) {
            let query = Message::from_vec(&bytes[..size]).unwrap();
            let (mut wrong, mut right) = (reply(&query, 66), reply(&query, 7));
            wrong.metadata.id ^= 1;
            if query.queries[0].name.to_ascii() == "long.test." {
                (right.metadata.truncation, right.answers) = (true, Vec::new());
            }
            for reply in [wrong, right] {
                socket.send_to(&reply.to_vec().unwrap(), from).unwrap();
            }
        }
    });
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let query = read_framed(&mut stream);
            write_framed(&mut stream, &reply(&query, 7));
        }
    });
    addr
}

#[test]
fn outside_names_and_the_targets_of_aliases_go_to_the_first_recursor_that_answers() {
    let (closed, open) = (free_address(), recursor());
    let settings = format!("dns_recursors = ['{closed}', '{open}']\ndns_recursor_timeout = '10s'");
    let server = Server::start("127.0.0.1:0", &settings);
    server.register(json!({ "Name": "db", "Address": "db.test", "Port": 5 }));
    server.register(json!({ "Name": "long", "Address": "long.test" }));
    server.expect(&[
        ("www.test.", A, "10.7.7.7"),
        ("db.service.consul.", A, "db.test., 10.7.7.7"),
        ("db.service.consul.", SRV, "1 1 5 db.test., +db.test. 10.7.7.7"),
        ("long.service.consul.", A, "long.test., 10.7.7.7"),
        ("none.service.consul.", A, "NXDomain"),
        ("1.0.0.127.in-addr.arpa.", PTR, "N1.node.dc1.consul."),
        ("9.9.9.10.in-addr.arpa.", A, "10.7.7.7"),
    ]);
    assert!(server.ask("n1.node.consul.", A).metadata.recursion_available);
    assert!(server.ask("long.test.", A).metadata.truncation);
    assert_eq!(over_tcp(server.addr, &query("long.test.", A, None)).answers.len(), 1);
}

#[test]
fn a_silent_recursor_delays_no_other_query_and_only_so_many_wait_for_it() {
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    silent.set_read_timeout(Some(PATIENCE)).unwrap();
    let recursors = format!("dns_recursors = '{}'", silent.local_addr().unwrap());
    let hasty =
        Server::start("127.0.0.1:0", &format!("{recursors}\ndns_recursor_timeout = '50ms'"));
    let server =
        Server::start("127.0.0.1:0", &format!("{recursors}\ndns_recursor_timeout = '30s'"));
    server.register(json!({ "Name": "db", "Address": "db.test" }));
    let client = UdpSocket::bind("127.0.0.1:0").unwrap();
    for _ in 0..128 {
        client.send_to(&query("www.test.", A, None).to_vec().unwrap(), server.addr).unwrap();
        silent.recv(&mut [0; 512]).unwrap();
    }
    server.expect(&[
        ("n1.node.consul.", A, "127.0.0.1"),
        ("www.test.", A, "ServFail"),
        ("db.service.consul.", A, "db.test."),
    ]);
    silent.set_nonblocking(true).unwrap();
    assert!(silent.recv(&mut [0; 512]).is_err(), "a further query was passed on");
    assert_eq!(hasty.ask("www.test.", A).metadata.response_code, ResponseCode::ServFail);
    hasty.expect_metric("errors_total{type=A,source=remote,code=SERVFAIL} 1");
    hasty.expect_metric("request_duration_seconds_bucket{type=A,source=remote,le=0.03} 0");
}

#[test]
fn an_agent_is_not_its_own_recursor() {
    let (addr, mut command) = (free_address(), tidings());
    command.args(["agent", "--dns", &addr, "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    command.args(["--data-dir", "off"]);
    let line = one_line_failure(&command.env("TIDINGS_DNS_RECURSORS", &addr).output().unwrap(), 2);
    assert!(line.contains("another server than this agent"), "{line}");
}
