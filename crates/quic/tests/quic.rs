//! The transport over QUIC, on real sockets.

#[path = "../../tidings/tests/transports/five.rs"]
mod five;
#[path = "../src/tls.rs"]
mod tls;
#[path = "../src/transport.rs"]
mod transport;

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Endpoint, Runtime, TokioRuntime, UdpPoller};
use tidings::testing::check_transport;

use self::five::Cut;
use self::tls::{Authority, Credentials};
use self::transport::Quic;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

#[tokio::test]
async fn it_passes_the_check() {
    let authority = Authority::new().unwrap();
    let member = || quic(authority.issue(LOOPBACK).unwrap(), Cut::default());
    let found = check_transport(member(), member()).await.unwrap();
    assert!(found.has_datagrams && found.reports_refusals);
}

#[test]
fn five_nodes_survive_a_cut_and_a_kill() {
    let authority = Authority::new().unwrap();
    five::survive_a_cut_and_a_kill(async |cut| quic(authority.issue(LOOPBACK).unwrap(), cut));
}

#[tokio::test]
async fn both_ends_verify_the_certificate_of_the_other() {
    let authority = Authority::new().unwrap();
    let member = || authority.issue(LOOPBACK).unwrap();
    let stranger = || Credentials {
        authority: member().authority,
        ..Authority::new().unwrap().issue(LOOPBACK).unwrap()
    };
    let misnamed = authority.issue([127, 0, 0, 2].into()).unwrap();

    for (client, server) in [(stranger(), member()), (member(), stranger()), (member(), misnamed)] {
        let client = quic(client, Cut::default());
        let server = quic(server, Cut::default());
        let error = first_error(client, server).await;
        assert!(format!("{error:?}").contains("invalid peer certificate"), "{error:?}");
    }
}

/// A client learns only after its handshake that the server has refused it.
async fn first_error(client: Quic, server: Quic) -> io::Error {
    use tidings::transport::Transport;
    use tokio::io::AsyncReadExt;

    let _own = client.listen().await.unwrap();
    let listening = server.listen().await.unwrap();
    let read = async { client.connect(listening.addr).await?.read_u8().await };
    tokio::time::timeout(five::LIMIT, read).await.expect("a refusal").unwrap_err()
}

fn quic(credentials: Credentials, cut: Cut) -> Quic {
    let runtime = Arc::new(TokioRuntime);
    let socket = runtime.wrap_udp_socket(UdpSocket::bind((LOOPBACK, 0)).unwrap()).unwrap();
    let socket = Arc::new(CuttableSocket { socket, cut });
    let endpoint = Endpoint::new_with_abstract_socket(Default::default(), None, socket, runtime);

    let mut endpoint = endpoint.unwrap();
    credentials.configure(&mut endpoint).unwrap();
    Quic::new(endpoint)
}

/// Loses the packets that cross the cut, below QUIC.
#[derive(Debug)]
struct CuttableSocket {
    socket: Arc<dyn AsyncUdpSocket>,
    cut: Cut,
}

impl AsyncUdpSocket for CuttableSocket {
    fn try_send(&self, packet: &Transmit) -> io::Result<()> {
        let is_lost = self.cut.separates(self.local_addr()?, packet.destination);
        if is_lost { Ok(()) } else { self.socket.try_send(packet) }
    }

    fn poll_recv(
        &self,
        cx: &mut Context,
        buffers: &mut [IoSliceMut<'_>],
        details: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.socket.poll_recv(cx, buffers, details)
    }

    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.socket.clone().create_io_poller()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}
