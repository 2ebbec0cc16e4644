//! Monotonic writes: the writes of a client take effect in its order.

use super::{History, OpKind, never_below};

/// Checks that each write wins against earlier writes of the same client to the key.
pub fn monotonic_writes(history: &History) -> Result<(), String> {
    never_below(history, OpKind::Wrote, OpKind::Wrote, true, "monotonic writes")
}

#[cfg(test)]
mod tests {
    use super::super::op;
    use super::*;

    #[test]
    fn a_history_that_breaks_it_is_found() {
        let kept = vec![
            op(0, OpKind::Wrote, 1, 5),
            op(1, OpKind::Wrote, 1, 4),
            op(0, OpKind::Wrote, 1, 6),
        ];
        assert_eq!(monotonic_writes(&History { ops: kept }), Ok(()));
        let broken = vec![op(0, OpKind::Wrote, 1, 5), op(0, OpKind::Wrote, 1, 4)];
        let found = monotonic_writes(&History { ops: broken }).unwrap_err();
        assert!(found.starts_with("monotonic writes: act 1 of client 0"), "{found}");
    }
}
