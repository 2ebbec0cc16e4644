//! Receives what arrives at the addresses of the members, and the commands of the benchmark.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tidings_proto::io::{RequestError, RequestId};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{mpsc, oneshot};

use crate::member::Member;

/// `at` is the number of the member that it is for.
pub(crate) enum Arrival {
    Deadline,
    Datagram {
        at: usize,
        from: SocketAddr,
        bytes: Vec<u8>,
    },
    Connection {
        at: usize,
        connection: (TcpStream, SocketAddr),
    },
    Request {
        at: usize,
        from: SocketAddr,
        bytes: Vec<u8>,
        answer: oneshot::Sender<Vec<u8>>,
    },
    Response {
        at: usize,
        id: RequestId,
        result: Result<Vec<u8>, RequestError>,
    },
    Command(String),
    /// The commands are over, or a socket has failed.
    End(io::Result<()>),
}

pub(crate) type Arrivals = mpsc::UnboundedSender<Arrival>;

const PORT: u16 = 17946;
const FIRST: Ipv4Addr = Ipv4Addr::new(127, 10, 0, 1);

pub(crate) fn address_of(member: usize) -> SocketAddr {
    (Ipv4Addr::from_bits(FIRST.to_bits() + member as u32), PORT).into()
}

pub(crate) fn member_at(addr: SocketAddr) -> Option<usize> {
    let SocketAddr::V4(addr) = addr else { return None };
    let number = addr.ip().to_bits().checked_sub(FIRST.to_bits())?;
    (addr.port() == PORT).then_some(number as usize)
}

pub(crate) fn report(arrivals: &Arrivals, arrival: Arrival) {
    let _ = arrivals.send(arrival); // the process is ending
}

pub(crate) async fn listen(members: &[Member], arrivals: &Arrivals) -> io::Result<()> {
    for (at, member) in members.iter().enumerate() {
        spawn(receive(at, Arc::clone(&member.socket), arrivals.clone()), arrivals.clone());
    }

    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    spawn(accept(listener, arrivals.clone()), arrivals.clone());

    let arrivals = arrivals.clone();
    std::thread::spawn(move || {
        let forward = |line: io::Result<_>| line.map(|it| report(&arrivals, Arrival::Command(it)));
        report(&arrivals, Arrival::End(io::stdin().lines().try_for_each(forward)));
    });
    Ok(())
}

fn spawn(task: impl Future<Output = io::Result<()>> + Send + 'static, arrivals: Arrivals) {
    tokio::spawn(async move { report(&arrivals, Arrival::End(task.await)) });
}

async fn receive(at: usize, socket: Arc<UdpSocket>, arrivals: Arrivals) -> io::Result<()> {
    let mut buffer = [0; 2048];
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        report(&arrivals, Arrival::Datagram { at, from, bytes: buffer[..length].to_vec() });
    }
}

async fn accept(listener: TcpListener, arrivals: Arrivals) -> io::Result<()> {
    loop {
        let connection = listener.accept().await?;
        connection.0.set_nodelay(true)?;
        if let Some(at) = member_at(connection.0.local_addr()?) {
            report(&arrivals, Arrival::Connection { at, connection });
        }
    }
}
