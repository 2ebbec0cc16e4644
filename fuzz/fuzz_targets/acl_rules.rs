//! Fuzzes the rules of policies and their stored records; what must hold is in
//! `crates/server/src/acl/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    tidings_server::acl::trials::check(data);
});
