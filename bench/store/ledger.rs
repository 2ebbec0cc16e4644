//! Makes the requests, and judges and counts their replies.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::resp::Reply;

const VALUE_BYTES: usize = 100;
const SESSION_BYTES: usize = 500;
const VERSION_DIGITS: usize = 16;

#[derive(Clone, Copy)]
pub enum Request {
    Set(usize, u64),
    Get(usize),
    /// `SET NX` of a key that is named after this version, and so is new.
    Create(u64),
    Count(usize),
    /// `SET` of a session that outlasts the benchmark. Its value never changes.
    Open(usize),
    /// `GET` of such a session.
    Visit(usize),
    /// `EXPIRE` of such a session.
    Touch(usize),
    /// `SET` of a short-lived session that is named after this version.
    Abandon(u64),
}

impl Request {
    /// The order of the names has nothing to do with that of the numbers.
    pub fn key(self) -> String {
        match self {
            Request::Set(key, _) | Request::Get(key) => format!("key:{:016x}", mix(key as u64)),
            Request::Create(version) => format!("new:{:016x}", mix(version)),
            Request::Count(key) => format!("sum:{:016x}", mix(key as u64)),
            Request::Open(key) | Request::Visit(key) | Request::Touch(key) => {
                format!("ses:{:016x}", mix(key as u64))
            }
            Request::Abandon(version) => format!("ses:{:016x}", mix(version)),
        }
    }

    pub fn value(self) -> Option<String> {
        let bytes = match self {
            Request::Set(key, version) => value(key, version, VALUE_BYTES),
            Request::Create(version) => value(0, version, VALUE_BYTES),
            Request::Open(key) => value(key, 0, SESSION_BYTES),
            Request::Abandon(version) => value(0, version, SESSION_BYTES),
            Request::Get(_) | Request::Count(_) => return None,
            Request::Visit(_) | Request::Touch(_) => return None,
        };
        Some(String::from_utf8(bytes).expect("ASCII"))
    }
}

pub struct Ledger {
    clients: usize,
    /// The last acknowledged version or count of each key, or 0. Both rise, also from run to run.
    acknowledged: Vec<u64>,
    version: u64,
    random: u64,
    began: Instant,
    /// The successes and the time of the measured phase, once it has ended.
    measured: (u64, Duration),
    successes: u64,
    errors: u64,
    misses: u64,
    wrong: u64,
    waits: Vec<Duration>,
}

impl Ledger {
    pub fn new(clients: usize, keys: usize) -> Ledger {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
        Ledger {
            clients,
            acknowledged: vec![0; keys],
            version: now.as_nanos() as u64,
            random: now.as_nanos() as u64,
            began: Instant::now(),
            measured: (0, Duration::ZERO),
            successes: 0,
            errors: 0,
            misses: 0,
            wrong: 0,
            waits: Vec::new(),
        }
    }

    pub fn start(&mut self) {
        self.began = Instant::now();
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Ends the measured phase. The empty line lets the caller read the CPU clocks now.
    pub fn stop(&mut self) {
        self.measured = (self.successes, self.elapsed());
        println!();
    }

    /// Each client has its own keys, so the last write of a key is known.
    pub fn random_key(&mut self, client: usize) -> usize {
        self.random += 1;
        mix(self.random) as usize % (self.acknowledged.len() / self.clients) * self.clients + client
    }

    /// A random number from 0 to 1.
    pub fn random_share(&mut self) -> f64 {
        self.random += 1;
        mix(self.random) as f64 / u64::MAX as f64
    }

    pub fn has(&self, key: usize) -> bool {
        self.acknowledged[key] != 0
    }

    pub fn set(&mut self, key: usize) -> Request {
        self.version += 1;
        Request::Set(key, self.version)
    }

    pub fn create(&mut self) -> Request {
        self.version += 1;
        Request::Create(self.version)
    }

    pub fn abandon(&mut self) -> Request {
        self.version += 1;
        Request::Abandon(self.version)
    }

    pub fn record(&mut self, request: Request, reply: &Reply) {
        match (request, reply) {
            (Request::Set(key, version), Reply::Done) => {
                self.acknowledged[key] = version;
                self.successes += 1;
            }
            (Request::Get(key), Reply::Value(read)) if self.is_current(key, read) => {
                self.successes += 1;
            }
            (Request::Create(_) | Request::Abandon(_), Reply::Done) => self.successes += 1,
            (Request::Count(key), &Reply::Number(count @ 1..))
                if !self.has(key) || count as u64 == self.acknowledged[key] + 1 =>
            {
                self.acknowledged[key] = count as u64;
                self.successes += 1;
            }
            (Request::Open(key), Reply::Done) => {
                self.acknowledged[key] = 1;
                self.successes += 1;
            }
            (Request::Visit(key), Reply::Value(read)) if *read == value(key, 0, SESSION_BYTES) => {
                self.successes += 1;
            }
            (Request::Touch(_), Reply::Number(1)) => self.successes += 1,
            (Request::Touch(_), Reply::Number(0)) => self.misses += 1,
            (Request::Get(_) | Request::Visit(_), Reply::Nil) => self.misses += 1,
            (_, Reply::Error(text)) => {
                if self.errors == 0 {
                    eprintln!("        the first error: {text}");
                }
                self.errors += 1;
            }
            _ => self.wrong += 1,
        }
    }

    pub fn has_waited(&mut self, time: Duration) {
        self.waits.push(time);
    }

    fn is_current(&self, key: usize, read: &[u8]) -> bool {
        let digits = read.get(..VERSION_DIGITS).and_then(|it| std::str::from_utf8(it).ok());
        let version = digits.and_then(|it| u64::from_str_radix(it, 16).ok());
        version.is_some_and(|version| {
            version >= self.acknowledged[key] && read == value(key, version, VALUE_BYTES)
        })
    }

    pub fn print(&self) {
        let Ledger { measured: (answers, took), errors, misses, wrong, waits, .. } = self;
        let seconds = took.as_secs_f64();
        let waits: Vec<f64> = waits.iter().map(Duration::as_secs_f64).collect();
        print!(r#"{{"answers": {answers}, "seconds": {seconds}, "waits": {waits:?}, "#);
        println!(r#""errors": {errors}, "misses": {misses}, "wrong": {wrong}}}"#);
    }
}

/// The version, and then characters that depend on it and on the key, and that hardly compress.
fn value(key: usize, version: u64, bytes: usize) -> Vec<u8> {
    let mut value = Vec::with_capacity(bytes + 8);
    value.extend(format!("{version:0VERSION_DIGITS$x}").bytes());
    let mut random = mix(key as u64) ^ version;
    while value.len() < bytes {
        random = mix(random);
        value.extend(random.to_le_bytes().map(|byte| b'0' + byte % 64));
    }
    value.truncate(bytes);
    value
}

/// SplitMix64. No two numbers have the same result.
pub fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}
