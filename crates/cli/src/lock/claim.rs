//! Acquires, watches and releases a lock through the agent's HTTP interface.
//!
//! A read that shows this session as the holder proves that the session was alive after the read
//! was sent. So nobody else gets the lock within one lock delay of that moment. The delay is longer
//! than the time for which a read is trusted and the grace of the command together.

use std::ffi::OsStr;
use std::path::Path;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidings_server::api::status::Status;
use tidings_server::failure::{ErrorCode, print_error};
use tidings_settings::duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::client::{Answer, Client, segment};
use crate::input::read_json;
use crate::output::plain;

/// One contender for a lock.
pub(super) struct Claim {
    agent: Client,
    key: String,
    /// The name of the session, which other contenders show.
    title: String,
    /// How long a read is trusted after it was sent. The agent reports a lost quorum before that.
    trust: Duration,
    lock_delay: Duration,
    session: Option<String>,
}

/// The proof that the lock is held.
pub(super) struct Held {
    pub(super) token: u64,
    index: u64,
    trusted_until: Instant,
}

/// Why a step has failed.
pub(super) enum Trouble {
    /// Trying again may help.
    Passing(String),
    Lasting(String),
}

impl Claim {
    pub(super) async fn new(
        agent: &Client,
        key: &str,
        program: &OsStr,
        grace: Duration,
    ) -> Result<Claim, String> {
        let status = agent.get("/v1/tidings/status").await.and_then(|json| read_json(&json));
        let status: Status = status.map_err(|failure| failure.to_string())?;
        let trust = if status.profile == "wan" { 5 * TRUST } else { TRUST };
        // Arguments may hold secrets, and everybody can read sessions.
        let program = Path::new(program).file_name().unwrap_or_default().to_string_lossy();
        let program: String = program.chars().take(64).collect();
        Ok(Claim {
            agent: agent.clone(),
            key: key.to_owned(),
            title: format!("tidings lock: {program}, pid {}", std::process::id()),
            trust,
            lock_delay: trust + grace + MARGIN,
            session: None,
        })
    }

    /// Waits for the lock. After `limit`, it fails with the last passing trouble.
    pub(super) async fn acquire(&mut self, limit: Option<Duration>) -> Result<Held, Trouble> {
        let deadline = limit.and_then(|limit| Instant::now().checked_add(limit));
        let (mut said, mut delay) = (String::new(), None);
        loop {
            let attempt = self.try_acquire().await;
            delay.take_if(|_| !matches!(attempt, Ok(Attempt::Delayed)));
            let (obstacle, index) = match attempt {
                Ok(Attempt::Held(held)) => return Ok(held),
                Ok(Attempt::Taken { holder, index }) => {
                    (format!("{:?} is held by {holder}", self.key), Some(index))
                }
                // The status asks all voters, so once for each delay is enough.
                Ok(Attempt::Delayed) => match &delay {
                    Some(known) => (String::clone(known), None),
                    None => (delay.insert(self.describe_delay().await).clone(), None),
                },
                Err(Trouble::Passing(text)) => (text, None),
                Err(lasting) => return Err(lasting),
            };
            let left = deadline.map_or(WAIT_MAX, |at| at.saturating_duration_since(Instant::now()));
            if left.is_zero() {
                return Err(Trouble::Passing(obstacle));
            }
            if obstacle != said {
                print_error(&format!("waiting: {obstacle}"));
                said = obstacle;
            }
            // The next attempt meets and reports whatever makes this read fail.
            match index {
                Some(index) if self.read(Some((index, left.min(WAIT_MAX)))).await.is_ok() => {}
                _ => sleep(left.min(RETRY_PAUSE)).await,
            }
        }
    }

    /// Completes with the reason when the lock is lost. Until then, it tells `confirmed` for how
    /// long the lock is certain.
    pub(super) async fn watch(&self, mut held: Held, confirmed: impl Fn(Instant)) -> String {
        loop {
            confirmed(held.trusted_until);
            let read = self.read(Some((held.index, self.trust / 8)));
            held = match timeout_at(held.trusted_until, read).await {
                Ok(Ok(reading)) => match self.proof(&reading) {
                    Some(again) if again.token == held.token => again,
                    _ => return "its session has ended, or its key was taken away".to_owned(),
                },
                Ok(Err(Trouble::Passing(text) | Trouble::Lasting(text))) => return text,
                Err(_) => return format!("no confirmation for {}", duration::show(self.trust)),
            };
        }
    }

    pub(super) async fn renew_forever(&self) -> ! {
        loop {
            // The next renewal makes up for a failed one, and `watch` sees the end of the session.
            let _ = self.renew().await;
            sleep(RENEWAL_PERIOD).await;
        }
    }

    /// Frees the lock and ends the session, also across an election.
    pub(super) async fn release(&self) {
        let deadline = Instant::now() + 2 * self.trust;
        let text = loop {
            match self.try_release().await {
                Ok(()) => return,
                Err(Trouble::Passing(_)) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                Err(Trouble::Passing(text) | Trouble::Lasting(text)) => break text,
            }
        };
        print_error(&format!("cannot release {:?}, so it is left to expire: {text}", self.key));
    }

    /// Releases what can be released quickly, after a failure that was reported already.
    pub(super) async fn abandon(&self) {
        let _ = timeout(self.trust / 2, self.try_release()).await; // the session expires anyway
    }

    /// Only a read decides who holds the lock, so a write with an unknown outcome needs no care.
    async fn try_acquire(&mut self) -> Result<Attempt, Trouble> {
        let mut refused_at = None;
        for _ in 0..4 {
            let reading = self.read(None).await?;
            if let Some(held) = self.proof(&reading) {
                return match held.trusted_until > Instant::now() + self.trust / 2 {
                    true => Ok(Attempt::Held(held)),
                    false => Err(Trouble::Passing("the agent answers too slowly".to_owned())),
                };
            }
            if let Some(session) = &reading.entry.session {
                let holder = self.describe(session).await?;
                return Ok(Attempt::Taken { holder, index: reading.index });
            }
            if refused_at == Some(reading.entry.modify_index) {
                return Ok(Attempt::Delayed);
            }
            // A contender renews its session only here, so it has none while it waits for long.
            if !self.renew().await? {
                self.session = Some(self.create_session().await?);
            }
            if !self.change("lock", &reading.entry).await? {
                refused_at = Some(reading.entry.modify_index);
            }
        }
        Err(Trouble::Passing("the key keeps changing".to_owned()))
    }

    async fn describe_delay(&self) -> String {
        let answer = self.ask(Method::GET, "/v1/tidings/consensus?brief", None, Duration::ZERO);
        let status =
            answer.await.ok().and_then(|it| serde_json::from_slice::<Value>(&it.body).ok());
        match status.is_some_and(|status| status["withholds_locks"] == true) {
            true => WITHHELD.to_owned(),
            false => format!("{:?} is in its lock delay", self.key),
        }
    }

    async fn try_release(&self) -> Result<(), Trouble> {
        let Some(session) = &self.session else { return Ok(()) };
        // Ending the session alone would start the lock delay.
        let entry = self.read(None).await?.entry;
        if entry.session == self.session && !self.change("unlock", &entry).await? {
            return Err(Trouble::Passing("the key keeps changing".to_owned()));
        }
        let path = format!("/v1/session/destroy/{session}");
        self.ask(Method::PUT, &path, None, Duration::ZERO).await.and_then(accepted).map(drop)
    }

    fn proof(&self, reading: &Reading) -> Option<Held> {
        let ours = self.session.is_some() && reading.entry.session == self.session;
        let token = reading.token.filter(|_| ours)?;
        Some(Held { token, index: reading.index, trusted_until: reading.sent + self.trust })
    }

    /// With an index and a limit, it first waits for a change.
    async fn read(&self, wait: Option<(u64, Duration)>) -> Result<Reading, Trouble> {
        let (index, limit) = wait.unwrap_or_default();
        // The agent takes a wait of 0 for its default.
        let millis = limit.as_millis().max(1);
        let key = segment(&self.key);
        let path = format!("/v1/kv/{key}?consistent&index={index}&wait={millis}ms");
        let sent = Instant::now();
        let answer = self.ask(Method::GET, &path, None, limit).await?;
        let number = |name| answer.headers.get(name)?.to_str().ok()?.parse().ok();
        let (index, token) = (number("x-consul-index").unwrap_or(0), number("x-tidings-token"));
        let entry = match answer.status {
            StatusCode::NOT_FOUND => Entry::default(),
            _ => parsed::<Vec<Entry>>(answer)?.pop().unwrap_or_default(),
        };
        Ok(Reading { entry, index, token, sent })
    }

    /// Locks or unlocks the key if it is still as it was read. Both verbs write a value, so they
    /// get the one that the key has.
    async fn change(&self, verb: &str, entry: &Entry) -> Result<bool, Trouble> {
        let check = match entry.modify_index {
            0 => json!({"Verb": "check-not-exists", "Key": self.key}),
            index => json!({"Verb": "check-index", "Key": self.key, "Index": index}),
        };
        let change = json!({
            "Verb": verb,
            "Key": self.key,
            "Session": self.session,
            "Value": entry.value,
            "Flags": entry.flags,
        });
        let body = json!([{"KV": check}, {"KV": change}]);
        let answer = self.ask(Method::PUT, "/v1/txn", Some(body), Duration::ZERO).await?;
        match answer.status {
            StatusCode::CONFLICT => Ok(false),
            _ => accepted(answer).map(|_| true),
        }
    }

    async fn create_session(&self) -> Result<String, Trouble> {
        let delay = format!("{}ms", self.lock_delay.as_millis());
        let body = json!({"Name": self.title, "TTL": TTL, "LockDelay": delay});
        let answer = self.ask(Method::PUT, "/v1/session/create", Some(body), Duration::ZERO);
        Ok(parsed::<Session>(answer.await?)?.id)
    }

    /// Returns false if there is no session, or it has ended.
    async fn renew(&self) -> Result<bool, Trouble> {
        let Some(session) = &self.session else { return Ok(false) };
        let path = format!("/v1/session/renew/{session}");
        let answer = self.ask(Method::PUT, &path, None, Duration::ZERO).await?;
        match answer.status {
            StatusCode::NOT_FOUND => Ok(false),
            _ => accepted(answer).map(|_| true),
        }
    }

    async fn describe(&self, session: &str) -> Result<String, Trouble> {
        let path = format!("/v1/session/info/{}", segment(session));
        let answer = self.ask(Method::GET, &path, None, Duration::ZERO).await?;
        Ok(plain(&match parsed::<Option<Vec<Session>>>(answer)?.unwrap_or_default().pop() {
            Some(Session { node, name, .. }) if !name.is_empty() => format!("{node} ({name})"),
            Some(Session { node, .. }) => format!("{node} (session {session})"),
            None => format!("session {session}"),
        }))
    }

    /// `wait` is how long the agent was asked to hold the request.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
        wait: Duration,
    ) -> Result<Answer, Trouble> {
        let body = body.map(|json| Bytes::from(json.to_string())).unwrap_or_default();
        let agent = self.agent.patient();
        let answer = timeout(wait + self.trust, agent.answer(method, path, body)).await;
        let answer = answer.unwrap_or_else(|_| Err(agent.late()));
        answer.map_err(|failure| Trouble::Passing(failure.to_string()))
    }
}

enum Attempt {
    Held(Held),
    Taken {
        holder: String,
        index: u64,
    },
    /// The key is free, but the log does not grant it yet.
    Delayed,
}

struct Reading {
    entry: Entry,
    index: u64,
    token: Option<u64>,
    sent: Instant,
}

/// The default stands for a key that does not exist.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Entry {
    /// In Base64.
    value: Option<String>,
    flags: u64,
    modify_index: u64,
    session: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Session {
    #[serde(rename = "ID")]
    id: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    node: String,
}

/// The body of a successful answer.
fn accepted(answer: Answer) -> Result<Bytes, Trouble> {
    if answer.status.is_success() {
        return Ok(answer.body);
    }
    let text = answer.refusal().to_string();
    let election = matches!(answer.code(), Some(ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown));
    let busy = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE];
    match election || busy.contains(&answer.status) {
        true => Err(Trouble::Passing(text)),
        false => Err(Trouble::Lasting(text)),
    }
}

fn parsed<T: DeserializeOwned>(answer: Answer) -> Result<T, Trouble> {
    read_json(&accepted(answer)?).map_err(|failure| Trouble::Lasting(failure.to_string()))
}

const TRUST: Duration = Duration::from_secs(4);
/// For SIGKILL to take effect, and for clocks that run at different rates.
const MARGIN: Duration = Duration::from_secs(1);
/// The least that is allowed. A session ends after twice this time.
const TTL: &str = "10s";
const RENEWAL_PERIOD: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The longest blocking read of a contender.
const WAIT_MAX: Duration = Duration::from_secs(30);

const WITHHELD: &str = "the Raft log was recovered, and grants no lock until the earlier sessions \
    must have ended: `tidings consensus allow-locks` ends that wait";
