//! Read your writes: after a client has written a key, it reads that write or a newer one.

use super::{History, OpKind, never_below};

/// Checks each read against the client's earlier writes to the key.
pub fn read_your_writes(history: &History) -> Result<(), String> {
    never_below(history, OpKind::Wrote, OpKind::Read, false, "read your writes")
}

#[cfg(test)]
mod tests {
    use super::super::op;
    use super::*;

    #[test]
    fn a_history_that_breaks_it_is_found() {
        let kept =
            vec![op(0, OpKind::Wrote, 1, 5), op(1, OpKind::Read, 1, 0), op(0, OpKind::Read, 1, 6)];
        assert_eq!(read_your_writes(&History { ops: kept }), Ok(()));
        let broken = vec![op(0, OpKind::Wrote, 1, 5), op(0, OpKind::Read, 1, 4)];
        let found = read_your_writes(&History { ops: broken }).unwrap_err();
        assert!(found.starts_with("read your writes: act 1 of client 0"), "{found}");
    }
}
