//! Chooses among the peers that were heard last.
//!
//! When many members are suspected, this node may be on the small side of a partition. Most of its
//! live peers are then out of reach, and nobody has found out yet which ones.

use std::cmp::Reverse;

use crate::base::rng::Rng;
use crate::membership::table::{Slot, Table};

/// Few enough that they were heard lately, and enough that updates still reach everyone.
const CANDIDATES: usize = 16;

/// Fills `out` with up to `k` distinct peers that are not suspected, without those for which `skip`
/// is true. Takes O(n).
pub fn recent(
    table: &Table,
    k: usize,
    rng: &mut Rng,
    skip: impl Fn(Slot) -> bool,
    out: &mut Vec<Slot>,
) {
    let candidates = CANDIDATES.max(k);
    out.clear();
    out.extend(table.live().iter().copied().filter(|&it| !table.is_suspect(it) && !skip(it)));
    if out.len() > candidates {
        // The salt breaks ties, so that not all nodes choose the same peers.
        let salt = rng.u32() | 1;
        let rank = |&it: &Slot| (Reverse(table.last_heard(it)), it.wrapping_mul(salt));
        out.select_nth_unstable_by_key(candidates, rank);
        out.truncate(candidates);
    }
    rng.shuffle(out);
    out.truncate(k);
}
