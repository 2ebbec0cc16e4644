//! What must hold for any request that passes the guard. Only fuzzing and tests use this module.
//!
//! A request is a line with method and URI, then lines with headers.

use axum::http::Request;

use super::*;
use crate::server::request::routes::is_read;

/// Panics if a request passes that should not.
pub fn check(bytes: &[u8]) {
    let Some(request) = request(bytes) else { return };
    let (path, headers) = (request.uri.path(), &request.headers);
    let open = passes(&request, None);
    let closed = passes(&request, Some(&format!("read {TOKEN}")));
    let shown = || String::from_utf8_lossy(bytes).into_owned();
    if open {
        let mut hosts = headers.get_all(header::HOST).iter();
        assert!(hosts.all(|host| is_own(host.as_bytes())), "{}", shown());
        let cross = headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site");
        assert!(!cross || READ_BY_ANY_SITE.contains(&path), "{}", shown());
        assert!(!headers.contains_key("x-forwarded-for") || is_open(path), "{}", shown());
    }
    if closed && !is_open(path) {
        assert!(is_read(&request.method, &request.uri), "a read token writes: {}", shown());
        let decoded = percent_encoding::percent_decode(bytes).decode_utf8_lossy().into_owned();
        assert!(decoded.contains(TOKEN), "{}", shown());
    }
}

pub(super) fn request(bytes: &[u8]) -> Option<Parts> {
    let mut lines = bytes.split(|&byte| byte == b'\n');
    let first = str::from_utf8(lines.next()?).ok()?;
    let (method, uri) = first.split_once(' ')?;
    let mut request = Request::builder().method(method).uri(uri);
    for line in lines.filter(|line| !line.is_empty()) {
        let colon = line.iter().position(|&byte| byte == b':')?;
        request = request.header(&line[..colon], line[colon + 1..].trim_ascii());
    }
    Some(request.body(()).ok()?.into_parts().0)
}

fn passes(request: &Parts, tokens: Option<&str>) -> bool {
    let tokens = tokens.map(|text| Tokens::parse(text).expect("the tokens are valid"));
    Guard {
        hosts: vec![LISTED.to_owned()],
        takes_short_names: false,
        tokens,
        file: None,
        guards_store: false,
    }
    .check(request)
    .is_ok()
}

/// A browser shows a page with this host only if the user asked for this agent.
fn is_own(host: &[u8]) -> bool {
    let Ok(host) = str::from_utf8(host) else { return false };
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let ip = name.trim_start_matches('[').trim_end_matches(']');
    let known = [LISTED, "localhost"].iter().any(|known| name.eq_ignore_ascii_case(known));
    known || ip.parse::<IpAddr>().is_ok() || host.parse::<IpAddr>().is_ok()
}

const TOKEN: &str = "r-3f9c0b7a51e2";
const LISTED: &str = "tidings.example";
