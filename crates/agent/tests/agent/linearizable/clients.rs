//! The clients, which send random requests over HTTP and record what came of each.

use std::io::ErrorKind;
use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::sleep;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::cluster::{NAMES, PLAIN, PREFIX, http};
use super::model::{Answer, Call, Event, Holder, Session};
use crate::support::{self, Dice, eventually, try_request};

const CLIENTS: u32 = 10;
/// After this time, clients move on to new keys and sessions, and to the next agent.
const GROUP_TIME: Duration = Duration::from_secs(4);

pub(super) struct Clients {
    seed: u64,
    began: Instant,
    history: Mutex<Vec<Event>>,
    avoided: Mutex<Option<usize>>,
    are_done: AtomicBool,
    values: AtomicU64,
    writes: AtomicU64,
    tokens: AtomicU64,
    highest_token: AtomicU64,
}

/// One client in one group.
struct Client<'a> {
    all: &'a Clients,
    number: u32,
    group: u32,
    agent: usize,
    session: Option<Session>,
    /// The session has tried to acquire, so it may hold the lock with an old token.
    has_tried: bool,
    /// The value and the index of each register, as they were last read.
    seen: [(u64, u64); 2],
}

enum Reply {
    Nothing,
    Unknown,
    Answer(support::Answer),
}

/// Ends the clients also if the test fails.
struct Running<'a>(&'a AtomicBool);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

impl Clients {
    pub(super) fn new(seed: u64) -> Clients {
        Clients {
            seed,
            began: Instant::now(),
            history: Mutex::default(),
            avoided: Mutex::default(),
            are_done: AtomicBool::new(false),
            values: AtomicU64::new(1),
            writes: AtomicU64::new(0),
            tokens: AtomicU64::new(0),
            highest_token: AtomicU64::new(0),
        }
    }

    /// Sends requests while `work` runs. With `ballast`, more writes bring about snapshots.
    pub(super) fn during<T>(&self, ballast: bool, work: impl FnOnce() -> T) -> T {
        std::thread::scope(|scope| {
            let _running = Running(&self.are_done);
            for number in 0..CLIENTS {
                scope.spawn(move || self.run(number));
            }
            if ballast {
                scope.spawn(|| self.write_ballast());
            }
            work()
        })
    }

    /// Sends nothing to a paused agent, where all clients would soon be stuck.
    pub(super) fn avoid(&self, agent: Option<usize>) {
        *self.avoided.lock().unwrap() = agent;
    }

    pub(super) fn wait_for_writes(&self) {
        let enough = self.writes.load(SeqCst) + 10;
        eventually("writes succeed", || (self.writes.load(SeqCst) >= enough).then_some(()));
    }

    /// How many fencing tokens were compared with all earlier ones, of any lock.
    pub(super) fn tokens(&self) -> u64 {
        self.tokens.load(SeqCst)
    }

    /// Reads all groups once more, so that a write which was lost later shows too.
    pub(super) fn finish(&self) -> Vec<Event> {
        for group in 0..=self.group() {
            let mut reader = Client::new(self, CLIENTS, group);
            eventually("a group is read", || reader.perform(Call::List));
        }
        std::mem::take(&mut self.history.lock().unwrap())
    }

    fn run(&self, number: u32) {
        let mut dice = Dice::new(self.seed ^ (u64::from(number + 1) << 40));
        let mut client = Client::new(self, number, 0);
        while !self.are_done.load(SeqCst) {
            sleep(dice.millis(20, 180));
            let is_avoided = *self.avoided.lock().unwrap() == Some(client.agent);
            if client.group != self.group() {
                if let Some(session) = client.session.filter(|_| !is_avoided) {
                    client.perform(Call::Destroy(session));
                }
                client = Client::new(self, number, self.group());
            } else if !is_avoided {
                client.act(&mut dice);
            }
        }
    }

    /// The few large values make a snapshot too large for one message.
    fn write_ballast(&self) {
        for number in (0..).take_while(|_| !self.are_done.load(SeqCst)) {
            sleep(Duration::from_millis(10));
            let (key, bytes) =
                if number % 200 == 0 { (number / 200 % 24, 100_000) } else { (24, 1) };
            send(PLAIN, "PUT", &format!("/v1/kv/{PREFIX}ballast/{key}"), &"x".repeat(bytes));
        }
    }

    fn group(&self) -> u32 {
        self.began.elapsed().div_duration_f64(GROUP_TIME) as u32
    }

    fn now(&self) -> i64 {
        self.began.elapsed().as_nanos() as i64
    }
}

impl Client<'_> {
    fn new(all: &Clients, number: u32, group: u32) -> Client<'_> {
        let agent = (number + group) as usize % NAMES.len();
        Client { all, number, group, agent, session: None, has_tried: false, seen: [(0, 0); 2] }
    }

    fn act(&mut self, dice: &mut Dice) {
        let (key, value) = (dice.below(2), self.all.values.fetch_add(1, SeqCst));
        let call = match (dice.below(24), self.session) {
            (0..5, _) => Call::Get { key },
            (5..9, _) => Call::List,
            (9, _) => Call::Set { key, value: if dice.one_in(3) { 0 } else { value } },
            (10, _) => Call::Set { key, value },
            (11..14, _) => {
                self.perform(Call::Get { key });
                Call::Cas { key, expected: self.seen[key].0, value }
            }
            (14, _) => {
                self.perform(Call::List);
                Call::CasBoth { expected: self.seen.map(|(value, _)| value), value }
            }
            (_, None) => return self.create_session(dice.one_in(2)),
            (15..18, Some(session)) => Call::Acquire(session),
            (18..20, Some(session)) => Call::Release(session),
            (20, Some(session)) => Call::SetHolding { session, key, value },
            (21..23, Some(session)) => Call::Renew(session),
            (_, Some(session)) => Call::Destroy(session),
        };
        let answer = self.perform(call);
        if let (Call::Acquire(session), Some(Answer::Acquired { .. })) = (call, answer) {
            self.perform(Call::SetHolding { session, key, value });
            self.perform(if dice.one_in(4) { Call::List } else { Call::Release(session) });
        }
        if answer == Some(Answer::NoSession) || matches!(call, Call::Destroy(_)) {
            self.session = None;
        }
    }

    /// A session that `expires` ends when its agent fails.
    fn create_session(&mut self, expires: bool) {
        let checks = Vec::from_iter(expires.then_some("serfHealth"));
        let body = json!({ "Checks": checks, "LockDelay": "10ms" }).to_string();
        if let Reply::Answer(answer) = send(self.agent, "PUT", "/v1/session/create", &body)
            && answer.status != 500
        {
            let id = session_number(&answer.json()["ID"]).unwrap();
            (self.session, self.has_tried) = (Some(Session { id, expires }), false);
        }
    }

    /// `None`: the request had no effect and no answer.
    fn perform(&mut self, call: Call) -> Option<Answer> {
        let (method, path, body) = self.request(call);
        let (highest, began) = (self.all.highest_token.load(SeqCst), self.all.now());
        let answer = match send(self.agent, method, &path, &body) {
            Reply::Nothing => return None,
            Reply::Unknown if matches!(call, Call::Get { .. } | Call::List | Call::Renew(_)) => {
                return None;
            }
            Reply::Unknown => Answer::Unknown,
            Reply::Answer(answer) => self.interpret(call, &answer),
        };
        let (client, group, ended) = (self.number, self.group, self.all.now());
        let event = Event { client, group, began, ended, call, answer };
        // The model compares only the tokens of one group.
        if let (Answer::Acquired { token }, false) = (answer, self.has_tried) {
            assert!(token > highest, "the token {highest} came before {event:?}");
            self.all.highest_token.fetch_max(token, SeqCst);
            self.all.tokens.fetch_add(1, SeqCst);
        }
        self.has_tried |= matches!(call, Call::Acquire(_)) && answer != Answer::Refused;
        if answer == Answer::Done && matches!(call, Call::Set { .. } | Call::Cas { .. }) {
            self.all.writes.fetch_add(1, SeqCst);
        }
        self.all.history.lock().unwrap().push(event);
        Some(answer)
    }

    fn request(&self, call: Call) -> (&'static str, String, String) {
        let name = |key: &dyn ToString| format!("{PREFIX}{}/{}", self.group, key.to_string());
        let kv = |key: &dyn ToString, query: &str| format!("/v1/kv/{}{query}", name(key));
        let lock = |verb, session| kv(&"lock", &format!("?{verb}={}", session_text(session)));
        let session = |verb, session| format!("/v1/session/{verb}/{}", session_text(session));
        let write = |verb, key: usize, value: u64| {
            let (value, index) = (BASE64_STANDARD.encode(value.to_string()), self.seen[key].1);
            json!({ "KV": { "Verb": verb, "Key": name(&key), "Value": value, "Index": index } })
        };
        let put = |path| ("PUT", path, String::new());
        let transact = |steps: [Value; 2]| ("PUT", "/v1/txn".to_owned(), json!(steps).to_string());
        match call {
            Call::Get { key } => ("GET", kv(&key, ""), String::new()),
            Call::List => ("GET", kv(&"", "?recurse"), String::new()),
            Call::Set { key, value: 0 } => ("DELETE", kv(&key, ""), String::new()),
            Call::Set { key, value } => ("PUT", kv(&key, ""), value.to_string()),
            Call::Cas { key, value, .. } => {
                ("PUT", kv(&key, &format!("?cas={}", self.seen[key].1)), value.to_string())
            }
            Call::CasBoth { value, .. } => transact([0, 1].map(|key| write("cas", key, value))),
            Call::Acquire(holder) => put(lock("acquire", holder)),
            Call::Release(holder) => put(lock("release", holder)),
            Call::SetHolding { session, key, value } => {
                let (lock, id) = (name(&"lock"), session_text(session));
                let check = json!({ "Verb": "check-session", "Key": lock, "Session": id });
                transact([json!({ "KV": check }), write("set", key, value)])
            }
            Call::Renew(holder) => put(session("renew", holder)),
            Call::Destroy(holder) => put(session("destroy", holder)),
        }
    }

    fn interpret(&mut self, call: Call, answer: &support::Answer) -> Answer {
        let text = answer.text();
        match (call, answer.status) {
            (Call::Get { key }, 200 | 404) => {
                self.seen[key] = register(entry(answer, &key.to_string()));
                Answer::Value(self.seen[key].0)
            }
            (Call::List, 200 | 404) => {
                self.seen = ["0", "1"].map(|key| register(entry(answer, key)));
                // The lock's value never changes, so its last write while it is held acquired it.
                let holder = entry(answer, "lock").and_then(|lock| {
                    let session = session_number(&lock["Session"])?;
                    Some(Holder { session, token: lock["ModifyIndex"].as_u64().unwrap() })
                });
                Answer::Listed { values: self.seen.map(|(value, _)| value), holder }
            }
            (_, 200) if text == "false" => Answer::Refused,
            (Call::CasBoth { .. } | Call::SetHolding { .. }, 409) => Answer::Refused,
            (Call::Acquire(_), 200) => Answer::Acquired {
                token: answer.header("x-tidings-token").unwrap().parse().unwrap(),
            },
            (_, 200) => Answer::Done,
            (Call::Acquire(_), 500) if text.starts_with("invalid session") => Answer::NoSession,
            (Call::Renew(_), 404) => Answer::NoSession,
            (_, status) => panic!("{call:?} through {}: {status} {text}", NAMES[self.agent]),
        }
    }
}

fn send(agent: usize, method: &str, path: &str, body: &str) -> Reply {
    /// An agent that has just started without its data knows no log for a moment.
    const NO_EFFECT: [&str; 3] = ["no quorum", "the cluster has no Raft log", "the strong prefix"];
    match try_request(&http(agent), method, path, body.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Reply::Nothing,
        Err(_) => Reply::Unknown,
        Ok(answer) => match (answer.status, answer.text()) {
            (500, text) if text.starts_with("outcome unknown") => Reply::Unknown,
            (500, text) if NO_EFFECT.iter().any(|start| text.starts_with(start)) => Reply::Nothing,
            _ => Reply::Answer(answer),
        },
    }
}

fn entry(answer: &support::Answer, key: &str) -> Option<Value> {
    let entries = (answer.status == 200).then(|| answer.json())?;
    let is_it = |entry: &&Value| entry["Key"].as_str().unwrap().rsplit('/').next() == Some(key);
    entries.as_array().unwrap().iter().find(is_it).cloned()
}

fn register(entry: Option<Value>) -> (u64, u64) {
    entry.map_or((0, 0), |entry| {
        let value = BASE64_STANDARD.decode(entry["Value"].as_str().unwrap()).unwrap();
        (String::from_utf8(value).unwrap().parse().unwrap(), entry["ModifyIndex"].as_u64().unwrap())
    })
}

fn session_number(id: &Value) -> Option<u128> {
    Some(u128::from_str_radix(&id.as_str()?.replace('-', ""), 16).unwrap())
}

fn session_text(session: Session) -> String {
    let hex = format!("{:032x}", session.id);
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
