//! Decides which member keeps a name that several live members claim.
//!
//! Records have a total order, so all nodes choose the same member. The loser withdraws when the
//! holder of the name answers it.

use super::facts::Facts;

/// Whether `a` keeps the name against `b`: the member that was accepted earlier, or the one with
/// the lower identity. The field `replaces` does not count, because a copy of a data directory has
/// it too.
pub fn keeps_name_against(a: &Facts, b: &Facts) -> bool {
    (a.accepted, a.id) < (b.accepted, b.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clocks::Hlc;
    use crate::base::id::NodeId;
    use std::collections::BTreeMap;

    #[test]
    fn exactly_one_of_two_nodes_keeps_the_name() {
        let make = |id, at, replaces: Option<u128>| {
            let addr = "127.0.0.1:1".parse().unwrap();
            let replaces = replaces.map(NodeId::from_u128);
            Facts::new(NodeId::from_u128(id), "n", addr, 0, Hlc(at), replaces, &BTreeMap::new())
                .unwrap()
        };
        for (a, b, holder) in [
            (make(1, 5, None), make(2, 6, None), 1),
            (make(1, 5, None), make(2, 6, Some(1)), 1),
            (make(1, 5, None), make(2, 5, None), 1),
        ] {
            assert_ne!(keeps_name_against(&a, &b), keeps_name_against(&b, &a));
            let winner = if keeps_name_against(&a, &b) { a.id } else { b.id };
            assert_eq!(winner, NodeId::from_u128(holder));
        }
    }
}
