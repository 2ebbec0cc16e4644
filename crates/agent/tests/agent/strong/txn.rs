//! Tests `/v1/txn` on a connection.

use super::*;

#[test]
fn an_excessive_length_is_refused_without_waiting_for_the_body() {
    let (_voters, x) = cluster();
    let mut stream = TcpStream::connect(&x.http).unwrap();
    write!(stream, "PUT /v1/txn HTTP/1.1\r\nContent-Length: 1000000000\r\n\r\n").unwrap();
    let mut status = [0; 12];
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    std::io::Read::read_exact(&mut stream, &mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 413");
}
