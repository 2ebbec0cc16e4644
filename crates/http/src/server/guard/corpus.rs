//! Checks random requests, made from those in `fuzz/corpus/http_guard`. Each is a line with method
//! and URI, then lines with headers.

use std::net::IpAddr;
use std::path::Path;

use tidings_proto::base::rng::Rng;

use axum::http::Request;

use super::tests::guard;
use super::*;

const MUTATIONS: u64 = 30_000;
const TOKEN: &str = "r-3f9c0b7a51e2";
const LISTED: &str = "tidings.example";

fn request(bytes: &[u8]) -> Option<Parts> {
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

/// Panics if a request passes that should not.
fn check(bytes: &[u8]) {
    let Some(request) = request(bytes) else { return };
    let (path, headers) = (request.uri.path(), &request.headers);
    let open = guard(&[LISTED], None).check(&request).is_ok();
    let closed = guard(&[LISTED], Some(&format!("read {TOKEN}"))).check(&request).is_ok();
    let shown = || String::from_utf8_lossy(bytes).into_owned();
    if open {
        let mut hosts = headers.get_all(header::HOST).iter();
        assert!(hosts.all(|host| is_own(host.as_bytes())), "{}", shown());
        let cross = headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site");
        assert!(!cross || READ_BY_ANY_SITE.contains(&path), "{}", shown());
        assert!(!headers.contains_key("x-forwarded-for") || OPEN.contains(&path), "{}", shown());
    }
    if closed && !OPEN.contains(&path) {
        assert!(request.method.is_safe(), "a read token writes: {}", shown());
        let decoded = percent_encoding::percent_decode(bytes).decode_utf8_lossy().into_owned();
        assert!(decoded.contains(TOKEN), "{}", shown());
    }
}

fn mutate(input: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.index(input.len() + 1);
    match rng.below(4) {
        0 if at < input.len() => input[at] ^= 1 << rng.below(8),
        1 => drop(input.drain(at..(at + 4).min(input.len()))),
        2 => input.insert(at, b"[]:.@,%\n /?&=01a"[rng.index(16)]),
        _ => {
            let from = rng.index(input.len() + 1);
            let piece = input[from..(from + 12).min(input.len())].to_vec();
            drop(input.splice(at..at, piece));
        }
    }
}

#[test]
fn no_request_bypasses_the_guard() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/http_guard");
    let mut paths: Vec<_> =
        std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    paths.sort();
    let inputs: Vec<Vec<u8>> = paths.iter().map(|path| std::fs::read(path).unwrap()).collect();
    assert!(inputs.len() >= 8 && inputs.iter().all(|input| request(input).is_some()));
    inputs.iter().for_each(|input| check(input));
    let soak = if std::env::var_os("SOAK").is_some() { 50 } else { 1 };
    for round in 0..MUTATIONS * soak {
        let mut rng = Rng::from_u64(round);
        let mut input = inputs[rng.index(inputs.len())].clone();
        (0..1 + rng.below(3)).for_each(|_| mutate(&mut input, &mut rng));
        check(&input);
    }
}
