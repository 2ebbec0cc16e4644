//! The committed corpus of `fuzz/` for keyrings, encrypted packets, handshakes, credentials, lasting
//! streams, queries and sites, and mutations of it, through the same functions that cargo-fuzz calls.
//! `WRITE_CORPUS=1` regenerates it; `SOAK=1` mutates fifty times as much.

use std::fs;
use std::path::{Path, PathBuf};

use tidings::trials::{TARGETS, Target};
use tidings_proto::base::rng::Rng;
use tidings_sweep::sized;

const MUTATIONS: u64 = 20_000;

fn folder(target: &Target) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(target.name)
}

fn committed(target: &Target) -> Vec<Vec<u8>> {
    let folder = folder(target);
    let files = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let mut paths: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| fs::read(path).unwrap()).collect()
}

#[test]
fn no_input_breaks_an_invariant() {
    if std::env::var_os("WRITE_CORPUS").is_some() {
        write_corpus();
    }
    for target in &TARGETS {
        let mut inputs = committed(target);
        assert!(inputs.len() >= 10, "{}: {} files", target.name, inputs.len());
        inputs.extend((target.samples)());
        inputs.iter().for_each(|input| (target.run)(input));
        // Most mutations of credentials cost the check of a signature.
        let mutations = if target.name == "credentials" { MUTATIONS / 20 } else { MUTATIONS };
        for round in 0..sized(mutations / 5, mutations, mutations * 50) {
            let mut rng = Rng::from_u64(round);
            let mut input = inputs[rng.index(inputs.len())].clone();
            (0..1 + rng.below(3)).for_each(|_| mutate(&mut input, &mut rng));
            (target.run)(&input);
        }
    }
}

fn mutate(input: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.index(input.len() + 1);
    match rng.below(4) {
        0 if at < input.len() => input[at] ^= 1 << rng.below(8),
        1 => input.truncate(at),
        2 => drop(input.drain(at..(at + 5).min(input.len()))),
        _ => input.insert(at, rng.below(256) as u8),
    }
}

fn write_corpus() {
    for target in &TARGETS {
        let folder = folder(target);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).unwrap();
        let samples = (target.samples)();
        for (n, sample) in samples.iter().enumerate() {
            fs::write(folder.join(format!("valid-{n:02}")), sample).unwrap();
        }
        for n in 0..10 {
            let mut rng = Rng::from_u64(n);
            let mut input = samples[rng.index(samples.len())].clone();
            mutate(&mut input, &mut rng);
            fs::write(folder.join(format!("mutated-{n:02}")), input).unwrap();
        }
    }
}
