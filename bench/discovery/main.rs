//! Measures service discovery with real agents on loopback: lookups, how fast a registration spreads,
//! and parked requests. `bench/discovery/run` builds and runs it; it uses the standard library only.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

fn main() {
    let mut args = std::env::args().skip(1);
    let tidings = args.next().expect("the path of the program `tidings`");
    let wanted: Vec<String> = args.collect();
    let runs: [(&str, fn(&str)); 3] =
        [("lookups", lookups), ("spread", spread), ("parked", parked)];
    for (name, run) in runs {
        if wanted.is_empty() || wanted.iter().any(|one| one == name) {
            run(&tidings);
        }
    }
}

/// Lookups at a fixed rate by one client. The agent has one core, and the client the other one. Both
/// run at top priority.
fn lookups(tidings: &str) {
    const RATE: u32 = 2000;
    const SECONDS: u32 = 2;
    const RUNS: usize = 5;
    let all = [Agent::start(tidings, "n1", None, Some("0"))];
    let [agent] = &all;
    for number in 0..200 {
        // DNS lists instances with the same address and port once.
        agent.register_as(&format!("service-{}", number % 50), &number.to_string(), 8000 + number);
    }
    pin(std::process::id(), "1");
    for process in [agent.process.id(), std::process::id()] {
        schedule(process, &["--rr", "1"]);
    }
    println!("\n## Latency\n\nAgent and client each have their own core, at top priority.");
    println!("Latency counts from a lookup's scheduled start.");
    println!(
        "\n| {RATE} lookups per second, 50 services with 4 instances | p50 | p99 | p99.9 | CPU per lookup | others used |"
    );
    println!("|---|--:|--:|--:|--:|--:|");
    let path = |number: u32| format!("/v1/health/service/service-{}?passing", number % 50);
    let mut client = Client::connect(agent.http);
    let mut http = |number: u32| assert!(client.get(&path(number)).body.len() > 100);
    let socket = resolver();
    let mut dns = |number: u32| {
        assert_eq!(ask(&socket, agent.dns, &format!("service-{}", number % 50), 33), 4);
    };
    for (name, lookup) in [("HTTP", &mut http as &mut dyn FnMut(u32)), ("DNS", &mut dns)] {
        let mut runs = Vec::new();
        for _ in 0..RUNS {
            let (others, before, begin) = (Others::start(&all), agent.cpu(), Instant::now());
            let mut times = Vec::new();
            for number in 0..RATE * SECONDS {
                let due = begin + number * Duration::from_secs(1) / RATE;
                wait_until(due);
                lookup(number);
                times.push(due.elapsed()); // a late request counts from when it was due
            }
            let cpu = (agent.cpu() - before) / (RATE * SECONDS);
            let row = format!("{} | {cpu:.1?} | {}", percentiles(&mut times), others.share(&all));
            runs.push((times[times.len() * 99 / 100], row));
        }
        runs.sort();
        println!("| {name}, best of {RUNS} runs by p99 | {} |", runs[0].1);
        println!("| {name}, median run | {} |", runs[RUNS / 2].1);
    }
    pin(std::process::id(), "0,1");
    schedule(std::process::id(), &["--other", "0"]);
}

/// How long a new service takes until all agents return it, over HTTP and DNS.
fn spread(tidings: &str) {
    const AGENTS: usize = 50;
    const SERVICES: usize = 200;
    const REGISTRATIONS: usize = 100;
    let first = Agent::start(tidings, "n1", None, None);
    let mut agents = vec![first];
    for number in 2..=AGENTS {
        agents.push(Agent::start(tidings, &format!("n{number}"), Some(agents[0].gossip), None));
    }
    for number in 0..SERVICES {
        agents[number % AGENTS].register(&format!("service-{number}"));
    }
    let last = format!("service-{}", SERVICES - 1);
    agents.iter().for_each(|agent| agent.wait_for(&last));
    let (socket, mut http, mut dns) = (resolver(), Vec::new(), Vec::new());
    let others = Others::start(&agents);
    for number in 0..REGISTRATIONS {
        let name = format!("new-{number}");
        let mut missing: Vec<usize> = (0..AGENTS).collect();
        let begin = Instant::now();
        agents[number * 7 % AGENTS].register(&name);
        while !missing.is_empty() {
            missing.retain(|at| ask(&socket, agents[*at].dns, &name, 33) == 0);
            assert!(begin.elapsed() < PATIENCE, "{name} is missing on {missing:?}");
        }
        dns.push(begin.elapsed());
        agents.iter().for_each(|agent| agent.wait_for(&name));
        http.push(begin.elapsed());
        std::thread::sleep(Duration::from_millis(50));
    }
    let others = others.share(&agents);
    println!("\n## Spread and failures");
    println!(
        "\n| {AGENTS} agents, {SERVICES} services; others used {others} | p50 | p99 | p99.9 |"
    );
    println!("|---|--:|--:|--:|");
    println!("| a new service is in DNS on all agents | {} |", percentiles(&mut dns));
    println!("| and over HTTP as well | {} |", percentiles(&mut http));
    halve(agents, SERVICES);
}

/// Kills half of the agents. The others must answer every query about the services that are left.
fn halve(mut agents: Vec<Agent>, services: usize) {
    let all = agents.len();
    agents.truncate(all / 2); // drops the others, which kills them
    let begin = Instant::now();
    let (socket, mut answers, mut settled) = (resolver(), 0, None);
    while begin.elapsed() < Duration::from_secs(20) {
        for (at, agent) in agents.iter().enumerate() {
            let (left, lost) = (answers % (all / 2), all / 2 + answers % (all / 2));
            let path = |service| format!("/v1/health/service/service-{service}?passing");
            let mut client = Client::connect(agent.http);
            assert!(client.get(&path(left)).body.len() > 2, "service-{left} on agent {at}");
            assert_eq!(ask(&socket, agent.dns, &format!("service-{left}"), 33), 1);
            if client.get(&path(lost)).body.len() > 2 {
                settled = None;
            } else {
                settled = settled.or(Some(begin.elapsed()));
            }
            answers += 1;
        }
    }
    let settled = settled.expect("lost services are critical");
    println!(
        "\n{} agents are killed. The others answer all {answers} queries over HTTP and as many over",
        all / 2
    );
    println!(
        "DNS in the next 20 s. After {settled:.1?}, none returns a service of a killed agent ({services} services)."
    );
    println!("A silent host closes no port: [the comparison with Serf](../cluster/results.md) has its times.");
}

/// Memory for requests that wait for a change, and which of them a change wakes.
fn parked(tidings: &str) {
    const REQUESTS: usize = 10_000;
    const SERVICES: usize = 100;
    let agent = Agent::start(tidings, "n1", None, None);
    for number in 0..SERVICES {
        agent.register(&format!("service-{number}"));
    }
    let mut client = Client::connect(agent.http);
    let before = agent.memory();
    let indexes: Vec<String> = (0..SERVICES)
        .map(|n| client.get(&format!("/v1/health/service/service-{n}")).index)
        .collect();
    let park = |number: usize| {
        let mut client = Client::connect(agent.http);
        let (name, index) = (number % SERVICES, &indexes[number % SERVICES]);
        client.send(&format!("/v1/health/service/service-{name}?wait=10m&index={index}"));
        client
    };
    let mut waiting: Vec<Client> = (0..REQUESTS).map(park).collect();
    std::thread::sleep(Duration::from_secs(2));
    let memory = agent.memory();
    let cpu = agent.cpu();
    for _ in 0..100 {
        agent.register("another");
        agent.deregister("another");
    }
    let cpu = (agent.cpu() - cpu) / 200;
    std::thread::sleep(Duration::from_secs(30)); // longer than any limit for idle connections
    let woken = waiting.iter().filter(|client| !client.is_waiting()).count();
    agent.deregister("service-0");
    std::thread::sleep(Duration::from_secs(2));
    let (theirs, others): (Vec<_>, Vec<_>) =
        waiting.iter_mut().enumerate().partition(|(number, _)| number % SERVICES == 0);
    let answered = theirs.iter().filter(|(_, client)| !client.is_waiting()).count();
    let wrong = others.iter().filter(|(_, client)| !client.is_waiting()).count();
    println!("\n## Blocking queries");
    println!("\n| {REQUESTS} parked requests for {SERVICES} services | |");
    println!("|---|--:|");
    println!("| memory of the agent | {memory} MB, {before} MB without them |");
    println!("| answered or closed after 200 changes of another service and 30 s | {woken} |");
    println!("| CPU time for each of these changes | {cpu:.0?} |");
    println!("| answered after a change of their service | {answered} of {} |", theirs.len());
    println!("| answered after it, of all others | {wrong} |");
}

struct Agent {
    process: Child,
    http: SocketAddr,
    gossip: SocketAddr,
    dns: SocketAddr,
}

impl Agent {
    fn start(tidings: &str, name: &str, join: Option<SocketAddr>, core: Option<&str>) -> Agent {
        let [http, gossip, dns] = [(); 3].map(|()| free_addr());
        let mut command = Command::new(tidings);
        command.args(["agent", "--name", name, "--http", &http.to_string()]);
        command.args(["--bind", &gossip.to_string(), "--dns", &dns.to_string()]);
        command.args(["--data-dir", "off"]);
        if let Some(join) = join {
            command.args(["--join", &join.to_string()]);
        }
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().expect("the agent starts");
        let agent = Agent { process, http, gossip, dns };
        if let Some(core) = core {
            pin(agent.process.id(), core);
        }
        let begin = Instant::now();
        while TcpStream::connect(http).is_err()
            || Client::connect(http).get("/readyz").status != 200
        {
            assert!(begin.elapsed() < PATIENCE, "{name} is not ready");
            std::thread::sleep(Duration::from_millis(20));
        }
        agent
    }

    fn register(&self, name: &str) {
        self.register_as(name, name, 8080);
    }

    fn register_as(&self, name: &str, id: &str, port: u16) {
        let body = format!(
            "{{\"Name\": \"{name}\", \"ID\": \"{id}\", \"Port\": {port}, \"Tags\": [\"v1\"]}}"
        );
        let answer = Client::connect(self.http).request("PUT", "/v1/agent/service/register", &body);
        assert_eq!(answer.status, 200, "{}", answer.body);
    }

    fn deregister(&self, name: &str) {
        let path = format!("/v1/agent/service/deregister/{name}");
        assert_eq!(Client::connect(self.http).request("PUT", &path, "").status, 200);
    }

    /// Waits with a blocking query until this agent returns the service.
    fn wait_for(&self, name: &str) {
        let (mut client, mut index) = (Client::connect(self.http), "0".to_owned());
        let begin = Instant::now();
        loop {
            let path = format!("/v1/health/service/{name}?passing&wait=10s&index={index}");
            let answer = client.get(&path);
            if answer.body.len() > 2 {
                return;
            }
            assert!(begin.elapsed() < PATIENCE, "{name} is missing");
            index = answer.index;
        }
    }

    fn cpu(&self) -> Duration {
        cpu_of(self.process.id())
    }

    /// In MB.
    fn memory(&self) -> u64 {
        let path = format!("/proc/{}/status", self.process.id());
        let text = std::fs::read_to_string(path).expect("a running agent");
        let line = text.lines().find(|line| line.starts_with("VmRSS")).expect("the memory");
        let kib: u64 =
            line.split_whitespace().nth(1).and_then(|n| n.parse().ok()).expect("a number");
        kib / 1000
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// One connection.
struct Client(BufReader<TcpStream>);

struct Answer {
    status: u16,
    index: String,
    body: String,
}

impl Client {
    fn connect(addr: SocketAddr) -> Client {
        let stream = TcpStream::connect(addr).expect("the agent listens");
        stream.set_nodelay(true).expect("a socket");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        Client(BufReader::with_capacity(1024, stream))
    }

    fn send(&mut self, path: &str) {
        let text = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        self.0.get_mut().write_all(text.as_bytes()).expect("an open connection");
    }

    fn get(&mut self, path: &str) -> Answer {
        self.send(path);
        self.answer()
    }

    fn request(&mut self, method: &str, path: &str, body: &str) -> Answer {
        let length = body.len();
        let text = format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        self.0.get_mut().write_all(text.as_bytes()).expect("an open connection");
        self.answer()
    }

    fn answer(&mut self) -> Answer {
        let (mut headers, mut line) = (BTreeMap::new(), String::new());
        self.0.read_line(&mut line).expect("an answer");
        let status = line.split(' ').nth(1).and_then(|n| n.parse().ok()).expect("a status");
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).expect("a header");
            let Some((name, value)) = line.split_once(':') else { break };
            headers.insert(name.to_lowercase(), value.trim().to_owned());
        }
        let length = headers.get("content-length").and_then(|n| n.parse().ok()).expect("a length");
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).expect("the body");
        let index = headers.remove("x-consul-index").unwrap_or_default();
        Answer { status, index, body: String::from_utf8(body).expect("text") }
    }

    /// Whether the request has no answer yet, and the connection is open.
    fn is_waiting(&self) -> bool {
        let stream = self.0.get_ref();
        stream.set_nonblocking(true).expect("a socket");
        let arrived = stream.peek(&mut [0]);
        stream.set_nonblocking(false).expect("a socket");
        arrived.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    }
}

fn resolver() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
    socket
}

/// The number of answers to a DNS query.
fn ask(socket: &UdpSocket, server: SocketAddr, service: &str, kind: u16) -> u16 {
    let mut query = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in [service, "service", "consul", ""] {
        query.push(label.len() as u8);
        query.extend(label.as_bytes());
    }
    query.extend([kind.to_be_bytes(), [0, 1]].concat());
    socket.send_to(&query, server).expect("a socket");
    let mut reply = [0; 1500];
    let (size, _) = socket.recv_from(&mut reply).expect("a reply");
    assert!(size > 12 && reply[..2] == query[..2]);
    u16::from_be_bytes([reply[6], reply[7]])
}

fn free_addr() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.local_addr().expect("an address")
}

fn pin(process: u32, cores: &str) {
    let command = ["-a", "-c", "-p", cores, &process.to_string()].map(str::to_owned);
    let pinned = Command::new("taskset").args(command).stdout(Stdio::null()).status();
    assert!(pinned.expect("taskset runs").success());
}

/// Gives a process top priority, as if it had its core to itself. Needs root.
fn schedule(process: u32, how: &[&str]) {
    let mut command = Command::new("chrt");
    command.args(["--all-tasks", "--pid"]).args(how).arg(process.to_string());
    let done = command.stdout(Stdio::null()).status();
    assert!(done.expect("chrt runs").success(), "expected root");
}

/// Sleeps until shortly before the deadline.
fn wait_until(due: Instant) {
    let left = due.saturating_duration_since(Instant::now());
    std::thread::sleep(left.saturating_sub(Duration::from_micros(150)));
    while Instant::now() < due {
        std::hint::spin_loop();
    }
}

fn percentiles(times: &mut [Duration]) -> String {
    times.sort_unstable();
    let at = |part: f64| times[((times.len() as f64 * part) as usize).min(times.len() - 1)];
    format!("{:.2?} | {:.2?} | {:.2?}", at(0.5), at(0.99), at(0.999))
}

/// CPU time of all threads of a process.
fn cpu_of(process: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).expect("a running process");
    let read = |thread: std::io::Result<std::fs::DirEntry>| {
        let text = std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        text.split(' ').next()?.parse::<u64>().ok()
    };
    Duration::from_nanos(threads.filter_map(read).sum())
}

/// Measures which part of the machine other programs use, because they make all times longer.
struct Others {
    begin: Instant,
    machine: Duration,
    own: Duration,
}

impl Others {
    fn start(agents: &[Agent]) -> Others {
        let own = agents.iter().map(Agent::cpu).sum::<Duration>() + cpu_of(std::process::id());
        Others { begin: Instant::now(), machine: busy(), own }
    }

    fn share(&self, agents: &[Agent]) -> String {
        let now = Others::start(agents);
        let used = (now.machine - self.machine).saturating_sub(now.own - self.own);
        let counters = std::fs::read_to_string("/proc/stat").expect("the counters of Linux");
        let cores = counters.lines().filter(|line| line.starts_with("cpu")).count() as f64 - 1.0;
        format!("{:.0} %", 100.0 * used.as_secs_f64() / self.begin.elapsed().as_secs_f64() / cores)
    }
}

/// The time that all cores have worked.
fn busy() -> Duration {
    let text = std::fs::read_to_string("/proc/stat").expect("the counters of Linux");
    let first = text.lines().next().expect("the sum of all cores");
    let ticks: Vec<u64> = first.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let [user, nice, system, _idle, _io, irq, softirq, steal, ..] = ticks[..] else {
        panic!("{first}")
    };
    Duration::from_millis(10 * (user + nice + system + irq + softirq + steal))
}
