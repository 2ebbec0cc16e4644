//! Fuzzes the reader of HCL: it never panics, and a comment changes nothing that it accepts.
#![no_main]

// The agent is no library, so its file is compiled here again.
#[path = "../../crates/agent/src/checks/hcl.rs"]
mod reader;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(document) = reader::parse(text) {
        assert_eq!(reader::parse(&format!("# }}\n{text}\n# {{")), Ok(document));
    }
});
