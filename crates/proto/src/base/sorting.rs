//! One stable sort for code that runs seldom. That of std is compiled again at each call.

use std::cmp::Ordering;

pub trait ColdSort<T> {
    /// The same result as `sort_by_key`, more slowly and with far less code.
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K);
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        let compare = |left: usize, right: usize| key(&self[left]).cmp(&key(&self[right]));
        let sources = sorted_positions(self.len(), &compare);
        rearrange(sources, &mut |left, right| self.swap(left, right));
    }
}

fn sorted_positions(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions = Vec::from_iter(0..count);
    positions.sort_by(|left, right| compare(*left, *right));
    positions
}

/// Gives each position the item from its source, by following the cycles of the permutation.
fn rearrange(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut position = start;
        loop {
            let source = std::mem::replace(&mut sources[position], position);
            if source == start {
                break;
            }
            swap(position, source);
            position = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_sorts_as_std_does(mut items: Vec<u8>) {
            let mut expected = items.clone();
            expected.sort_by_key(|item| item % 8);

            items.cold_sort_by_key(|item| item % 8);
            prop_assert_eq!(items, expected);
        }
    }
}
