//! Tests real agents while everything fails around them: restarts, kills, pauses, partitions, and
//! data directories that are old, copied or deleted. No acknowledged write is lost, no deleted key
//! comes back, and ten seconds after the last fault all agents hold the same state.
//!
//! Five agents in a network namespace take writes all the time. `SEED=n` draws other faults. `SOAK=1` goes
//! on for 30 minutes with cuts of up to 90 s, and with new faults each time. `ROUND=n` runs that round alone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, mpsc};
use std::thread::{Scope, sleep};
use std::time::{Duration, Instant, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tidings_sweep::{sized, soak};

use crate::history::{Act, Op, State, Token, clock, faults};
use crate::network::{in_a_network, rules};
use crate::support::{Dice, PATIENCE, say, tidings, try_request, try_request_with};

const AGENTS: usize = 5;
/// This one has no data directory.
const DISKLESS: usize = 4;
const SHARED_KEYS: usize = 12;
const COUNTERS: usize = 3;
/// Unique keys that clients delete from.
const RECENT: usize = 500;
/// After the last fault all are equal within this.
const EQUAL_WITHIN: Duration = Duration::from_secs(10);
/// Short, so that deletes are garbage-collected while members are away.
const GC_INTERVAL: &str = "2s";

#[test]
fn nothing_acknowledged_is_lost_and_nothing_deleted_returns_whatever_fails() {
    in_a_network(|| {
        let soak = soak();
        let number = |name: &str| -> Option<u64> {
            let text = std::env::var(name).ok()?;
            Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number below 2^64")))
        };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let seed = number("SEED").unwrap_or(if soak { now.as_nanos() as u64 } else { 1 });
        let replay = format!(
            "{}SEED={seed} cargo test -p tidings-agent --test agent chaos -- --nocapture",
            sized("", "THOROUGH=1 ", "SOAK=1 ")
        );
        let home = tempfile::Builder::new().prefix("tidings-chaos-").tempdir().unwrap().keep();
        say(&format!("chaos: {replay}; logs and directories: {}", home.display()));
        let lasts = Duration::from_secs(sized(5, 30, 30 * 60));
        let found = std::thread::scope(|scope| {
            let chaos = Chaos::start(scope, &home, soak);
            let mut held = chaos.settle(Instant::now());
            let rounds = number("ROUND").map_or(0..u64::MAX, |round| round..round + 1);
            for round in rounds {
                held = chaos.round(round, Dice::new(seed ^ (round << 40)), &held);
                if chaos.began.elapsed() >= lasts {
                    break;
                }
            }
            chaos.forgets_all_deletes();
            chaos.seats.iter().for_each(Seat::kill);
            chaos.found.into_inner().unwrap()
        });
        let list = found.join("\n");
        assert!(found.is_empty(), "{list}\nreplay: {replay}\nkept: {}", home.display());
        fs::remove_dir_all(&home).unwrap();
    });
}

/// One of the agents, through all its lives.
struct Seat {
    name: String,
    ip: String,
    http: String,
    data: Option<PathBuf>,
    log: PathBuf,
    process: Mutex<Option<Child>>,
    life: Mutex<Life>,
    /// It stands still and answers nobody.
    paused: AtomicBool,
    /// Held by its client during a request, and by who wants the client to wait.
    writing: Mutex<()>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Life {
    name: String,
    /// It started from less than the agent had.
    aged: bool,
}

impl Seat {
    fn new(index: usize, home: &Path) -> Seat {
        let name = format!("n{index}");
        Seat {
            ip: format!("127.{}.0.1", 11 + index),
            http: format!("127.0.0.1:{}", 8500 + index),
            data: (index != DISKLESS).then(|| home.join(&name)),
            log: home.join(format!("{name}.log")),
            process: Mutex::new(None),
            life: Mutex::default(),
            paused: AtomicBool::new(false),
            writing: Mutex::new(()),
            name,
        }
    }

    /// Another agent on a copy of this one's directory.
    fn copied(&self, index: usize, name: &str, home: &Path) -> Seat {
        let data = home.join(format!("{}-copy", self.name));
        copy(self.data.as_ref().expect("a directory"), &data);
        let (ip, http) = (format!("127.{}.0.1", 31 + index), format!("127.0.0.1:{}", 8600 + index));
        let log = home.join(format!("{}-copy.log", self.name));
        Seat { name: name.to_owned(), ip, http, data: Some(data), log, ..Seat::new(index, home) }
    }

    fn signal(&self, signal: Signal) {
        if let Some(child) = &*self.process.lock().unwrap() {
            kill_process(Pid::from_child(child), signal).expect("a child that was not waited for");
        }
    }

    /// The exit code if it has ended; a signal is none.
    fn ended(&self) -> Option<Option<i32>> {
        let mut process = self.process.lock().unwrap();
        process.as_mut()?.try_wait().expect("a child").map(|status| status.code())
    }

    fn kill(&self) {
        if let Some(mut child) = self.process.lock().unwrap().take() {
            let _ = child.kill(); // it may have ended
            child.wait().expect("a child");
        }
    }

    fn answers(&self, path: &str) -> bool {
        try_request(&self.http, "GET", path, b"").is_ok_and(|answer| answer.status == 200)
    }

    /// Whether it has all that `session` names.
    fn covers(&self, session: &str) -> bool {
        if self.paused.load(Ordering::Relaxed) || TcpStream::connect(&self.http).is_err() {
            return false;
        }
        let header = format!("X-Tidings-Session: {session}");
        let path = "/v1/tidings/kv/kv/-?session-wait=1ms";
        let answer = try_request_with(&self.http, "GET", path, &header, b"");
        answer.is_ok_and(|answer| matches!(answer.status, 200 | 404))
    }

    fn last_log_line(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        log.lines().last().unwrap_or("").to_owned()
    }
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to); // there may be none
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// For each writer the last of its writes that was acknowledged.
type Marks = BTreeMap<String, u64>;

struct Chaos {
    seats: Vec<Seat>,
    home: PathBuf,
    soak: bool,
    began: Instant,
    /// Starts processes, which end with the thread that started them.
    spawner: mpsc::Sender<(Command, mpsc::Sender<Child>)>,
    /// Rules of the network, by the fault that needs them.
    cuts: Mutex<BTreeMap<u64, Vec<String>>>,
    /// For lives and cuts.
    numbers: AtomicU64,
    /// Held while an agent loses what it has: nobody else may lose it then.
    losing: Mutex<()>,
    /// What the agents acknowledged in this round, by address; what one has lost since is under "".
    marks: Mutex<BTreeMap<String, Marks>>,
    recent: Mutex<VecDeque<String>>,
    ops: Mutex<Vec<Op>>,
    found: Mutex<Vec<String>>,
}

impl Chaos {
    fn start<'s>(scope: &'s Scope<'s, '_>, home: &Path, soak: bool) -> Chaos {
        let (spawner, orders) = mpsc::channel::<(Command, mpsc::Sender<Child>)>();
        scope.spawn(move || {
            for (mut command, reply) in orders {
                reply.send(command.spawn().expect("the agent starts")).expect("somebody waits");
            }
        });
        let chaos = Chaos {
            seats: (0..AGENTS).map(|index| Seat::new(index, home)).collect(),
            home: home.to_owned(),
            soak,
            began: Instant::now(),
            spawner,
            cuts: Mutex::default(),
            numbers: AtomicU64::new(0),
            losing: Mutex::default(),
            marks: Mutex::default(),
            recent: Mutex::default(),
            ops: Mutex::default(),
            found: Mutex::default(),
        };
        for seat in &chaos.seats {
            chaos.raise(seat, false);
        }
        chaos
    }

    fn say(&self, text: &str) {
        say(&format!("chaos {} {text}", clock(SystemTime::now())));
    }

    fn fault(&self, text: String) {
        self.say(&format!("FOUND {text}"));
        self.found.lock().unwrap().push(format!("{} {text}", clock(SystemTime::now())));
    }

    /// Starts an agent. `aged`: from less than it had.
    fn raise(&self, seat: &Seat, aged: bool) {
        let mut command = tidings();
        command.args(["agent", "--name", &seat.name, "--dns", "off", "--http", &seat.http]);
        command.args(["--bind", &format!("{}:7946", seat.ip)]);
        command.args(["--die-with-parent", &std::process::id().to_string()]);
        for seed in self.seats.iter().filter(|other| other.ip != seat.ip).take(2) {
            command.args(["--join", &format!("{}:7946", seed.ip)]);
        }
        command.arg("--data-dir").arg(seat.data.as_deref().unwrap_or("off".as_ref()));
        command.env("TIDINGS_GOSSIP_GC_INTERVAL", GC_INTERVAL);
        let log = File::options().create(true).append(true).open(&seat.log).unwrap();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        *seat.life.lock().unwrap() = Life { name: format!("{}#{number}", seat.name), aged };
        let (reply, child) = mpsc::channel();
        self.spawner.send((command, reply)).expect("the spawner runs");
        *seat.process.lock().unwrap() = Some(child.recv().expect("the spawner answers"));
        let deadline = Instant::now() + PATIENCE;
        while !seat.answers("/healthz") && seat.ended().is_none() && Instant::now() < deadline {
            sleep(Duration::from_millis(20));
        }
    }

    /// SIGTERM, and waits for the end.
    fn end(&self, seat: &Seat) {
        seat.signal(Signal::TERM);
        let asked = Instant::now();
        while seat.ended().is_none() {
            if asked.elapsed() > PATIENCE {
                self.fault(format!("{} has not ended {PATIENCE:?} after SIGTERM", seat.name));
                break;
            }
            sleep(Duration::from_millis(10));
        }
        if let Some(code) = seat.ended().filter(|code| *code != Some(0)) {
            let line = seat.last_log_line();
            self.fault(format!("{} ended with {code:?} after SIGTERM: {line}", seat.name));
        }
        seat.kill();
    }

    /// Keeps the client of an agent waiting until two others with directories have what this one
    /// may be the last to have. `None`: they do not get it.
    fn secure<'a>(&self, seat: &'a Seat) -> Option<MutexGuard<'a, ()>> {
        let resting = seat.writing.lock().unwrap();
        let marks = self.marks.lock().unwrap().clone();
        let mut wanted = Marks::new();
        for (writer, seq) in ["", &seat.ip].iter().filter_map(|of| marks.get(*of)).flatten() {
            let known = wanted.entry(writer.clone()).or_default();
            *known = seq.max(known).to_owned();
        }
        let pairs: Vec<String> =
            wanted.iter().map(|(writer, seq)| format!("{writer}:{seq}")).collect();
        let session = format!("{}@0", pairs.join(","));
        let deadline = Instant::now() + Duration::from_secs(5);
        loop {
            let others = self.seats.iter().filter(|s| s.ip != seat.ip && s.data.is_some());
            if others.filter(|other| other.covers(&session)).count() >= 2 {
                sleep(Duration::from_secs(1)); // what came from others goes to disk a little later
                self.marks.lock().unwrap().entry(String::new()).or_default().extend(wanted);
                return Some(resting);
            }
            if Instant::now() > deadline {
                self.say(&format!("{} is left alone: nobody else has its writes", seat.name));
                return None;
            }
            sleep(Duration::from_millis(50));
        }
    }

    /// Cuts until it is dropped.
    fn cut(&self, one: &[&Seat], other: &[&Seat], only: &str) -> Cut<'_> {
        let mut rules = Vec::new();
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (a, b))) {
            for (from, to) in [(a, b), (b, a)] {
                rules.push(format!("ip saddr {} ip daddr {} {only} drop", from.ip, to.ip));
            }
        }
        let id = self.numbers.fetch_add(1, Ordering::Relaxed);
        self.cuts.lock().unwrap().insert(id, rules);
        self.apply_cuts();
        Cut { chaos: self, id }
    }

    fn apply_cuts(&self) {
        let cuts = self.cuts.lock().unwrap();
        rules(&cuts.values().flatten().map(String::as_str).collect::<Vec<_>>());
    }

    /// From a second to `longest` in a soak, else to six; short ones are as likely as long ones.
    fn span(&self, dice: &mut Dice, longest: f64) -> Duration {
        let longest = if self.soak { longest } else { 6.0 };
        Duration::from_secs_f64(longest.powf(dice.below(1000) as f64 / 1000.0))
    }
}

struct Cut<'a> {
    chaos: &'a Chaos,
    id: u64,
}

impl Drop for Cut<'_> {
    fn drop(&mut self) {
        self.chaos.cuts.lock().unwrap().remove(&self.id);
        self.chaos.apply_cuts();
    }
}

/// Something that happens to one agent, and is over when it returns.
type Blow = fn(&Chaos, usize, &mut Dice);

const BLOWS: [(&str, Blow); 8] = [
    ("SIGTERM", terminate),
    ("SIGKILL", kill),
    ("SIGTERM, back while cut off", terminate_and_cut),
    ("SIGSTOP", pause),
    ("old directory", roll_back),
    ("no directory", wipe),
    ("cut", isolate),
    ("split", split),
];
/// What may happen beside a copy: the original must stay in reach.
const BESIDE_COPIES: usize = 2;
const COPIES: [(&str, Blow); 2] =
    [("copy, same name", copy_as_itself), ("copy, other name", copy_as_another)];

fn terminate(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    if seat.data.is_none() {
        return end_diskless(chaos, seat, dice);
    }
    chaos.end(seat);
    sleep(chaos.span(dice, 20.0));
    chaos.raise(seat, false);
}

/// It hands over what it has when it leaves, where somebody is there to take it.
fn end_diskless(chaos: &Chaos, seat: &Seat, dice: &mut Dice) {
    let _alone = chaos.losing.lock().unwrap();
    let cuts = chaos.cuts.lock().unwrap();
    if cuts.is_empty() {
        chaos.end(seat);
        drop(cuts);
    } else {
        drop(cuts);
        let Some(_resting) = chaos.secure(seat) else { return };
        chaos.end(seat);
    }
    sleep(chaos.span(dice, 20.0));
    chaos.raise(seat, true);
}

fn terminate_and_cut(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    if seat.data.is_none() {
        return end_diskless(chaos, seat, dice);
    }
    let others: Vec<&Seat> = chaos.seats.iter().filter(|s| s.name != seat.name).collect();
    let only = ["", "ip protocol tcp"][dice.below(2)];
    if dice.one_in(3) {
        let _cut = chaos.cut(&[seat], &others, only);
        chaos.end(seat);
        chaos.raise(seat, false);
        return sleep(chaos.span(dice, 90.0));
    }
    chaos.end(seat);
    let _cut = chaos.cut(&[seat], &others, only);
    sleep(chaos.span(dice, 10.0));
    chaos.raise(seat, false);
    sleep(chaos.span(dice, 90.0));
}

fn kill(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    let alone = chaos.losing.lock().unwrap();
    if seat.data.is_none() {
        let Some(_resting) = chaos.secure(seat) else { return };
        seat.kill();
        return chaos.raise(seat, true);
    }
    seat.kill();
    drop(alone);
    sleep(chaos.span(dice, 20.0) / 2);
    chaos.raise(seat, false);
}

fn pause(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    seat.paused.store(true, Ordering::Relaxed);
    seat.signal(Signal::STOP);
    sleep(chaos.span(dice, 70.0));
    seat.signal(Signal::CONT);
    seat.paused.store(false, Ordering::Relaxed);
}

/// The directory is that of a moment before, or of an earlier round.
fn roll_back(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    let Some(data) = &seat.data else { return kill(chaos, victim, dice) };
    let old = chaos.home.join(format!("{}-old", seat.name));
    if !old.exists() || dice.one_in(2) {
        seat.signal(Signal::STOP);
        copy(data, &old);
        seat.signal(Signal::CONT);
        sleep(chaos.span(dice, 20.0));
    }
    let _alone = chaos.losing.lock().unwrap();
    let Some(resting) = chaos.secure(seat) else { return };
    seat.kill();
    copy(&old, data);
    drop(resting);
    sleep(chaos.span(dice, 10.0) / 2);
    chaos.raise(seat, true);
}

fn wipe(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    let Some(data) = &seat.data else { return kill(chaos, victim, dice) };
    let _alone = chaos.losing.lock().unwrap();
    let Some(resting) = chaos.secure(seat) else { return };
    if dice.one_in(2) {
        seat.kill();
    } else {
        chaos.end(seat);
    }
    fs::remove_dir_all(data).unwrap();
    drop(resting);
    sleep(chaos.span(dice, 10.0) / 2);
    chaos.raise(seat, true);
}

fn isolate(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let seat = &chaos.seats[victim];
    let others: Vec<&Seat> = chaos.seats.iter().filter(|s| s.name != seat.name).collect();
    let _cut = chaos.cut(&[seat], &others, protocols(dice));
    sleep(chaos.span(dice, 90.0));
}

fn split(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let mut sides: [Vec<&Seat>; 2] = [vec![&chaos.seats[victim]], Vec::new()];
    for seat in chaos.seats.iter().filter(|s| s.name != chaos.seats[victim].name) {
        sides[dice.below(2)].push(seat);
    }
    let _cut = chaos.cut(&sides[0], &sides[1], protocols(dice));
    sleep(chaos.span(dice, 90.0));
}

fn protocols(dice: &mut Dice) -> &'static str {
    ["", "", "ip protocol tcp", "ip protocol udp"][dice.below(4)]
}

/// A copy under the same name is no member: it ends, and the original stays.
fn copy_as_itself(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let original = &chaos.seats[victim];
    let twin = twin_of(chaos, victim, &original.name);
    chaos.raise(&twin, true);
    let taken = write_to_copy(chaos, &twin, chaos.span(dice, 40.0) + Duration::from_secs(3));
    let (ended, line) = (twin.ended(), twin.last_log_line());
    chaos.say(&format!("n{victim}'s copy: ended {ended:?}, {taken} writes acknowledged: {line}"));
    if let Some(code) = original.ended() {
        let line = original.last_log_line();
        chaos.fault(format!("{} ended with {code:?} beside its copy: {line}", original.name));
        chaos.raise(original, false);
    }
    if taken > 0 && chaos.secure(&twin).is_none() {
        chaos.fault(format!("n{victim}'s copy acknowledged writes that the members lack"));
    }
    twin.kill();
}

/// A copy under another name is one more member, which leaves in the end.
fn copy_as_another(chaos: &Chaos, victim: usize, dice: &mut Dice) {
    let twin = twin_of(chaos, victim, &format!("twin{victim}"));
    chaos.raise(&twin, true);
    write_to_copy(chaos, &twin, chaos.span(dice, 30.0) + Duration::from_secs(3));
    let _alone = chaos.losing.lock().unwrap();
    chaos.end(&twin);
}

/// Until it ends, or the time is over; returns how many writes it acknowledged.
fn write_to_copy(chaos: &Chaos, twin: &Seat, lasts: Duration) -> usize {
    let (from, mut taken) = (Instant::now(), 0);
    while from.elapsed() < lasts && twin.ended().is_none() {
        let number = chaos.began.elapsed().as_millis();
        let (key, value) = (format!("kv/copy/{number}"), format!("{}:{number}", twin.ip));
        taken += usize::from(chaos.ask(twin, &key, Act::Put(value), None).is_some());
        sleep(Duration::from_millis(100));
    }
    taken
}

fn twin_of(chaos: &Chaos, victim: usize, name: &str) -> Seat {
    let original = &chaos.seats[victim];
    original.signal(Signal::STOP);
    let twin = original.copied(victim, name, &chaos.home);
    original.signal(Signal::CONT);
    twin
}

impl Chaos {
    /// Faults while clients write; then all must be equal, and hold what they must.
    fn round(&self, round: u64, mut dice: Dice, held: &State) -> State {
        let mut victims: Vec<usize> = (0..AGENTS).collect();
        for at in (1..AGENTS).rev() {
            victims.swap(at, dice.below(at + 1));
        }
        victims.truncate(1 + dice.below(4));
        let copies = dice.one_in(5);
        let original = victims.iter().copied().find(|victim| copies && *victim != DISKLESS);
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for index in 0..AGENTS {
                let (dice, stop) = (Dice::new(dice.roll()), &stop);
                scope.spawn(move || self.write_through(index, round, dice, stop));
            }
            let blows: Vec<_> = victims
                .into_iter()
                .map(|victim| {
                    let blow = match copies {
                        _ if original == Some(victim) => COPIES[dice.below(COPIES.len())],
                        true => BLOWS[dice.below(BESIDE_COPIES)],
                        false => BLOWS[dice.below(BLOWS.len())],
                    };
                    let mut dice = Dice::new(dice.roll());
                    scope.spawn(move || {
                        sleep(dice.millis(200, if self.soak { 10_000 } else { 2_000 }));
                        self.say(&format!("round {round}: n{victim}: {}", blow.0));
                        blow.1(self, victim, &mut dice);
                        self.say(&format!("round {round}: n{victim}: {} is over", blow.0));
                    })
                })
                .collect();
            for blow in blows {
                blow.join().expect("a fault that ends");
            }
            stop.store(true, Ordering::Relaxed);
        });
        let ended = Instant::now();
        for seat in &self.seats {
            seat.life.lock().unwrap().aged = false; // it will be equal to the others
            if let Some(code) = seat.ended() {
                let line = seat.last_log_line();
                self.fault(format!("round {round}: {} ended with {code:?}: {line}", seat.name));
                self.raise(seat, false);
            }
        }
        let state = self.settle(ended);
        let ops = std::mem::take(&mut *self.ops.lock().unwrap());
        self.marks.lock().unwrap().clear();
        for fault in faults(held, &ops, &state) {
            self.fault(format!("round {round}: {fault}"));
        }
        let taken = ops.iter().filter(|op| op.token.is_some()).count();
        let (all, keys, took) = (ops.len(), state.len(), ended.elapsed());
        let deleted = ops.iter().filter(|op| op.act == Act::Delete && op.token.is_some()).count();
        let counts = format!("{taken} of {all} writes acknowledged, {deleted} of them deletes");
        let kept = self.tombstones();
        self.say(&format!(
            "round {round}: {counts}, {keys} keys, deletes kept {kept:?}, {took:.1?}"
        ));
        state
    }

    /// Keeps writing through one agent: new keys, keys that all write, counters, and deletes.
    fn write_through(&self, index: usize, round: u64, mut dice: Dice, stop: &AtomicBool) {
        let seat = &self.seats[index];
        for number in 0.. {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let value = format!("{index}:{round}:{number}");
            let resting = seat.writing.lock().unwrap();
            let token = match dice.below(20) {
                0..6 => {
                    let key = format!("kv/own/{index}/{round}/{number}");
                    let token = self.ask(seat, &key, Act::Put(value), None);
                    let mut recent = self.recent.lock().unwrap();
                    recent.push_back(key);
                    if recent.len() > RECENT {
                        recent.pop_front();
                    }
                    token
                }
                6..8 => {
                    let key = format!("kv/shared/{}", dice.below(SHARED_KEYS));
                    self.ask(seat, &key, Act::Put(value), None)
                }
                8..10 => {
                    let key = format!("count/{}", dice.below(COUNTERS));
                    self.ask(seat, &key, Act::Add(1 + dice.below(9) as u64), None)
                }
                _ => self.delete_one(seat, &mut dice),
            };
            drop(resting);
            sleep(dice.millis(20, if token.is_some() { 60 } else { 200 }));
        }
    }

    /// Deletes a key that is there, of anybody.
    fn delete_one(&self, seat: &Seat, dice: &mut Dice) -> Option<Token> {
        let shared = format!("kv/shared/{}", dice.below(SHARED_KEYS));
        let key = {
            let mut recent = self.recent.lock().unwrap();
            let at = dice.below(recent.len() * 5 / 4 + 1);
            recent.remove(at).unwrap_or(shared)
        };
        let answer = try_request(&seat.http, "GET", &format!("/v1/tidings/kv/{key}"), b"").ok()?;
        if answer.status != 200 {
            if key.starts_with("kv/own/") {
                self.recent.lock().unwrap().push_back(key); // it may come yet
            }
            return None;
        }
        let value = text_of(&answer.json()[0]["Value"]);
        self.ask(seat, &key, Act::Delete, Some(value))
    }

    /// Asks for one write and notes it.
    fn ask(&self, seat: &Seat, key: &str, act: Act, saw: Option<String>) -> Option<Token> {
        let (before, at) = (seat.life.lock().unwrap().clone(), SystemTime::now());
        let path = format!("/v1/tidings/kv/{key}");
        let answer = match &act {
            Act::Put(value) => try_request(&seat.http, "PUT", &path, value.as_bytes()),
            Act::Delete => try_request(&seat.http, "DELETE", &path, b""),
            Act::Add(n) => {
                let asked = serde_json::json!({ "do": "add", "with": n }).to_string();
                try_request(&seat.http, "PATCH", &path, asked.as_bytes())
            }
        };
        let answered = answer.ok().filter(|answer| answer.status == 200);
        let token = answered.and_then(|answer| Token::read(&answer.json()));
        if let Some(token) = &token {
            let mut marks = self.marks.lock().unwrap();
            let mark = marks.entry(seat.ip.clone()).or_default().entry(token.writer.clone());
            let mark = mark.or_default();
            *mark = token.seq.max(*mark);
        }
        // Which process answered is uncertain if it was replaced meanwhile.
        let same = *seat.life.lock().unwrap() == before;
        let life =
            if same { before.name } else { format!("{} or later, {}", before.name, clock(at)) };
        let aged = before.aged || !same;
        let (key, saw) = (key.to_owned(), saw.filter(|_| same));
        let op = Op { key, act, life, aged, saw, at, token: token.clone() };
        self.ops.lock().unwrap().push(op);
        token
    }

    /// Waits until all agents have each other and hold the same, and returns it.
    fn settle(&self, since: Instant) -> State {
        let (mut late, mut restarted) = (false, false);
        loop {
            let looked = self.same_views().map(|()| since.elapsed());
            let found = looked.and_then(|equal| Ok((equal, self.same_entries()?)));
            let waited = since.elapsed();
            let difference = match found {
                Ok((equal, state)) => {
                    self.say(&format!("equal {equal:.1?} after the last fault"));
                    return state;
                }
                Err(difference) => difference,
            };
            if waited > EQUAL_WITHIN && !late {
                late = true;
                self.fault(format!("not equal {waited:.1?} after the last fault: {difference}"));
            }
            if waited > EQUAL_WITHIN * 6 && !restarted {
                restarted = true;
                self.fault(format!("never equal, all are started again: {difference}"));
                for seat in &self.seats {
                    self.end(seat);
                    self.raise(seat, false);
                }
            }
            assert!(waited < EQUAL_WITHIN * 12, "not equal after {waited:.1?}: {difference}");
            sleep(Duration::from_millis(100));
        }
    }

    /// Each agent sees all five alive, and their fingerprints of members and state are the same.
    fn same_views(&self) -> Result<(), String> {
        let mut first: Option<Vec<String>> = None;
        for seat in &self.seats {
            let view = view_of(seat).map_err(|what| format!("{}: {what}", seat.name))?;
            let others = first.get_or_insert_with(|| view.clone());
            let members = view.iter().filter(|line| line.starts_with("member ")).count();
            if members != AGENTS || *others != view {
                return Err(format!("n0 sees {others:?}, {} sees {view:?}", seat.name));
            }
        }
        Ok(())
    }

    /// Key by key, as fingerprints could be wrong.
    fn same_entries(&self) -> Result<State, String> {
        let mut first: Option<BTreeMap<String, Entry>> = None;
        for seat in &self.seats {
            let entries = entries_of(seat).ok_or_else(|| format!("{} lists no keys", seat.name))?;
            let Some(others) = &first else {
                first = Some(entries);
                continue;
            };
            let keys: BTreeSet<&String> = others.keys().chain(entries.keys()).collect();
            let mut differ = keys.into_iter().filter(|key| others.get(*key) != entries.get(*key));
            if let Some(key) = differ.next() {
                let (theirs, ours) = (others.get(key), entries.get(key));
                let more = differ.count();
                return Err(format!(
                    "{key} and {more} more: n0 {theirs:?}, {} {ours:?}",
                    seat.name
                ));
            }
        }
        let entries = first.expect("an agent");
        Ok(entries.into_iter().map(|(key, entry)| (key, entry.value)).collect())
    }

    /// How many deletes each agent keeps, and whom they wait for.
    fn tombstones(&self) -> Vec<String> {
        let of = |seat: &Seat| {
            let status = try_request(&seat.http, "GET", "/v1/tidings/status", b"");
            let kept = status.map(|status| status.json()["tombstones"].clone()).unwrap_or_default();
            format!("{} {}", kept["count"], kept["wait_for"])
        };
        self.seats.iter().map(of).collect()
    }

    /// Nothing of the faults keeps deletes from being garbage-collected.
    fn forgets_all_deletes(&self) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let left = self.tombstones();
            if left.iter().all(|left| left.starts_with("0 ")) {
                return;
            }
            if Instant::now() > deadline {
                return self
                    .fault(format!("deletes are kept {PATIENCE:?} after the end: {left:?}"));
            }
            sleep(Duration::from_millis(100));
        }
    }
}

#[derive(Debug, PartialEq)]
struct Entry {
    value: String,
    dot: String,
    stamp_ms: u64,
}

/// Live members and fingerprints, as lines; or why it is not ready.
fn view_of(seat: &Seat) -> Result<Vec<String>, String> {
    let get = |path: &str| try_request(&seat.http, "GET", path, b"").map_err(|e| e.to_string());
    let ready = get("/readyz")?;
    if ready.status != 200 {
        return Err(format!("not ready: {}", ready.text()));
    }
    let members = get("/v1/tidings/members")?.json();
    let alive = members.as_array().into_iter().flatten().filter(|m| m["status"] == "alive");
    let mut lines: Vec<String> = alive
        .map(|m| format!("member {} {} incarnation {}", m["name"], m["id"], m["incarnation"]))
        .collect();
    lines.push(get("/v1/tidings/status")?.json()["fingerprints"].to_string());
    Ok(lines)
}

fn entries_of(seat: &Seat) -> Option<BTreeMap<String, Entry>> {
    let mut all = BTreeMap::new();
    for keyspace in ["kv", "count"] {
        let path = format!("/v1/tidings/kv/{keyspace}/?recurse");
        let answer = try_request(&seat.http, "GET", &path, b"").ok()?;
        if answer.status == 404 {
            continue;
        }
        for entry in answer.json().as_array()? {
            let kept = Entry {
                value: text_of(&entry["Value"]),
                dot: entry["Dot"].to_string(),
                stamp_ms: entry["StampMs"].as_u64()?,
            };
            all.insert(format!("{keyspace}/{}", entry["Key"].as_str()?), kept);
        }
    }
    Some(all)
}

fn text_of(value: &Value) -> String {
    let bytes = BASE64_STANDARD.decode(value.as_str().unwrap_or("")).expect("base64");
    String::from_utf8(bytes).expect("text")
}
