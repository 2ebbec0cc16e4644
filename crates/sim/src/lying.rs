//! Lets a test speak for one host that signs: it reads what the host receives, replaces its answers,
//! and sends packets of its own. The transport proves no more of them than of the node's packets.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::io::{Event, RequestId};

use crate::host::Waiting;
use crate::network::Transport;
use crate::signing::Seal;
use crate::world::World;

/// What the liar's host has received.
#[derive(Clone, Debug)]
pub enum Overheard {
    /// A datagram, a request or a response.
    Packet(Arc<[u8]>),
    /// The node's response to a request of a host. It waits for [`World::answer_as_liar`].
    Answer { call: u64, to: usize, request: Arc<[u8]>, response: Arc<[u8]> },
}

#[derive(Debug, Default)]
pub(crate) struct Lying {
    pub liar: Option<usize>,
    pub overheard: Vec<Overheard>,
    /// The hosts for which the rules promise nothing.
    distrusted: BTreeSet<usize>,
}

impl World {
    pub fn make_liar(&mut self, host: usize) {
        assert!(self.trust(host).is_some(), "a liar has a certificate");
        (self.lying.liar, self.damaged, self.forged) = (Some(host), true, true);
        self.set_trusted(host, false);
    }

    /// Whether the rules that are checked at every event apply to a host, and to what others conclude
    /// about it. They do not apply to a liar, or to a host whose certificate is revoked.
    pub fn set_trusted(&mut self, host: usize, is_trusted: bool) {
        match is_trusted {
            true => self.lying.distrusted.remove(&host),
            false => self.lying.distrusted.insert(host),
        };
    }

    pub fn is_trusted(&self, host: usize) -> bool {
        !self.lying.distrusted.contains(&host)
    }

    /// What the liar has received since the last call.
    pub fn take_overheard(&mut self) -> Vec<Overheard> {
        std::mem::take(&mut self.lying.overheard)
    }

    pub fn answer_as_liar(&mut self, call: u64, response: &[u8]) {
        self.send_response(self.liar(), call, response.into());
    }

    /// Sends a request. The liar's node drops the response.
    pub fn ask_as_liar(&mut self, to: usize, request: &[u8]) {
        let (id, timeout) = (RequestId(u64::MAX), Duration::from_secs(1));
        self.call(self.liar(), self.addr(to), id, request.into(), timeout);
    }

    /// Delivers a datagram at once, with the address of `from` as its source. If it is sealed, that
    /// can only prove an identity of the liar.
    pub fn send_as_liar(&mut self, to: usize, from: usize, is_sealed: bool, bytes: &[u8]) {
        let host = self.liar();
        if self.is_up(to) && self.net.open(host, to, Transport::Datagram) {
            let pair = is_sealed.then(|| (self.boot_of(host), Some(self.boot_of(to))));
            let (from, seal) = (self.addr(from), Some(Box::new(Seal { host, pair })));
            self.offer(to, Waiting::Datagram { from, seal, bytes: bytes.into() });
        }
    }

    fn liar(&self) -> usize {
        self.lying.liar.expect("a host was made a liar")
    }

    pub(crate) fn overhear(&mut self, host: usize, input: &Waiting) {
        if let Waiting::Datagram { bytes, .. }
        | Waiting::Request { bytes, .. }
        | Waiting::Response { result: Ok(bytes), .. } = input
            && self.lying.liar == Some(host)
        {
            self.lying.overheard.push(Overheard::Packet(Arc::clone(bytes)));
        }
    }

    /// Whether the rules of [`crate::check`] concern an event. Those for keys follow writers and their
    /// numbers. Signed items have none, and a liar can forge the numbers of unsigned entries.
    pub(crate) fn is_ruled(&self, host: usize, event: &Event) -> bool {
        let is_distrusted =
            |name: &str| self.lying.distrusted.iter().any(|&it| self.name(it) == name);
        self.is_trusted(host)
            && match event {
                Event::Member { member, .. } => !is_distrusted(&member.name),
                Event::Key { dot, .. } if self.trust(host).is_some() => {
                    dot.origin.short() != 0 && self.lying.liar.is_none()
                }
                Event::Conflict(_) => self.lying.liar.is_none(),
                _ => true,
            }
    }
}
