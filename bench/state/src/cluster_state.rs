//! Makes up the state of a cluster: settings in JSON, and instances of services.

use tidings_proto::base::rng::Rng;

use crate::ours::Pairs;

const SERVICES: [&str; 12] = [
    "accounts", "billing", "cart", "catalog", "checkout", "gateway", "images", "mail", "orders",
    "payments", "search", "shipping",
];
const REGIONS: [&str; 4] = ["eu-west-1", "eu-central-1", "us-east-2", "ap-south-1"];
const LEVELS: [&str; 4] = ["debug", "info", "warn", "error"];

/// Documents of about 1 kB without white space. They share their fields, and have random values.
pub fn settings(rng: &mut Rng, bytes: usize) -> Pairs {
    let mut pairs = Pairs::new();
    let mut written = 0;
    while written < bytes {
        let key = format!("settings/{}/tenant-{}", any(rng, &SERVICES), pairs.len());
        let value = document(rng);
        written += value.len();
        pairs.push((key, value));
    }
    pairs
}

/// The texts of an instance with one HTTP check, without field names, as the library stores them.
pub fn instances(rng: &mut Rng, count: usize) -> Pairs {
    let instance = |number: usize| {
        let service = any(rng, &SERVICES);
        let id = format!("{service}-{:08x}", rng.u64() as u32);
        let address = format!("10.{}.{}.{}", rng.index(8), rng.index(256), rng.index(256));
        let port = 20_000 + rng.index(12_000);
        let tags = format!("v1.{}.{} {}", rng.index(30), rng.index(10), any(rng, &REGIONS));
        let check = format!("service:{id} HTTP GET http://{address}:{port}/health: 200 OK");
        (
            format!("node-{:05}/{id}", number / 10),
            format!("{service} {tags} {address} {port} {check}"),
        )
    };
    (0..count).map(instance).collect()
}

/// The state of a shard, as about 60 bytes of JSON.
pub fn shard(rng: &mut Rng, round: usize) -> String {
    let state = any(rng, &["serving", "loading", "closing"]);
    let offset = rng.index(1_000_000);
    let load = rng.index(100);
    format!(r#"{{"state":"{state}","offset":{offset},"load":0.{load:02},"round":{round}}}"#)
}

/// Random letters and digits, which compress to three quarters at best.
pub fn random_text(rng: &mut Rng, bytes: usize) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+-";
    (0..bytes).map(|_| char::from(LETTERS[rng.index(64)])).collect()
}

fn document(rng: &mut Rng) -> String {
    let upstreams = Vec::from_iter((0..2 + rng.index(5)).map(|_| upstream(rng)));
    let fields = [
        format!(r#""id":"{:016x}{:016x}""#, rng.u64(), rng.u64()),
        format!(r#""updated_at":{}"#, 1_700_000_000 + rng.index(50_000_000)),
        format!(r#""owner":"team-{}@example.com""#, any(rng, &SERVICES)),
        format!(r#""logging":{{"level":"{}","format":"json"}}"#, any(rng, &LEVELS)),
        format!(r#""requests_per_second":{}"#, 10 * rng.index(500)),
        format!(r#""memory_limit_mb":{}"#, 128 << rng.index(6)),
        format!(r#""maintenance":{}"#, rng.chance(0.1)),
        format!(r#""upstreams":[{}]"#, upstreams.join(",")),
    ];
    format!("{{{}}}", fields.join(","))
}

fn upstream(rng: &mut Rng) -> String {
    let host = format!("{}-{}.{}", any(rng, &SERVICES), rng.index(40), any(rng, &REGIONS));
    let fields = [
        format!(r#""url":"https://{host}.internal.example.com:{}""#, 8000 + rng.index(100)),
        format!(r#""connect_timeout_ms":{}"#, 50 * rng.index(40)),
        format!(r#""read_timeout_ms":{}"#, 250 * rng.index(40)),
        format!(r#""retries":{}"#, rng.index(5)),
        format!(r#""weight":{}"#, rng.index(100)),
        format!(r#""verify_certificate":{}"#, rng.chance(0.9)),
    ];
    format!("{{{}}}", fields.join(","))
}

fn any(rng: &mut Rng, words: &[&'static str]) -> &'static str {
    words[rng.index(words.len())]
}
