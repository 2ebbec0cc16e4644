//! Tests how queries are counted.

use std::net::UdpSocket;

use hickory_proto::rr::RecordType::{A, MX, SRV, TXT};

use super::client::{Server, over_tcp, over_udp, query};

#[test]
fn queries_are_counted_by_type_and_errors_by_code() {
    let server = Server::start("127.0.0.1:0", "");
    UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"short", server.addr).unwrap();
    server.ask("n1.node.consul.", A);
    over_tcp(server.addr, &query("n1.node.consul.", A, None));
    server.ask("none.service.consul.", SRV);
    server.ask("www.test.", MX);

    let mut too_new = query("n1.node.consul.", TXT, Some(1232));
    too_new.edns.as_mut().unwrap().set_version(1);
    over_udp(server.addr, &too_new);

    for sample in [
        "requests_total{type=A,source=local} 2",
        "request_duration_seconds_count{type=A,source=local} 2",
        "errors_total{type=SRV,source=local,code=NXDOMAIN} 1",
        "errors_total{type=TXT,source=local,code=BADVERS} 1",
        "errors_total{type=other,source=local,code=REFUSED} 1",
        "errors_total{type=other,source=local,code=malformed} 1",
    ] {
        server.expect_metric(sample);
    }
}
