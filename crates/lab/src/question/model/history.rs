//! Checks whether a history of one register is linearizable: whether the operations have an order
//! that respects real time and in which each read returns the last write.

/// A completed operation of a client, with the times of its start and end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) called: u64,
    pub(crate) returned: u64,
    pub(crate) action: ClientAction,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientAction {
    Write(u64),
    /// The value that was read; 0 is the initial value.
    Read(u64),
}

/// Tries all orders (Wing and Gong 1993), for short histories.
pub(crate) fn is_linearizable(history: &[Operation]) -> bool {
    fn can_linearize(left: &[Operation], value: u64) -> bool {
        // Only operations that started before all others ended can come first.
        let Some(first_return) = left.iter().map(|o| o.returned).min() else { return true };
        (0..left.len()).filter(|&i| left[i].called <= first_return).any(|i| {
            let mut rest = left.to_vec();
            match rest.remove(i).action {
                ClientAction::Write(new) => can_linearize(&rest, new),
                ClientAction::Read(seen) => seen == value && can_linearize(&rest, value),
            }
        })
    }
    can_linearize(history, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(called: u64, returned: u64, action: ClientAction) -> Operation {
        Operation { called, returned, action }
    }

    #[test]
    fn a_later_read_must_see_a_write_and_a_concurrent_read_may() {
        let write = op(1, 2, ClientAction::Write(7));
        assert!(is_linearizable(&[write, op(3, 4, ClientAction::Read(7))]));
        assert!(!is_linearizable(&[write, op(3, 4, ClientAction::Read(0))]));
        for seen in [0, 7] {
            assert!(is_linearizable(&[
                op(1, 5, ClientAction::Write(7)),
                op(2, 4, ClientAction::Read(seen))
            ]));
        }
    }

    #[test]
    fn a_value_that_was_seen_does_not_go_away() {
        let write = op(1, 9, ClientAction::Write(7));
        let reads =
            |a, b| [write, op(2, 3, ClientAction::Read(a)), op(4, 5, ClientAction::Read(b))];
        assert!(is_linearizable(&reads(0, 7)));
        assert!(!is_linearizable(&reads(7, 0)));
    }
}
