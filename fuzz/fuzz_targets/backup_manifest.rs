//! Fuzzes the reader of a backup's manifest: what it accepts survives another file.
#![no_main]

use tidings_server::backup::manifest::{Checksum, Manifest};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    // Random bytes never match a checksum, so their first line is also read with the right one.
    let line = data.split(|&byte| byte == b'\n').next().unwrap();
    let sealed = [line, b"\n", Checksum::of(line, drop).unwrap().blake3.as_bytes()].concat();
    for manifest in [data, &sealed[..]].into_iter().flat_map(Manifest::read) {
        assert_eq!(Manifest::read(manifest.encode().as_bytes()), Ok(manifest));
    }
});
