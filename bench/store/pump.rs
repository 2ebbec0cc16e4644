//! Serves all connections from one thread. A thread for each would cost more than the servers do.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;

use crate::PATIENCE;
use crate::ledger::{Ledger, Request};
use crate::resp::{Connection, Reply};

const POLLIN: i16 = 1;

#[repr(C)]
struct PollFd {
    fd: i32,
    events: i16,
    returned: i16,
}

unsafe extern "C" {
    fn poll(fds: *mut PollFd, count: usize, timeout_ms: i32) -> i32;
}

/// What a reply answers.
enum Awaited {
    Request(Request),
    /// A write that counts only after the following `WAITAOF`.
    Unflushed,
    Flush(Request),
}

/// A connection sends up to `depth` requests once it has all earlier replies, until `next` has none.
pub fn run(
    connections: &mut [Connection],
    depth: usize,
    ledger: &mut Ledger,
    mut next: impl FnMut(&mut Ledger, usize) -> Option<Request>,
) -> io::Result<()> {
    let watch = |it: &Connection| PollFd {
        fd: it.socket.get_ref().as_raw_fd(),
        events: POLLIN,
        returned: POLLIN,
    };
    let mut fds: Vec<_> = connections.iter().map(watch).collect();
    let mut awaited: Vec<_> = fds.iter().map(|_| VecDeque::new()).collect();
    loop {
        for client in (0..fds.len()).filter(|&client| fds[client].returned != 0) {
            let (connection, awaited) = (&mut connections[client], &mut awaited[client]);
            receive(connection, awaited, ledger)?;
            if awaited.is_empty() {
                for request in (0..depth).map_while(|_| next(ledger, client)) {
                    match connection.queue(request)? {
                        1 => awaited.push_back(Awaited::Request(request)),
                        _ => awaited.extend([Awaited::Unflushed, Awaited::Flush(request)]),
                    }
                }
                connection.flush()?;
            }
        }
        if awaited.iter().all(VecDeque::is_empty) {
            return Ok(());
        }
        // SAFETY: the pointer and the length are those of one vector.
        match unsafe { poll(fds.as_mut_ptr(), fds.len(), PATIENCE.as_millis() as i32) } {
            0 => return Err(io::Error::other(format!("no reply within {PATIENCE:?}"))),
            ..0 => return Err(io::Error::last_os_error()),
            _ => {}
        }
    }
}

/// Takes the replies that have begun to arrive.
fn receive(
    connection: &mut Connection,
    awaited: &mut VecDeque<Awaited>,
    ledger: &mut Ledger,
) -> io::Result<()> {
    while let Some(first) = awaited.pop_front() {
        let reply = connection.reply()?;
        match (first, &reply) {
            (Awaited::Request(request), _) => ledger.record(request, &reply),
            (Awaited::Unflushed, Reply::Done) => {}
            (Awaited::Flush(request), Reply::List(disks))
                if matches!(disks[..], [Reply::Number(1), Reply::Number(1..)]) =>
            {
                ledger.record(request, &Reply::Done);
            }
            (_, Reply::Error(text)) => return Err(io::Error::other(text.clone())),
            _ => return Err(io::Error::other("a write has not reached two disks")),
        }
        if connection.socket.buffer().is_empty() {
            break;
        }
    }
    Ok(())
}
