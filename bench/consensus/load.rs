//! Sends writes and reads to one server, over Consul's HTTP API or etcd's gRPC API, and verifies
//! every answer. `bench/consensus/run` builds it; it uses the standard library only.
//!
//! `load PROTOCOL fill|write|read ADDRESS CLIENTS KEYS SECONDS` prints the answers and the seconds.
//! `load PROTOCOL first ADDRESS...` ends as soon as any of the servers accepts a write.

mod grpc;
mod http;

use std::collections::BTreeMap;
use std::io::{self, BufReader};
use std::net::TcpStream;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{process, thread};

const VALUE_BYTES: usize = 100;
const PATIENCE: Duration = Duration::from_secs(30);
/// A server may hold or drop a write while it has no leader, so new attempts do not wait for it.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(20);
const ATTEMPT_PATIENCE: Duration = Duration::from_secs(2);

/// A connection with one request at a time. Any answer but success is an error.
trait Store {
    fn put(&mut self, key: &str, value: &str) -> io::Result<()>;
    /// A linearizable read.
    fn get(&mut self, key: &str) -> io::Result<Vec<u8>>;
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [protocol, mode, addresses @ ..] if mode == "first" => first_write(protocol, addresses),
        [protocol, mode, address, numbers @ ..] if numbers.len() == 3 => {
            let number = |at: usize| numbers[at].parse::<usize>().expect("a number");
            let time = Duration::from_secs(number(2) as u64);
            let load = Load { protocol, address, clients: number(0), keys: number(1), time };
            load.run(mode);
        }
        _ => fail("wrong arguments; the top of bench/consensus/load.rs lists them"),
    }
}

struct Load<'a> {
    protocol: &'a str,
    address: &'a str,
    clients: usize,
    keys: usize,
    time: Duration,
}

impl Load<'_> {
    fn run(&self, mode: &str) {
        let began = Instant::now();
        let results = self.on_all_clients(|client, store| self.work(mode, client, store, began));
        let answers: usize = results.iter().map(|(answers, _)| answers).sum();
        println!("{answers} {}", began.elapsed().as_secs_f64());
        // After the measurement, every key must have the last value that was written to it.
        self.on_all_clients(|client, store| {
            let mut written = results[client].1.iter();
            written.try_for_each(|(key, value)| expect(key, &store.get(key)?, value))
        });
    }

    /// Each client has its own keys. Returns its answers, and the last value of each key.
    fn work(
        &self,
        mode: &str,
        client: usize,
        store: &mut dyn Store,
        began: Instant,
    ) -> io::Result<(usize, BTreeMap<String, String>)> {
        let own = self.keys / self.clients;
        let (mut answers, mut written) = (0, BTreeMap::new());
        while if mode == "fill" { answers < own } else { began.elapsed() < self.time } {
            let key = format!("bench/{:06}", client * own + answers % own);
            if mode == "read" {
                expect(&key, &store.get(&key)?, &key)?;
            } else {
                let value = new_value(&key);
                store.put(&key, &value)?;
                written.insert(key, value);
            }
            answers += 1;
        }
        Ok((answers, written))
    }

    fn on_all_clients<T: Send>(
        &self,
        work: impl Fn(usize, &mut dyn Store) -> io::Result<T> + Sync,
    ) -> Vec<T> {
        let one = |client| {
            let store = connect(self.protocol, self.address, PATIENCE);
            let result = store.and_then(|mut store| work(client, &mut *store));
            result.unwrap_or_else(|error| fail(&format!("{}: {error}", self.address)))
        };
        thread::scope(|scope| {
            let spawn = |client| scope.spawn(move || one(client));
            let threads: Vec<_> = (0..self.clients).map(spawn).collect();
            threads.into_iter().map(|thread| thread.join().expect("no panic")).collect()
        })
    }
}

fn first_write(protocol: &str, addresses: &[String]) {
    let began = Instant::now();
    thread::scope(|scope| {
        for address in addresses.iter().cycle().take_while(|_| began.elapsed() < PATIENCE) {
            scope.spawn(move || {
                let store = connect(protocol, address, ATTEMPT_PATIENCE);
                if store.and_then(|mut it| it.put("bench/first", &new_value("first"))).is_ok() {
                    process::exit(0);
                }
            });
            thread::sleep(ATTEMPT_INTERVAL);
        }
    });
    fail(&format!("no write within {PATIENCE:?}"));
}

fn connect(protocol: &str, address: &str, patience: Duration) -> io::Result<Box<dyn Store>> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(patience))?;
    let stream = BufReader::new(stream);
    Ok(match protocol {
        "grpc" => Box::new(grpc::Connection::open(stream)?),
        _ => Box::new(http::Connection(stream)),
    })
}

/// Begins with the key. No value repeats, because a server may skip a write that changes nothing.
fn new_value(key: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
    format!("{:x<VALUE_BYTES$}", format!("{key} {} ", now.as_nanos()))
}

fn expect(key: &str, value: &[u8], start: &str) -> io::Result<()> {
    if value.len() == VALUE_BYTES && value.starts_with(start.as_bytes()) {
        return Ok(());
    }
    Err(io::Error::other(format!("{key} is \"{}\": expected {start:?}", value.escape_ascii())))
}

fn fail(text: &str) -> ! {
    eprintln!("FAILED: {text}");
    process::exit(1)
}
