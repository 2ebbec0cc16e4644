//! Fuzzes the packets between stores; what must hold is in
//! `crates/store/tests/scenarios/world/target.rs`.
#![no_main]

#[allow(dead_code, unused_imports)] // the scenarios use the rest
#[path = "../../crates/store/tests/scenarios/world/mod.rs"]
mod world;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    world::target::receive(data);
});
