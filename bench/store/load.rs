//! Sends writes and reads of random keys, and verifies every answer. `bench/store/run` builds it; it
//! uses the standard library only.
//!
//! `load MODE CLIENTS KEYS SECONDS ADDRESS,... [OPTION]` prints one line of JSON with its counts.
//!
//! | mode | work | option |
//! |---|---|---|
//! | `fill` | writes every key, in pipelines; fails after the seconds | the first key |
//! | `write` | writes, and then reads the written keys back | `waitaof` |
//! | `read` | reads | a command to send first, such as `QUORUM R 1` |
//! | `create` | sends `SET NX` for new keys | the same |
//! | `count` | sends `INCR` | the same |
//! | `persist` | writes and reads, and repeats each request until it succeeds | |
//! | `etcd` | as `write`, over gRPC | |
//! | `etcd-fill`, `etcd-read` | as `fill` and `read`, over gRPC and without pipelines | |
//! | `open-by-slot` | as `fill`, with sessions of 500 bytes that live for a day | the first key |
//! | `open-by-name` | the same, in the order that suits Kvrocks | the same |
//! | `visit` | reads sessions, and times each request | requests per second; no limit without it |
//! | `touch` | as `visit`, but renews their lifetimes | the same |
//! | `abandon` | as `visit`, but writes new sessions that live for 2 s | the same |

#[path = "../consensus/grpc.rs"]
mod grpc;
mod ledger;
mod pump;
mod resp;
mod sessions;

use std::io::{self, BufReader};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{process, thread};

use ledger::{Ledger, Request};
use resp::{Connection, Reply};

const PATIENCE: Duration = Duration::from_secs(20);
/// A client that is sent to a silent server must give up soon, or we would measure its timeout.
const REDIRECTED_PATIENCE: Duration = Duration::from_millis(100);
const PIPELINE: usize = 64;
const RETRY: Duration = Duration::from_millis(5);

/// What the client of etcd implements.
trait Store {
    fn put(&mut self, key: &str, value: &str) -> io::Result<()>;
    fn get(&mut self, key: &str) -> io::Result<Vec<u8>>;
}

struct Load<'a> {
    clients: usize,
    keys: usize,
    time: Duration,
    addresses: Vec<&'a str>,
    option: &'a str,
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [mode, clients, keys, seconds, addresses, option @ ..] = &args[..] else {
        fail("wrong arguments; the top of bench/store/load.rs lists them")
    };
    let load = Load {
        clients: clients.parse().expect("a number of clients"),
        keys: keys.parse().expect("a number of keys"),
        time: Duration::from_secs(seconds.parse().expect("a number of seconds")),
        addresses: addresses.split(',').collect(),
        option: option.first().map_or("", String::as_str),
    };
    let ledger = Ledger::new(load.clients, load.keys);
    let done = match mode.as_str() {
        "fill" => load.fill(ledger, &Vec::from_iter(load.new_keys()), Ledger::set),
        "write" => load.write(ledger),
        "read" => load.repeat(ledger, |it, client| Request::Get(it.random_key(client))),
        "create" => load.repeat(ledger, |it, _| it.create()),
        "count" => load.repeat(ledger, |it, client| Request::Count(it.random_key(client))),
        "persist" => load.persist(ledger),
        "etcd" => load.etcd(ledger),
        "etcd-fill" => load.etcd_fill(ledger),
        "etcd-read" => load.etcd_read(ledger),
        "open-by-slot" => load.open_by_slot(ledger),
        "open-by-name" => load.open_by_name(ledger),
        "visit" => load.pace(ledger, |ledger, client| Request::Visit(ledger.random_key(client))),
        "touch" => load.pace(ledger, |ledger, client| Request::Touch(ledger.random_key(client))),
        "abandon" => load.pace(ledger, |ledger, _| ledger.abandon()),
        _ => fail("unknown mode; the top of bench/store/load.rs lists them"),
    };
    done.unwrap_or_else(|error| fail(&format!("{addresses}: {error}"))).print();
}

impl Load<'_> {
    fn address(&self, client: usize) -> &str {
        self.addresses[client % self.addresses.len()]
    }

    fn connect(&self) -> io::Result<Vec<Connection>> {
        (0..self.clients).map(|client| Connection::open(self.address(client), PATIENCE)).collect()
    }

    fn new_keys(&self) -> Range<usize> {
        self.option.parse().unwrap_or(0)..self.keys
    }

    /// A key that was refused is written again in the next pass.
    fn fill(
        &self,
        mut ledger: Ledger,
        order: &[usize],
        write: fn(&mut Ledger, usize) -> Request,
    ) -> io::Result<Ledger> {
        let mut connections = self.connect()?;
        let mut shown = Instant::now();
        while self.new_keys().any(|key| !ledger.has(key)) {
            let mut keys = self.new_keys().zip(order);
            pump::run(&mut connections, PIPELINE, &mut ledger, |ledger, _| {
                let (count, &key) = keys.find(|&(_, &key)| !ledger.has(key))?;
                if count % 1024 == 0 && shown.elapsed().as_secs() >= 5 {
                    eprintln!("        {count} of {} keys", self.keys);
                    shown = Instant::now();
                }
                if count % 1024 == 0 && ledger.elapsed() > self.time {
                    fail(&format!("only {count} of {} keys within {:?}", self.keys, self.time));
                }
                Some(write(ledger, key))
            })?;
            if ledger.elapsed() > self.time {
                return Err(io::Error::other("some keys are still refused"));
            }
        }
        ledger.stop();
        Ok(ledger)
    }

    fn write(&self, mut ledger: Ledger) -> io::Result<Ledger> {
        let mut connections = self.connect()?;
        connections.iter_mut().for_each(|it| it.waits_for_disks = self.option == "waitaof");
        ledger.start();
        pump::run(&mut connections, 1, &mut ledger, |ledger, client| {
            let key = ledger.random_key(client);
            (ledger.elapsed() < self.time).then(|| ledger.set(key))
        })?;
        ledger.stop();
        let mut keys = 0..self.keys;
        pump::run(&mut connections, PIPELINE / 4, &mut ledger, |ledger, _| {
            keys.find(|&key| ledger.has(key)).map(Request::Get)
        })?;
        Ok(ledger)
    }

    fn repeat(
        &self,
        mut ledger: Ledger,
        next: fn(&mut Ledger, usize) -> Request,
    ) -> io::Result<Ledger> {
        let mut connections = self.connect()?;
        if !self.option.is_empty() {
            connections.iter_mut().try_for_each(|it| it.configure(self.option))?;
        }
        ledger.start();
        pump::run(&mut connections, 1, &mut ledger, |ledger, client| {
            (ledger.elapsed() < self.time).then(|| next(ledger, client))
        })?;
        ledger.stop();
        Ok(ledger)
    }

    fn persist(&self, ledger: Ledger) -> io::Result<Ledger> {
        let ledger = Mutex::new(ledger);
        let locked = || ledger.lock().expect("no panic");
        self.in_threads(|client| {
            let mut router = resp::Router::new(self.address(client));
            for turn in (0..).take_while(|_| locked().elapsed() < self.time) {
                let key = locked().random_key(client);
                let is_read = turn % 2 == 0 && locked().has(key);
                let request = if is_read { Request::Get(key) } else { locked().set(key) };
                let began = Instant::now();
                let mut reply = router.call(request);
                if let Reply::Error(text) = &reply {
                    locked().record(request, &Reply::Error(text.clone()));
                }
                while let Reply::Error(text) = reply {
                    if began.elapsed() > PATIENCE {
                        return Err(io::Error::other(format!("after {PATIENCE:?}: {text}")));
                    }
                    thread::sleep(RETRY);
                    reply = router.call(request);
                }
                let took = began.elapsed();
                locked().record(request, &reply);
                locked().has_waited(took);
            }
            Ok(())
        })?;
        locked().stop();
        Ok(ledger.into_inner().expect("no panic"))
    }

    fn etcd(&self, ledger: Ledger) -> io::Result<Ledger> {
        let written = self.ask_etcd(ledger, |ledger, client, _| {
            let key = ledger.random_key(client);
            (ledger.elapsed() < self.time).then(|| ledger.set(key))
        })?;

        let ledger = Mutex::new(written);
        let locked = || ledger.lock().expect("no panic");
        self.in_threads(|client| {
            let mut etcd = self.open_etcd(client)?;
            for key in (client..self.keys).step_by(self.clients).filter(|&key| locked().has(key)) {
                let value = etcd.get(&Request::Get(key).key())?;
                locked().record(Request::Get(key), &Reply::Value(value));
            }
            Ok(())
        })?;
        Ok(ledger.into_inner().expect("no panic"))
    }

    fn etcd_fill(&self, ledger: Ledger) -> io::Result<Ledger> {
        self.ask_etcd(ledger, |ledger, client, turn| {
            let key = client + turn * self.clients;
            (key < self.keys).then(|| ledger.set(key))
        })
    }

    fn etcd_read(&self, ledger: Ledger) -> io::Result<Ledger> {
        self.ask_etcd(ledger, |ledger, client, _| {
            (ledger.elapsed() < self.time).then(|| Request::Get(ledger.random_key(client)))
        })
    }

    /// `next` gets a client and the count of its requests so far. `None` ends that client.
    fn ask_etcd(
        &self,
        ledger: Ledger,
        next: impl Fn(&mut Ledger, usize, usize) -> Option<Request> + Sync,
    ) -> io::Result<Ledger> {
        let ledger = Mutex::new(ledger);
        let locked = || ledger.lock().expect("no panic");
        self.in_threads(|client| {
            let mut etcd = self.open_etcd(client)?;
            for request in (0..).map_while(|turn| next(&mut locked(), client, turn)) {
                let reply = match request.value() {
                    Some(value) => etcd.put(&request.key(), &value).map(|()| Reply::Done)?,
                    None => Reply::Value(etcd.get(&request.key())?),
                };
                locked().record(request, &reply);
            }
            Ok(())
        })?;
        locked().stop();
        Ok(ledger.into_inner().expect("no panic"))
    }

    fn open_etcd(&self, client: usize) -> io::Result<impl Store> {
        grpc::Connection::open(BufReader::new(socket(self.address(client), PATIENCE)?))
    }

    fn in_threads(&self, work: impl Fn(usize) -> io::Result<()> + Sync) -> io::Result<()> {
        thread::scope(|scope| {
            let work = &work;
            let spawn = |client| scope.spawn(move || work(client));
            let threads: Vec<_> = (0..self.clients).map(spawn).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
        })
    }
}

fn socket(address: &str, patience: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address.parse().map_err(io::Error::other)?, patience)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(patience))?;
    stream.set_write_timeout(Some(patience))?;
    Ok(stream)
}

fn fail(text: &str) -> ! {
    eprintln!("FAILED: {text}");
    process::exit(1)
}
