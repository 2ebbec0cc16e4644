//! What a node says of itself to one that asks whether the two belong to one cluster.

use crate::base::id::NodeId;
use crate::wire::codec::{Decoded, Reader, put_id};
use crate::wire::frame::{kind, put_frame};

/// It follows the first page of the node's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    pub contents: Contents,
    /// Some of the members that only its disk names, and that the page therefore lacks.
    pub remembered: Vec<NodeId>,
}

/// What a merge with a node would bring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Contents {
    /// It is still joining and has no data, so any cluster may be behind it.
    Unknown = 0,
    /// Its cluster has no entry.
    Nothing = 1,
    /// It has members or entries, but stores none except those of services.
    Running = 2,
    /// Its data directory has keys, deletes, flags, ACLs or other shared entries.
    Stored = 3,
}

pub(crate) const REMEMBERED_MAX: usize = 256;

impl Introduction {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::INTRODUCTION, |out| {
            out.push(self.contents as u8);
            self.remembered.iter().for_each(|&id| put_id(out, id));
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<Introduction> {
        let mut r = Reader::new(body);
        let contents = match r.u8("contents")? {
            0 => Contents::Unknown,
            1 => Contents::Nothing,
            2 => Contents::Running,
            _ => Contents::Stored,
        };

        let mut remembered = Vec::new();
        while !r.is_empty() && remembered.len() < REMEMBERED_MAX {
            remembered.push(r.id("remembered member")?);
        }
        Ok(Introduction { contents, remembered })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;
    use crate::wire::frame::Frames;

    #[test]
    fn whatever_is_decoded_is_bounded_and_survives_a_round_trip() {
        let mut rng = Rng::from_u64(1);
        for _ in 0..500 {
            let length = 16 * rng.index(300) + rng.index(3);
            let bytes = Vec::from_iter((0..length).map(|_| rng.below(5) as u8));
            let Ok(decoded) = Introduction::decode(&bytes) else { continue };
            assert!(decoded.remembered.len() <= REMEMBERED_MAX);

            let mut frame = Vec::new();
            decoded.put(&mut frame);
            let (_, body) = Frames::new(&frame).next().unwrap().unwrap();
            assert_eq!(Introduction::decode(body), Ok(decoded));
        }
    }
}
