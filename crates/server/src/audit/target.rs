//! What the audit log shows of a URL or a key.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};

/// The parameters that say what a request does. Any other may hold a secret or a value.
const PARAMETERS: &str = "acquire address cas enable force gossip-only id import key keyspace \
    name node prefix prune recurse release remove service";
/// In Consul's legacy routes, a secret follows these.
const BEFORE_SECRET: [&str; 3] = ["/v1/acl/info/", "/v1/acl/destroy/", "/v1/acl/clone/"];
const HIDDEN: &str = "<hidden>";
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Hides the parts of a path and query that may be a secret.
pub fn without_secrets(target: &str, has_failed: bool) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    // A request often fails because it has the secret in place of the accessor.
    let mistaken = (has_failed && path != "/v1/acl/token/self").then_some("/v1/acl/token/");
    if let Some(start) = BEFORE_SECRET.into_iter().chain(mistaken).find(|it| path.starts_with(it)) {
        return format!("{start}{HIDDEN}");
    }
    let kept = Vec::from_iter(query.split('&').filter(|pair| is_kept(pair))).join("&");
    let shown = if kept.is_empty() { path.to_owned() } else { format!("{path}?{kept}") };
    // Or it fails because `&` and `?` are mixed up before the token.
    match shown.split_once("token=") {
        Some((start, _)) if has_failed => format!("{start}token={HIDDEN}"),
        _ => shown,
    }
}

/// A key may have any bytes, so it is escaped as in a URL.
pub(super) fn encoded(key: &[u8]) -> String {
    percent_encode(key, ESCAPED).to_string()
}

fn is_kept(pair: &str) -> bool {
    let name = pair.split_once('=').map_or(pair, |(name, _)| name);
    PARAMETERS.split(' ').any(|known| percent_decode_str(name).eq(known.bytes()))
}
