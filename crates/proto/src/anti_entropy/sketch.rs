//! Set reconciliation with coded symbols: two nodes find their differences at a cost that depends
//! only on the number of differences (rateless IBLT: Yang, Gilad, Alizadeh, SIGCOMM 2024). About
//! 1.4 symbols per difference are enough.
//!
//! Each element is a keyed 64-bit hash. Symbol `i` is the exclusive or of some elements; each
//! element is in it with probability 1 / (1 + i / 2). The exclusive or of both nodes' symbols
//! contains only the differences. A symbol with a single element reveals it, and removing that
//! element from the other symbols reveals more.
//!
//! Unlike in the paper, symbols have no count of their elements. Each node can tell which elements
//! are its own.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use crate::base::hash::{HashKey, domain};
use crate::wire::codec::{Decoded, Reader, put_u64};

/// A coded symbol: 11 bytes on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Symbol {
    /// Exclusive or of the elements.
    sum: u64,
    /// Exclusive or of the elements' checksums, 24 bits.
    check: u32,
}

pub const SYMBOL_BYTES: usize = 11;
const CHECK_MASK: u32 = 0xff_ffff;

impl Symbol {
    pub fn is_empty(self) -> bool {
        self == Symbol::default()
    }

    pub fn put(self, out: &mut Vec<u8>) {
        put_u64(out, self.sum);
        out.extend_from_slice(&self.check.to_le_bytes()[..3]);
    }

    pub fn read(r: &mut Reader<'_>) -> Decoded<Symbol> {
        let sum = r.u64("symbol")?;
        let mut check = [0; 4];
        check[..3].copy_from_slice(r.take(3, "symbol check")?);
        Ok(Symbol { sum, check: u32::from_le_bytes(check) })
    }

    fn toggle(&mut self, other: Symbol) {
        self.sum ^= other.sum;
        self.check ^= other.check;
    }
}

/// A symbol with a single element. The checksum is keyed, so without the key a peer cannot make a
/// sum of elements look like a single one. By chance one sum in 2^24 does, if it also belongs to
/// that symbol ([`falls_into`]). It is then found a second time, and both are ignored.
fn alone(element: u64, key: &HashKey) -> Symbol {
    let check = key.wide(domain::SKETCH, &[&element.to_le_bytes()]) as u32 & CHECK_MASK;
    Symbol { sum: element, check }
}

/// The indexes of the symbols that contain an element, ascending. The first is always 0.
#[derive(Clone, Copy, Debug)]
struct SymbolIndexes {
    state: u64,
    at: u64,
}

impl SymbolIndexes {
    fn of(element: u64) -> SymbolIndexes {
        SymbolIndexes { state: element, at: 0 }
    }

    /// Moves to the next index. It inverts P(none in i+1..=j) = ((i + 1)(i + 2)) / ((j + 1)(j +
    /// 2)), approximated by ((i + 3/2) / (j + 3/2))^2 (section 4.2 of the paper). IEEE arithmetic
    /// is exact here, including the square root, so all platforms get the same indexes.
    fn advance(&mut self) {
        self.state = self.state.wrapping_mul(0xDA94_2042_E4DD_58B5).wrapping_add(1);
        let unit = ((self.state >> 32) as f64 + 1.0) / (1u64 << 32) as f64;
        let gap = (self.at as f64 + 1.5) * (1.0 / unit.sqrt() - 1.0);
        let whole = gap as u64;
        let ceiling = whole + u64::from((whole as f64) < gap);
        self.at = self.at.saturating_add(ceiling.max(1));
    }
}

fn falls_into(element: u64, at: u64) -> bool {
    let mut walk = SymbolIndexes::of(element);
    while walk.at < at {
        walk.advance();
    }
    walk.at == at
}

/// Adds an element to a range of symbols, or removes it if it is in them.
fn toggle(symbols: &mut [Symbol], from: u64, element: u64, key: &HashKey) {
    let (coded, end) = (alone(element, key), from + symbols.len() as u64);
    let mut walk = SymbolIndexes::of(element);
    while walk.at < end {
        if walk.at >= from {
            symbols[(walk.at - from) as usize].toggle(coded);
        }
        walk.advance();
    }
}

/// Computes a range of symbols of a set. It takes a pass over the set, with about thirteen steps
/// per element for the first thousand symbols.
pub fn symbols(
    elements: impl Iterator<Item = u64>,
    range: Range<u64>,
    key: &HashKey,
) -> Vec<Symbol> {
    let mut symbols = vec![Symbol::default(); (range.end - range.start) as usize];
    elements.for_each(|element| toggle(&mut symbols, range.start, element, key));
    symbols
}

/// The first symbols of a changing set.
#[derive(Clone, Debug)]
pub struct Prefix {
    symbols: Vec<Symbol>,
}

impl Prefix {
    pub fn new(len: usize) -> Prefix {
        Prefix { symbols: vec![Symbol::default(); len] }
    }

    /// Adds or removes an element.
    pub fn toggle(&mut self, element: u64, key: &HashKey) {
        toggle(&mut self.symbols, 0, element, key);
    }

    pub fn symbols(&self) -> &[Symbol] {
        &self.symbols
    }
}

/// Finds the differences from the symbols of both sides.
#[derive(Debug)]
pub struct Decoder {
    key: HashKey,
    /// The remaining content of each symbol.
    left: Vec<Symbol>,
    found: Vec<u64>,
    /// For each element found, the next symbol that contains it.
    ahead: BinaryHeap<Reverse<(u64, usize)>>,
    walks: Vec<SymbolIndexes>,
    /// The largest number of elements that the symbols can reveal. More can only come from a
    /// malicious peer.
    found_max: usize,
}

impl Decoder {
    pub fn new(key: HashKey) -> Decoder {
        Decoder {
            key,
            left: Vec::new(),
            found: Vec::new(),
            ahead: BinaryHeap::new(),
            walks: Vec::new(),
            found_max: 0,
        }
    }

    /// Adds the next symbol of both sides.
    pub fn push(&mut self, theirs: Symbol, ours: Symbol) {
        let at = self.left.len() as u64;
        let mut symbol = theirs;
        symbol.toggle(ours);
        while let Some(&Reverse((next, element))) = self.ahead.peek()
            && next == at
        {
            self.ahead.pop();
            symbol.toggle(alone(self.found[element], &self.key));
            self.walks[element].advance();
            self.ahead.push(Reverse((self.walks[element].at, element)));
        }
        self.left.push(symbol);
        // Each element is revealed by a symbol of its own.
        self.found_max = self.left.len();
        self.peel(at as usize);
    }

    /// Removes the element that symbol `at` reveals, and those that are revealed by that.
    fn peel(&mut self, at: usize) {
        let mut pure = vec![at];
        while let Some(at) = pure.pop() {
            let symbol = self.left[at];
            if symbol.is_empty()
                || symbol != alone(symbol.sum, &self.key)
                || !falls_into(symbol.sum, at as u64)
            {
                continue;
            }
            if self.found.len() >= self.found_max {
                return;
            }
            let mut walk = SymbolIndexes::of(symbol.sum);
            while (walk.at as usize) < self.left.len() {
                self.left[walk.at as usize].toggle(symbol);
                pure.push(walk.at as usize);
                walk.advance();
            }
            self.ahead.push(Reverse((walk.at, self.found.len())));
            self.walks.push(walk);
            self.found.push(symbol.sum);
        }
    }

    /// Whether all differences are found. Every element is in symbol 0, so it is empty then.
    pub fn is_done(&self) -> bool {
        self.left.first().is_some_and(|first| first.is_empty())
    }

    /// Whether all symbols are empty. This also excludes elements that were found by chance.
    pub fn is_even(&self) -> bool {
        !self.left.is_empty() && self.left.iter().all(|symbol| symbol.is_empty())
    }

    /// Number of symbols of each side added so far.
    pub fn len(&self) -> usize {
        self.left.len()
    }

    pub fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// The elements found, of both sides, ascending. An element that was found twice does not
    /// exist.
    pub fn found(&self) -> Vec<u64> {
        let mut found = self.found.clone();
        found.sort_unstable();
        found
            .chunk_by(|a, b| a == b)
            .filter(|same| same.len() % 2 == 1)
            .map(|same| same[0])
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;
    use std::collections::BTreeSet;

    fn key() -> HashKey {
        HashKey::for_cluster("sketch")
    }

    fn elements(rng: &mut Rng, n: usize) -> Vec<u64> {
        (0..n).map(|_| rng.u64()).collect()
    }

    /// Returns the number of symbols that were needed, and the differences found.
    fn reconcile(ours: &[u64], theirs: &[u64], most: usize) -> (usize, BTreeSet<u64>) {
        let all = 0..most as u64;
        let a = symbols(ours.iter().copied(), all.clone(), &key());
        let b = symbols(theirs.iter().copied(), all, &key());
        let mut decoder = Decoder::new(key());
        for (a, b) in a.into_iter().zip(b) {
            decoder.push(b, a);
            if decoder.is_done() {
                break;
            }
        }
        assert!(decoder.is_done(), "not done after {most} symbols");
        (decoder.len(), decoder.found().into_iter().collect())
    }

    #[test]
    fn the_difference_is_found_whatever_is_shared() {
        let mut rng = Rng::from_u64(1);
        for (shared, mine, theirs) in [(0, 1, 0), (0, 0, 7), (1000, 3, 4), (5000, 100, 0)] {
            let common = elements(&mut rng, shared);
            let (a, b) = (elements(&mut rng, mine), elements(&mut rng, theirs));
            let with = |own: &[u64]| [&common[..], own].concat();
            let (_, found) = reconcile(&with(&a), &with(&b), 60 + 3 * (mine + theirs));
            assert_eq!(found, a.iter().chain(&b).copied().collect());
        }
    }

    /// The mean number of symbols per difference for d = 1, 2, 10, 100 and 1000, with a tolerance
    /// of 0.03. The expected values are from our earlier simulation, not from the paper.
    #[test]
    fn overhead_is_that_of_our_earlier_simulation() {
        let mut rng = Rng::from_u64(2);
        for (d, runs, expected, tolerance) in [
            (1, 50, 1.00, 0.0),
            (2, 20_000, 1.60, 0.03),
            (10, 3000, 1.72, 0.03),
            (100, 300, 1.45, 0.03),
            (1000, 30, 1.376, 0.03),
        ] {
            let total: usize =
                (0..runs).map(|_| reconcile(&[], &elements(&mut rng, d), 100 + 20 * d).0).sum();
            let mean = total as f64 / (runs * d) as f64;
            assert!((mean - expected).abs() <= tolerance, "d = {d}: {mean}");
        }
    }

    #[test]
    fn the_first_symbols_follow_the_set() {
        let mut rng = Rng::from_u64(3);
        let set = elements(&mut rng, 500);
        let mut prefix = Prefix::new(64);
        set.iter().for_each(|&e| prefix.toggle(e, &key()));
        prefix.toggle(set[7], &key());
        prefix.toggle(77, &key());
        let now = set.iter().copied().filter(|&e| e != set[7]).chain([77]);
        assert_eq!(prefix.symbols(), symbols(now, 0..64, &key()));
        let later = symbols(set.iter().copied(), 40..90, &key());
        assert_eq!(later[..24], symbols(set.iter().copied(), 0..64, &key())[40..]);
    }

    /// Three elements whose sum looks like a single fourth one in symbol 0. That one is found twice
    /// and ignored.
    #[test]
    fn an_element_found_by_chance_is_removed_again() {
        let mut rng = Rng::from_u64(5);
        let (a, b) = (rng.u64(), rng.u64());
        let check = |element| alone(element, &key()).check;
        let c = 0x0124_97ca_0b78_30eb; // found by trying random numbers
        assert_eq!(check(a ^ b ^ c), check(a) ^ check(b) ^ check(c), "three look like one");
        let three = [a, b, c];
        let mut decoder = Decoder::new(key());
        for symbol in symbols(three.into_iter(), 0..20, &key()) {
            decoder.push(symbol, Symbol::default());
            assert!(
                decoder.len() > 1 || decoder.is_done() && decoder.found() == [a ^ b ^ three[2]]
            );
        }
        assert!(decoder.is_even());
        assert_eq!(BTreeSet::from_iter(decoder.found()), three.into_iter().collect());
    }

    /// Random symbols cost time in proportion to their number, and decoding never succeeds.
    #[test]
    fn decoding_random_symbols_terminates() {
        let mut rng = Rng::from_u64(4);
        let mut decoder = Decoder::new(key());
        for _ in 0..20_000 {
            let forged = alone(rng.u64(), &key()); // from a peer that knows the key
            decoder.push(forged, Symbol::default());
        }
        assert!(decoder.found().len() <= 20_000 && !decoder.is_done());
    }
}
