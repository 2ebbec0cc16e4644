//! Writes follow reads: a write wins against all versions that its client had read.

use super::{History, OpKind, never_below};

/// Checks each write against the client's earlier reads of the key.
pub fn writes_follow_reads(history: &History) -> Result<(), String> {
    never_below(history, OpKind::Read, OpKind::Wrote, true, "writes follow reads")
}

#[cfg(test)]
mod tests {
    use super::super::op;
    use super::*;

    #[test]
    fn a_history_that_breaks_it_is_found() {
        let kept =
            vec![op(0, OpKind::Read, 1, 5), op(1, OpKind::Wrote, 1, 4), op(0, OpKind::Wrote, 1, 6)];
        assert_eq!(writes_follow_reads(&History { ops: kept }), Ok(()));
        let broken = vec![op(0, OpKind::Read, 1, 5), op(0, OpKind::Wrote, 1, 5)];
        let found = writes_follow_reads(&History { ops: broken }).unwrap_err();
        assert!(found.starts_with("writes follow reads: act 1 of client 0"), "{found}");
    }
}
