//! Fuzzes the reader of what `join_command` prints: each seed that it accepts reads back as itself.
#![no_main]

use tidings_server::joining::parse;

libfuzzer_sys::fuzz_target!(|output: &[u8]| {
    for seed in parse(output).unwrap_or_default() {
        // The added port can take a name over the limit of the output.
        if seed.len() < 1000 {
            assert_eq!(parse(seed.as_bytes()), Ok(vec![seed]));
        }
    }
});
