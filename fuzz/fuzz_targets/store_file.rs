//! Fuzzes the parsers that check the journals, tables, sidecars and stored sums of a store.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    tidings_store::disk::parse_as_any_file(data);
    tidings_store::parse_as_ledger(data);
});
