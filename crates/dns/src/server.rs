//! Receives queries over UDP and TCP, and sends the replies.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidings_server::connections::{Activity, Connections};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::clients::{Clients, Rates};
use super::reply::{Transport, framed};
use super::responder::{Outcome, Responder};
use super::socket::Socket;
use super::traffic::QueryTraffic;

pub(super) async fn serve_datagrams(
    socket: Arc<Socket>,
    clients: &Clients,
    responder: &Responder,
    traffic: &Arc<QueryTraffic>,
) {
    let (mut buffer, mut rates) = ([0; 4096], Rates::default());
    loop {
        let Ok((size, from)) = socket.receive(&mut buffer).await else { continue };
        let (query, client) = (&buffer[..size], from.addr.ip());
        if !clients.admit(client) {
            traffic.count_refusal(query, "not_allowed");
            continue;
        }

        let began = Instant::now();
        let outcome = match rates.admit(client, began) {
            true => {
                let outcome = responder.respond(query, Transport::Datagram, client).await;
                traffic.counted(query, began, outcome)
            }
            false => {
                traffic.count_refusal(query, "rate_limited");
                responder.send_to_tcp(query)
            }
        };
        match outcome {
            Outcome::Silence => {}
            Outcome::Ready(reply) => {
                rates.charge(client, reply.len());
                socket.reply(&reply, from).await;
            }
            Outcome::Later { bytes_max, reply } => {
                rates.charge(client, bytes_max);
                let socket = Arc::clone(&socket);
                tokio::spawn(async move { socket.reply(&reply.await, from).await });
            }
        }
    }
}

pub(super) async fn serve_streams(
    listener: &TcpListener,
    clients: &Clients,
    responder: &Arc<Responder>,
    traffic: &Arc<QueryTraffic>,
    files_max: usize,
) {
    let mut connections = Connections::new("dns", CONNECTIONS_MAX.min(files_max));
    loop {
        let (stream, from) = connections.accept(listener).await;
        if !clients.admit(from.ip()) {
            traffic.count_refusal(&[], "not_allowed");
            continue;
        }
        let responder = Arc::clone(responder);
        let traffic = Arc::clone(traffic);
        let serve = |activity: Arc<Activity>| async move {
            // After an error, the client has gone.
            let _ = serve_stream(stream, from.ip(), &responder, &traffic, &activity).await;
        };
        connections.add(serve).await;
    }
}

/// Answers the queries of a connection. Only a complete query counts as activity.
async fn serve_stream(
    mut stream: TcpStream,
    client: IpAddr,
    responder: &Responder,
    traffic: &Arc<QueryTraffic>,
    activity: &Activity,
) -> io::Result<()> {
    loop {
        let size = timeout(IDLE_MAX, stream.read_u16()).await??;
        let mut query = vec![0; usize::from(size)];
        timeout(IDLE_MAX, stream.read_exact(&mut query)).await??;
        activity.moved();

        let began = Instant::now();
        let outcome = responder.respond(&query, Transport::Stream, client).await;
        let reply = match traffic.counted(&query, began, outcome) {
            Outcome::Silence => return Ok(()),
            Outcome::Ready(reply) => reply,
            Outcome::Later { reply, .. } => reply.await,
        };
        timeout(IDLE_MAX, stream.write_all(&framed(&reply))).await??;
    }
}

/// Connections at once, if the limit of open files allows it. One more closes the connection that
/// is idle for longest.
const CONNECTIONS_MAX: usize = 256;
const IDLE_MAX: Duration = Duration::from_secs(10);
