//! Monotonic reads: after a client has read a key, it never reads an older version.

use super::{History, OpKind, never_below};

/// Checks each read against earlier reads of the same key.
pub fn monotonic_reads(history: &History) -> Result<(), String> {
    never_below(history, OpKind::Read, OpKind::Read, false, "monotonic reads")
}

#[cfg(test)]
mod tests {
    use super::super::op;
    use super::*;

    #[test]
    fn a_history_that_breaks_it_is_found() {
        let kept =
            vec![op(0, OpKind::Read, 1, 0), op(0, OpKind::Read, 1, 5), op(0, OpKind::Read, 2, 3)];
        assert_eq!(monotonic_reads(&History { ops: kept }), Ok(()));
        let broken = vec![op(0, OpKind::Read, 1, 5), op(0, OpKind::Read, 1, 0)];
        let found = monotonic_reads(&History { ops: broken }).unwrap_err();
        assert!(found.starts_with("monotonic reads: act 1 of client 0"), "{found}");
    }
}
