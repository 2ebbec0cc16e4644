//! Splits a response that is too long for one message into pieces, and joins them again.
//!
//! The sender keeps the response as it first wrote it. So the receiver gets one consistent answer,
//! however the state changes between two pieces.

use std::collections::BTreeMap;

use super::codec::{DecodeError, Decoded, Reader, put_u64, put_varint};
use super::frame::{Frames, kind, put_frame};
use crate::base::hash::content_address;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::limits::{LONG_RESPONSES_BYTES_MAX, REPEATS_MAX};

/// A part of a long response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    /// The hash of the whole response.
    pub response: u64,
    pub total_bytes: u64,
    pub offset: u64,
    pub bytes: &'a [u8],
}

/// Asks for the piece that begins at `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PieceRequest {
    pub response: u64,
    pub offset: u64,
}

/// The long responses that peers are fetching from this node, by their hash.
#[derive(Debug, Default)]
pub struct LongResponses {
    kept: BTreeMap<u64, LongResponse>,
}

#[derive(Debug)]
struct LongResponse {
    bytes: Vec<u8>,
    /// Equal responses share their bytes.
    transfers: Vec<PieceCursor>,
    last_sent: Time,
}

/// How far one transfer has come.
#[derive(Debug)]
struct PieceCursor {
    peer: NodeId,
    next: u64,
    /// How often the piece before `next` was sent again.
    repeats: u32,
}

/// The pieces of one response that have arrived.
#[derive(Debug)]
pub struct Assembly {
    response: u64,
    total_bytes: u64,
    bytes: Vec<u8>,
}

/// What a further piece makes of an [`Assembly`].
#[derive(Debug)]
pub enum Assembled {
    Partial(Assembly),
    Whole(Vec<u8>),
}

/// Whether a transfer may begin beside others that take `used_bytes`. A single one may have any
/// size, or the largest values could never travel.
pub fn has_room(used_bytes: u64, further_bytes: u64) -> bool {
    used_bytes == 0 || used_bytes.saturating_add(further_bytes) <= LONG_RESPONSES_BYTES_MAX as u64
}

impl<'a> Piece<'a> {
    /// The piece that a message consists of, if it is one.
    pub fn in_message(frames: &'a [u8]) -> Decoded<Option<Piece<'a>>> {
        match Frames::new(frames).next() {
            Some(Ok((kind::PIECE, body))) => Piece::decode(body).map(Some),
            _ => Ok(None),
        }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::PIECE, |out| {
            put_u64(out, self.response);
            put_varint(out, self.total_bytes);
            put_varint(out, self.offset);
            out.extend_from_slice(self.bytes);
        });
    }

    pub fn decode(body: &'a [u8]) -> Decoded<Piece<'a>> {
        let mut reader = Reader::new(body);
        Ok(Piece {
            response: reader.u64("response")?,
            total_bytes: reader.varint("length of the response")?,
            offset: reader.varint("offset")?,
            bytes: reader.rest(),
        })
    }
}

impl PieceRequest {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::PIECE_REQUEST, |out| {
            put_u64(out, self.response);
            put_varint(out, self.offset);
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<PieceRequest> {
        let mut reader = Reader::new(body);
        Ok(PieceRequest { response: reader.u64("response")?, offset: reader.varint("offset")? })
    }
}

impl LongResponses {
    pub fn has_room_for(&self, bytes: usize) -> bool {
        has_room(self.kept.values().map(|kept| kept.bytes.len() as u64).sum(), bytes as u64)
    }

    /// Keeps a response for a peer, and names its first piece. `None` if there is no room now.
    pub fn keep(&mut self, peer: NodeId, bytes: Vec<u8>, now: Time) -> Option<PieceRequest> {
        let response = content_address(&bytes) as u64;
        if !self.kept.contains_key(&response) && !self.has_room_for(bytes.len()) {
            return None;
        }

        let unread = LongResponse { bytes, transfers: Vec::new(), last_sent: now };
        let transfers = &mut self.kept.entry(response).or_insert(unread).transfers;
        if transfers.len() >= TRANSFERS_MAX {
            return None;
        }

        transfers.push(PieceCursor { peer, next: 0, repeats: 0 });
        Some(PieceRequest { response, offset: 0 })
    }

    /// Appends the next piece of a transfer, or nothing if the request continues none. Only the
    /// latest piece is repeated, a few times, so none holds its room for good.
    pub fn put_piece(
        &mut self,
        peer: NodeId,
        PieceRequest { response, offset }: PieceRequest,
        piece_bytes: usize,
        now: Time,
        out: &mut Vec<u8>,
    ) {
        let Some(kept) = self.kept.get_mut(&response) else { return };
        let find = |next: u64| {
            kept.transfers.iter().position(|cursor| cursor.peer == peer && cursor.next == next)
        };
        let (transfer, repeats) =
            match (find(offset), find(offset.saturating_add(piece_bytes as u64))) {
                (Some(transfer), _) => (transfer, 0),
                (None, Some(transfer)) if kept.transfers[transfer].repeats < REPEATS_MAX => {
                    (transfer, kept.transfers[transfer].repeats + 1)
                }
                (None, _) => return,
            };

        let end = kept.bytes.len().min(offset as usize + piece_bytes);
        let bytes = &kept.bytes[offset as usize..end];
        Piece { response, total_bytes: kept.bytes.len() as u64, offset, bytes }.put(out);
        kept.last_sent = now;

        kept.transfers.swap_remove(transfer);
        if end < kept.bytes.len() {
            kept.transfers.push(PieceCursor { peer, next: end as u64, repeats });
        } else if kept.transfers.is_empty() {
            self.kept.remove(&response);
        }
    }

    /// Drops the responses of which no piece was sent since this time.
    pub fn drop_idle(&mut self, since: Time) {
        self.kept.retain(|_, kept| kept.last_sent >= since);
    }
}

impl Assembly {
    /// An empty assembly for the response to which this piece belongs.
    pub fn of(piece: &Piece<'_>) -> Assembly {
        Assembly { response: piece.response, total_bytes: piece.total_bytes, bytes: Vec::new() }
    }

    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    pub fn next_request(&self) -> PieceRequest {
        PieceRequest { response: self.response, offset: self.bytes.len() as u64 }
    }

    /// Adds the next piece. All but the last must have `piece_bytes`, so that a transfer ends.
    pub fn add(mut self, piece: &Piece<'_>, piece_bytes: usize) -> Decoded<Assembled> {
        let missing = self.total_bytes - self.bytes.len() as u64;
        let is_next = piece.response == self.response && piece.offset == self.bytes.len() as u64;
        let lengths = missing.min(piece_bytes as u64)..=missing;
        if !is_next || !lengths.contains(&(piece.bytes.len() as u64)) {
            return Err(DecodeError::Invalid("piece"));
        }

        self.bytes.extend_from_slice(piece.bytes);
        if (self.bytes.len() as u64) < self.total_bytes {
            return Ok(Assembled::Partial(self));
        }

        if content_address(&self.bytes) as u64 != self.response {
            return Err(DecodeError::Invalid("hash of the pieces"));
        }
        Ok(Assembled::Whole(self.bytes))
    }
}

/// Transfers of one response. A further peer has to ask again later.
const TRANSFERS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;

    const PIECE_BYTES: usize = 16;

    fn peer(number: u128) -> NodeId {
        NodeId::from_u128(number)
    }

    /// Fetches all pieces, each of which passes through `on_the_way`.
    fn fetch(
        responses: &mut LongResponses,
        peer: NodeId,
        mut request: PieceRequest,
        mut on_the_way: impl FnMut(&mut Vec<u8>),
    ) -> Option<Vec<u8>> {
        let mut begun: Option<Assembly> = None;
        loop {
            let mut message = Vec::new();
            responses.put_piece(peer, request, PIECE_BYTES, Time::ZERO, &mut message);
            on_the_way(&mut message);

            let piece = Piece::in_message(&message).ok()??;
            let assembly = begun.unwrap_or_else(|| Assembly::of(&piece));
            match assembly.add(&piece, PIECE_BYTES).ok()? {
                Assembled::Whole(bytes) => return Some(bytes),
                Assembled::Partial(assembly) => {
                    request = assembly.next_request();
                    begun = Some(assembly);
                }
            }
        }
    }

    #[test]
    fn each_peer_gets_the_whole_response_and_the_last_one_frees_it() {
        for length in 1..100 {
            let response = Vec::from_iter(0..length);
            let mut responses = LongResponses::default();
            let peers = [peer(1), peer(1), peer(2)];
            let requests = peers.map(|peer| responses.keep(peer, response.clone(), Time::ZERO));

            for (peer, request) in peers.into_iter().zip(requests) {
                assert_eq!(responses.kept.len(), 1);
                let fetched = fetch(&mut responses, peer, request.unwrap(), |_| {});
                assert_eq!(fetched.as_ref(), Some(&response));
            }
            assert!(responses.kept.is_empty());
        }
    }

    #[test]
    fn damaged_pieces_never_make_another_response() {
        let response = Vec::from_iter(0..70);
        let mut refused = 0;
        for seed in 0..2000 {
            let mut rng = Rng::from_u64(seed);
            let mut responses = LongResponses::default();
            let request = responses.keep(peer(1), response.clone(), Time::ZERO).unwrap();

            let damage = |message: &mut Vec<u8>| {
                if !message.is_empty() && rng.chance(0.3) {
                    let at = rng.index(message.len());
                    message[at] = rng.u64() as u8;
                }
            };
            match fetch(&mut responses, peer(1), request, damage) {
                Some(fetched) => assert_eq!(fetched, response, "seed {seed}"),
                None => refused += 1,
            }
        }
        assert!(refused > 1000, "{refused}");
    }

    #[test]
    fn a_lost_piece_is_sent_again_but_not_without_end() {
        let mut responses = LongResponses::default();
        let first = responses.keep(peer(1), vec![0; 70], Time::ZERO).unwrap();
        let answered = (0..10).filter(|_| {
            let mut message = Vec::new();
            responses.put_piece(peer(1), first, PIECE_BYTES, Time::ZERO, &mut message);
            !message.is_empty()
        });
        assert_eq!(answered.count() as u32, 1 + REPEATS_MAX);
    }

    #[test]
    fn an_abandoned_response_makes_room_for_others() {
        let mut responses = LongResponses::default();
        let longest = vec![0; LONG_RESPONSES_BYTES_MAX + 1];
        assert!(responses.keep(peer(1), longest, Time::ZERO).is_some());
        assert!(responses.keep(peer(2), vec![1], Time::ZERO).is_none());

        let later = Time::from_millis(1);
        responses.drop_idle(later);
        assert!(responses.keep(peer(2), vec![1], later).is_some());
    }
}
