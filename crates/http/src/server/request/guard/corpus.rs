//! Checks random requests, made from those in `fuzz/corpus/http_guard`.

use std::path::Path;

use tidings_proto::base::rng::Rng;
use tidings_sweep::soak;

use super::trials::{check, request};

const MUTATIONS: u64 = 30_000;

fn mutate(input: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.index(input.len() + 1);
    match rng.below(4) {
        0 if at < input.len() => input[at] ^= 1 << rng.below(8),
        1 => drop(input.drain(at..(at + 4).min(input.len()))),
        2 => input.insert(at, b"[]:.@,%\n /?&=01a"[rng.index(16)]),
        _ => {
            let from = rng.index(input.len() + 1);
            let piece = input[from..(from + 12).min(input.len())].to_vec();
            drop(input.splice(at..at, piece));
        }
    }
}

#[test]
fn no_request_bypasses_the_guard() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/http_guard");
    let mut paths: Vec<_> =
        std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    paths.sort();
    let inputs: Vec<Vec<u8>> = paths.iter().map(|path| std::fs::read(path).unwrap()).collect();
    assert!(inputs.len() >= 8 && inputs.iter().all(|input| request(input).is_some()));
    inputs.iter().for_each(|input| check(input));
    let soak = if soak() { 50 } else { 1 };
    for round in 0..MUTATIONS * soak {
        let mut rng = Rng::from_u64(round);
        let mut input = inputs[rng.index(inputs.len())].clone();
        (0..1 + rng.below(3)).for_each(|_| mutate(&mut input, &mut rng));
        check(&input);
    }
}
