//! Hashes of the files with secrets and certificates, so that `tidings setup` sees what a host has loaded.

use std::collections::BTreeMap;
use std::path::Path;

use super::Settings;
use crate::text;

/// By the setting that names each file.
pub type Fingerprints = BTreeMap<String, String>;

pub fn of_files(settings: &Settings) -> Fingerprints {
    let files = [
        ("keyring", &settings.keyring),
        ("certificate", &settings.signatures.certificate),
        ("authorities", &settings.signatures.authorities),
        ("http_tokens", &settings.http_tokens),
        ("redis_users", &settings.redis_users),
        ("tls_cert_file", &settings.tls.cert_file),
        ("tls_ca_file", &settings.tls.ca_file),
    ];
    files
        .into_iter()
        .filter_map(|(key, file)| Some((key.to_owned(), of(file.as_ref()?)?)))
        .collect()
}

/// It ignores the encoding and the ends of lines. `None` unless the path is a readable file.
pub fn of(path: &Path) -> Option<String> {
    let text = path.is_file().then(|| text::read(path))?.ok()?;
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    Some(blake3::hash(words.as_bytes()).to_hex()[..16].to_owned())
}
