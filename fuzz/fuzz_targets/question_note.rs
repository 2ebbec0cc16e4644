//! Fuzzes the target `question_note`; what must hold is in `crates/tidings/src/questions/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("question_note", data));
