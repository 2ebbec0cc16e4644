//! Writer ids, under which writes are numbered.
//!
//! A process cannot know whether its data directory is an old copy, so it must not continue the
//! numbers of an earlier process. Only the process that creates an identity writes under the id of
//! the member. Every other writer id has eight random bytes, followed by the short id of its member.

use super::clocks::Dot;
use super::hash::content_address;
use super::id::NodeId;

/// The writer id for the process of `member` with this boot number. Both are in the member's
/// record, so every node knows which writers are still running.
pub fn of_process(member: NodeId, boot: u64) -> NodeId {
    let drawn = content_address(&(member.as_u128() ^ u128::from(boot)).to_le_bytes());
    NodeId::from_u128(drawn << 64 | u128::from(member.short()))
}

/// The short id of the member to which such a writer id belongs.
pub fn member_of(writer: NodeId) -> u64 {
    writer.as_u128() as u64
}

/// Whether this is a writer id of the member, from before or after any of its restarts.
pub(crate) fn is_of(writer: NodeId, member: NodeId) -> bool {
    writer == member || member_of(writer) == member.short()
}

impl Dot {
    /// Whether the member with this id made the write, before or after any of its restarts.
    pub fn is_from(self, member: NodeId) -> bool {
        is_of(self.origin, member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_process_has_its_own_writer_which_names_the_member() {
        let (a, b) = (NodeId([1; 16]), NodeId([2; 16]));
        let mut shorts =
            [a, of_process(a, 1), of_process(a, 2), of_process(b, 1)].map(NodeId::short);
        shorts.sort_unstable();
        assert!(shorts.is_sorted_by(|a, b| a < b));
        let dot = Dot { origin: of_process(a, 2), seq: 1 };
        assert!(dot.is_from(a) && !dot.is_from(b));
    }
}
