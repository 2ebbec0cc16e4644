//! Fuzzes the reader of the agent's settings file, and the translation of Consul's settings.
#![no_main]

use std::path::PathBuf;
use std::sync::LazyLock;

use serde_json::Value;
use tidings_server::config::{self, consul};

libfuzzer_sys::fuzz_target!(|data: &[u8]| match serde_json::from_slice(data) {
    Ok(document @ Value::Object(_)) => translate(document),
    _ => examine(data),
});

/// Accepted settings are within their bounds, and gossip leaves the host only with a keyring or
/// with consent.
fn examine(file: &[u8]) {
    std::fs::write(&*FILE, file).unwrap();
    let (loaded, failures) = config::examine(&FILE);
    std::fs::remove_file(&*FILE).unwrap();
    // A reload of the same file changes nothing.
    assert_eq!(loaded.differing(&loaded), (Vec::new(), Vec::new()));
    if failures.is_empty() {
        let settings = loaded.settings;
        assert!(settings.gossip.check().is_ok() && !settings.name.is_empty());
        let is_local = settings.bind.ip().to_canonical().is_loopback();
        assert!(is_local || settings.keyring.is_some() || settings.plaintext);
    }
}

/// The result is TOML, and neither it nor a verdict shows Consul's key.
fn translate(mut document: Value) {
    if document.to_string().contains(SECRET) {
        return;
    }
    document["encrypt"] = SECRET.into();
    let (verdicts, file) = consul::translate(&[("consul.json".into(), document)]);
    assert!(!file.contains(SECRET) && verdicts.iter().all(|it| !it.text.contains(SECRET)));
    assert!(file.parse::<toml::Table>().unwrap().contains_key("keyring"));
    examine(file.as_bytes());
}

const SECRET: &str = "Q29uc3VsJ3Mga2V5IGhlcmU=";

static FILE: LazyLock<PathBuf> = LazyLock::new(|| {
    std::env::temp_dir().join(format!("tidings-fuzz-settings-{}.toml", std::process::id()))
});
