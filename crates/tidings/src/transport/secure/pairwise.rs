//! Encrypts and decrypts the datagrams of a node that signs. Between two such nodes, the key is
//! known only to the two processes, so a datagram that opens proves its sender.
//!
//! The key of the whole group remains for nodes that do not sign, and for those that do not know
//! each other yet. All copies of a datagram have the same number, so a receiver recognises the
//! second one.

#[cfg(all(test, feature = "encryption", feature = "_trials"))]
mod tests;

use std::net::SocketAddr;

use tidings_proto::NodeId;
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet::HEADER_BYTES;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::Security;
use super::cipher::Cipher;
use super::gate::Certified;
use super::keyring::Key;
use super::packet::{self, Dropped, FreshNumber, Heard, PAIRWISE};
use super::peers::{Pair, Peers, window_of};

pub(crate) struct Pairwise {
    pub(crate) peers: Peers,
    /// Apart from the numbers of the group key, which any holder of the keyring can use up.
    heard: Heard,
    /// The source of the datagram that the core handles now, and its sender if that is proven.
    pub(crate) answering: Option<(SocketAddr, Option<NodeId>)>,
    receivers: Vec<NodeId>,
    packet: Vec<u8>,
}

impl Pairwise {
    pub(crate) fn new(peers: Peers) -> Pairwise {
        let (heard, receivers, packet) = Default::default();
        Pairwise { peers, heard, answering: None, receivers, packet }
    }

    /// Gives each copy of a packet of the core to `send`. There may be none.
    pub(crate) fn protect(
        &mut self,
        group: &Security,
        (plain, to): (&[u8], SocketAddr),
        wall_ms: u64,
        mut send: impl FnMut(&[u8]),
    ) {
        let Some(key) = &group.using else { return };
        let mut is_served = self.peers.claimants(to, wall_ms, &mut self.receivers);
        match self.answering.filter(|(from, _)| *from == to) {
            // Behind a translation of addresses, a member sends from one that it does not claim.
            Some((_, Some(sender))) if !self.receivers.contains(&sender) => {
                self.receivers.push(sender);
                is_served = true;
            }
            // A sender that has used the group key may have restarted, and have another key by now.
            Some((_, None)) => is_served = false,
            _ => {}
        }
        let number = group.streams.next_number();
        for &receiver in &self.receivers {
            let Some(pair) = self.peers.pair(receiver, wall_ms) else { continue };
            let Some(cipher) = cipher(key, pair, pair.is_first) else { continue };
            packet::encrypt_with(&cipher, (PAIRWISE, key.id, number), plain, &mut self.packet);
            send(&self.packet);
        }
        if is_served {
            return;
        }
        match self.peers.requires.then(|| bare_probe(plain)) {
            None => packet::encrypt(key, number, plain, &mut self.packet),
            Some(Some(probe)) => packet::encrypt(key, number, &probe, &mut self.packet),
            Some(None) => return,
        }
        send(&self.packet);
    }

    /// The proven sender of a datagram and the packet of the core, or why the core never sees it.
    pub(crate) fn check<'a>(
        &mut self,
        group: &mut Security,
        datagram: &'a mut [u8],
        wall_ms: u64,
    ) -> Result<(Option<NodeId>, &'a [u8]), Dropped> {
        if datagram.first() != Some(&PAIRWISE) {
            return self.check_group(group, datagram).map(|packet| (None, packet));
        }
        let (head, key) = packet::read_head(&group.streams.ring, datagram)?;
        let pair = self.peers.pair(head.sender, wall_ms).ok_or(Dropped::Unsigned)?;
        let Some(cipher) = cipher(key, pair, !pair.is_first) else { return Err(Dropped::Broken) };
        // One that does not open was made for another process at this address, or by a new one.
        let opened = packet::decrypt_with(&cipher, head, &group.cluster, datagram);
        let (packet, now) = (opened.ok_or(Dropped::Unsigned)?, Instant::now());
        if !self.heard.accept(pair.window, head.number, now) {
            return Err(Dropped::Replayed);
        }
        group.last_heard = now;
        Ok((Some(head.sender), packet))
    }

    /// Stores the packet number that a member has proven on a stream.
    pub(crate) fn correct(&mut self, fresh: FreshNumber, peer: &Certified) {
        self.heard
            .correct(FreshNumber { sender: window_of(fresh.sender, &peer.exchange), ..fresh });
    }

    fn check_group<'a>(
        &self,
        group: &mut Security,
        datagram: &'a mut [u8],
    ) -> Result<&'a [u8], Dropped> {
        let (head, packet) = packet::decrypt(&group.streams.ring, &group.cluster, datagram)?;
        let pair = self.peers.known_pair(head.sender);
        if pair.is_some_and(|pair| self.heard.has(pair.window, head.number)) {
            return Err(Dropped::Unsigned); // its pairwise copy has arrived
        }
        // Under `require` a replay gets at most an ack, which its sender could have asked for
        // anyway.
        if !self.peers.requires {
            group.accept(head)?;
        }
        Ok(packet)
    }
}

/// The cipher for one direction. It depends on the key of the keyring, so a rotation changes it.
/// Only a build without encryption has none.
fn cipher(key: &Key, pair: &Pair, from_first: bool) -> Option<Cipher> {
    let mut input = Zeroizing::new([u8::from(from_first); 33]);
    input[..32].copy_from_slice(&*pair.secret);
    let key = Zeroizing::new(*blake3::keyed_hash(&key.pairs, &*input).as_bytes());
    Cipher::new(&key)
}

/// The header of a packet and its probe frame, which is all that a revoked host may read.
fn bare_probe(plain: &[u8]) -> Option<Vec<u8>> {
    let (header, frames) = plain.split_at_checked(HEADER_BYTES)?;
    let (kind, body) = Frames::new(frames).flatten().find(|frame| frame.0 != kind::COORDINATE)?;
    matches!(kind, kind::PING | kind::ACK | kind::NOT_ME).then(|| {
        let mut probe = header.to_vec();
        put_frame(&mut probe, kind, |out| out.extend_from_slice(body));
        probe
    })
}
