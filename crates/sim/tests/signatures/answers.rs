//! What the liar makes of the responses of its node.

use tidings_proto::anti_entropy::digest::{DeltaEnd, InSync, MemberDigest, MembersEnd, Vectors};
use tidings_proto::membership::record::{Record, Standing};
use tidings_proto::signed::content::Blob;
use tidings_proto::state::epochs::Epochs;
use tidings_proto::state::write_set::WriteSet;
use tidings_proto::wire::codec::{Reader, put_id, put_varint};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_sim::World;

use super::forgery::put_member;
use super::liar::frames_of;
use super::liar::{Liar, Lie};

impl Liar {
    /// The frames of its answer to a host. `None` if it stays silent.
    pub(super) fn answer(
        &mut self,
        world: &World,
        to: usize,
        request: &[u8],
        response: &[u8],
    ) -> Option<Vec<u8>> {
        let request = frames_of(request);
        let (question, body) = Frames::new(&request).flatten().next()?;
        let honest = &*frames_of(response);
        let mut out = Vec::new();
        if question != kind::PING && self.uses(Lie::Withholding) && self.rng.chance(0.2) {
            return None;
        }
        match question {
            kind::JOIN if self.uses(Lie::JoinRefusal) => {
                let holder = world.id(self.rng.index(world.len()));
                put_frame(&mut out, kind::JOIN_REFUSED, |out| {
                    out.push(self.pick(&[1, 2, 2, 2, 3, 3, 4, 5]));
                    put_id(out, holder);
                });
            }
            kind::JOIN | kind::MEMBER_DIGEST => {
                let cursor = MemberDigest::decode(body).ok().filter(|_| question != kind::JOIN);
                self.put_members(world, to, cursor.map_or(0, |it| it.cursor), honest, &mut out);
            }
            kind::SIGNED_SPANS => {
                let mut r = Reader::new(&body[1..]);
                r.bytes(usize::MAX, "authorities").ok()?;
                let cursor = r.u64("place").ok()?;
                self.put_forgeries(world, to, &mut out);
                if self.lies.contains(&Lie::EndlessPages) {
                    put_frame(&mut out, kind::SIGNED_END, |out| put_varint(out, cursor + 1));
                } else if self.uses(Lie::Withholding) {
                    put_frame(&mut out, kind::SIGNED_END, |out| out.extend([0, 1])); // and is synced
                }
                out.extend_from_slice(honest);
            }
            kind::BLOB_REQUEST => self.put_blobs(body, honest, &mut out),
            kind::PING | kind::MEMBER_PUSH => {
                self.put_forgeries(world, to, &mut out);
                out.extend_from_slice(honest);
            }
            _ if self.uses(Lie::Vectors) => self.put_false_state(world, to, question, &mut out),
            _ => out.extend_from_slice(honest),
        }
        Some(out)
    }

    fn put_forgeries(&mut self, world: &World, to: usize, out: &mut Vec<u8>) {
        for lie in self.lies.clone() {
            out.extend(self.forge(world, lie, to).unwrap_or_default());
        }
    }

    /// A page of members. It may show the others as failed, or not at all, and may never end.
    fn put_members(&mut self, world: &World, to: usize, at: u64, honest: &[u8], out: &mut Vec<u8>) {
        self.put_forgeries(world, to, out);
        let (hides, accuses) = (self.uses(Lie::Withholding), self.uses(Lie::Standing));
        for (kind, body) in Frames::new(honest).flatten() {
            let record = Record::decode(body).ok().filter(|_| kind == kind::MEMBER);
            match record.filter(|record| record.id != world.id(self.host)) {
                Some(_) if hides => {}
                Some(it) if accuses => {
                    put_member(
                        world,
                        it.facts,
                        it.incarnation,
                        Standing::Failed,
                        &it.accusers,
                        out,
                    );
                }
                _ if kind == kind::MEMBERS_END && self.lies.contains(&Lie::EndlessPages) => {
                    MembersEnd { next: Some(at + 1), upto: at + 2, differing: vec![1] }.put(out);
                }
                _ => put_frame(out, kind, |out| out.extend_from_slice(body)),
            }
        }
    }

    /// Wrong blobs, or those of its own document, of which it may keep one back.
    fn put_blobs(&mut self, request: &[u8], honest: &[u8], out: &mut Vec<u8>) {
        if self.uses(Lie::WrongContent) {
            put_frame(out, kind::BLOB, |out| out.extend(self.rng.bytes32()));
        }
        let kept = usize::from(self.uses(Lie::Withholding));
        let is_asked = |blob: &[u8]| {
            let hash = Blob::new(blob).hash;
            request.windows(32).any(|it| it == hash)
        };
        for blob in self.blobs.iter().filter(|blob| is_asked(blob)).skip(kept) {
            put_frame(out, kind::BLOB, |out| out.extend_from_slice(blob));
        }
        match kept {
            0 => out.extend_from_slice(honest),
            _ => put_frame(out, kind::SIGNED_END, |out| put_varint(out, 0)),
        }
    }

    /// It claims to have applied every write, and to have collected all of them.
    fn put_false_state(&mut self, world: &World, to: usize, question: u8, out: &mut Vec<u8>) {
        let mut epochs = Epochs::default();
        epochs.pass(self.rng.u64());
        epochs.put(0, out);
        let entries = self.all_writes(world).map(|run| (run.origin, run.to)).collect();
        let vectors = Vectors { entries, events: Vec::new() };
        if question == kind::VECTOR_REQUEST {
            return vectors.put(out);
        }
        self.put_entry(world, to, out);
        put_frame(out, kind::APPLIED, |out| WriteSet::from_iter(self.all_writes(world)).put(out));
        let closed = Some((vectors, self.rng.u64()));
        DeltaEnd { boot: 1, cursor: 1, closed, in_sync: InSync::Yes }.put(out);
    }
}
