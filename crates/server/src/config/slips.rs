//! Recognises what a user has probably meant: a misspelt or misplaced setting, or a path for a shell.

use std::path::{Path, PathBuf};

use super::table::settings;
use super::{Loaded, join};
use crate::failure::Failure;
use crate::text;

/// What to say about an unknown key, given those that its place allows.
pub(super) fn advice(key: &str, known: &[&str]) -> String {
    match place_of(key).filter(|_| !known.contains(&&*key.replace('-', "_"))) {
        Some(place) => format!("this setting belongs {place}"),
        None => spelling(key, known),
    }
}

/// Names the known key that is close to this one, or else all of them.
pub(super) fn spelling(key: &str, known: &[&str]) -> String {
    let distance = |name: &str| strsim::damerau_levenshtein(&key.replace('-', "_"), name);
    match known.iter().map(|name| (distance(name), name)).min() {
        Some((wrong, name)) if wrong <= name.len().div_ceil(4) => format!("did you mean {name}?"),
        _ => format!("expected one of {}", known.join(", ")),
    }
}

/// Where in the file the setting with this name belongs, if there is one.
pub(super) fn place_of(name: &str) -> Option<&'static str> {
    let (name, table) = (text::word(name).replace('-', "_"), settings());
    if name == join::KEY || table.iter().any(|it| it.key == name) {
        return Some("above the first [section]");
    }
    table.iter().any(|it| it.key.strip_prefix("gossip.") == Some(&name)).then_some("in [gossip]")
}

/// Refuses paths that begin with `~` or a variable. One that exists as it is written only gets a
/// warning, because it may hold the data of this agent.
pub(super) fn check_paths(loaded: &mut Loaded, failures: &mut Vec<Failure>) {
    let settings = &loaded.settings;
    let paths: [(&str, &Option<PathBuf>); _] = [
        ("data_dir", &settings.data_dir),
        ("services", &settings.services),
        ("keyring", &settings.keyring),
        ("wan_keyring", &settings.sites.keyring),
        ("wan_certificate", &settings.sites.certificate),
        ("wan_authorities", &settings.sites.authorities),
        ("http_tokens", &settings.http_tokens),
        ("tls_cert_file", &settings.tls.cert_file),
        ("tls_key_file", &settings.tls.key_file),
        ("tls_ca_file", &settings.tls.ca_file),
        ("mirror_consul_token_file", &settings.mirror.token_file),
        ("mirror_consul_ca_file", &settings.mirror.ca_file),
        ("mirror_consul_cert_file", &settings.mirror.cert_file),
        ("mirror_consul_key_file", &settings.mirror.key_file),
        ("redis_users", &settings.redis_users),
        ("audit_log", &settings.audit_log),
        ("certificate", &settings.signatures.certificate),
        ("authorities", &settings.signatures.authorities),
    ];
    for (key, path) in paths {
        let first = path.as_deref().and_then(Path::to_str).and_then(|it| it.chars().next());
        let Some(sign @ ('~' | '$')) = first else { continue };
        // The value is not shown, because it may be a secret in the place of its file.
        let text = format!(
            "{}: {key} begins with {sign}, which only a shell expands: expected the full path",
            loaded.origin(key)
        );
        match path.as_deref().is_some_and(Path::exists) {
            true => loaded.slips.push(text),
            false => failures.push(Failure::Misuse(text)),
        }
    }
}
