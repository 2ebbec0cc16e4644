//! Makes the inputs of tests from the corpus of a fuzz target.

use std::path::Path;

use tidings_proto::base::rng::Rng;
use tidings_sweep::soak;

/// Files of the corpus with up to two changes each. They are the same in every run.
pub(crate) fn of(target: &str, rounds: usize) -> impl ExactSizeIterator<Item = Vec<u8>> + use<> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(target);
    let files = std::fs::read_dir(folder).unwrap();
    let mut inputs: Vec<_> = files.map(|it| std::fs::read(it.unwrap().path()).unwrap()).collect();
    inputs.sort();
    let rounds = if soak() { 50 * rounds } else { rounds };
    (0..rounds).map(move |seed| {
        let rng = &mut Rng::from_u64(seed as u64);
        let mut body = inputs[rng.index(inputs.len())].clone();
        for _ in 0..rng.below(3) {
            let (from, to) = (rng.index(body.len()), rng.index(body.len()));
            match rng.below(3) {
                0 => body[to] ^= 1 << rng.below(8),
                1 => drop(body.remove(to)),
                _ => body.insert(to, body[from]),
            }
        }
        body
    })
}
