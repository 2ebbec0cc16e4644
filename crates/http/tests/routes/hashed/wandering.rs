//! Watchers change agents at random while these are cut off, restart and have wrong clocks.
//!
//! Each agent writes only its own key and instance, so the acknowledged requests alone say what
//! the watchers must have in the end. Every fourth cluster requires signatures.

use std::collections::BTreeMap;
use std::time::SystemTime;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tidings::signatures::{Authority, Terms};
use tidings_sweep::{seeds, sized};

use super::{NAMES, PREFIX, SECOND, SETTING, agreed};
use crate::support::{Agent, Dice, Pending, sleep};

const AGENTS: [&str; 3] = ["a", "b", "c"];
const PASSING: &str = "health/service/web?passing";
const STEPS: usize = 24;
const CALM_SECONDS_MAX: usize = 300;

/// A digit for each agent: the value of its key, or the port of its instance.
type Digits = BTreeMap<String, String>;
/// Whether a watcher looks at an answer, from the index of that and its own.
type IsNew = fn(u64, u64) -> bool;

#[test]
fn a_watcher_that_changes_agents_ends_with_the_current_data() {
    for seed in seeds(sized(2, 6, 2000)) {
        println!("SEEDS={seed}..{}", seed + 1);
        assert_eq!(run(seed, |new, known| new != known), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_planted_watcher_that_expects_rising_indexes_is_found() {
    assert!((1..20).any(|seed| run(seed, |new, known| new > known).is_err()));
}

fn run(seed: u64, is_new: IsNew) -> Result<(), String> {
    let mut scene = Scene::new(seed, is_new);
    for _ in 0..STEPS {
        if scene.dice.one_in(3) {
            scene.disturb();
        } else {
            scene.write();
        }
        sleep(SECOND / 100 * [0, 1, 30, 300][scene.dice.below(4)]);
        scene.watch();
    }

    scene.agents[0].network().heal();
    let mut calm = 0;
    for _ in 0..CALM_SECONDS_MAX {
        sleep(SECOND);
        scene.watch();
        calm = if scene.unsettled().is_none() { calm + 1 } else { 0 };
        if calm == 3 {
            return scene.judge();
        }
    }
    panic!("seed {seed}: the agents never settle: {:?}", scene.unsettled());
}

struct Scene {
    watchers: [Wanderer; 3],
    agents: Vec<Agent>,
    keys: Digits,
    ports: Digits,
    dice: Dice,
    is_new: IsNew,
    is_signed: bool,
    dir: tempfile::TempDir,
}

#[derive(Default)]
struct Wanderer {
    path: &'static str,
    index: u64,
    seen: Digits,
    /// With the place of its agent.
    request: Option<(usize, Pending)>,
}

impl Scene {
    fn new(seed: u64, is_new: IsNew) -> Scene {
        let mut scene = Scene {
            watchers: [PREFIX, PASSING, NAMES].map(|path| Wanderer { path, ..Wanderer::default() }),
            agents: Vec::new(),
            keys: Digits::new(),
            ports: Digits::new(),
            dice: Dice::new(seed),
            is_new,
            is_signed: seed.is_multiple_of(4),
            dir: tempfile::tempdir().unwrap(),
        };

        let path = |name: &str| scene.dir.path().join(name);
        std::fs::write(path("settings"), SETTING).unwrap();
        if scene.is_signed {
            tidings::keyring::add_key(&path("keyring"), "").unwrap();
            let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
            let day_before_network = SystemTime::UNIX_EPOCH + 1_893_369_600 * SECOND;
            for name in AGENTS {
                let terms = Terms::new(name).issued_at(day_before_network).service("web");
                authority.issue(&terms, &path(name)).unwrap();
            }
        }

        scene.agents = AGENTS.map(|name| scene.start(name)).into();
        scene.agents.iter().for_each(Agent::wait_until_ready);
        scene
    }

    fn start(&self, name: &str) -> Agent {
        let dir = self.dir.path().display();
        std::fs::create_dir_all(format!("{dir}/{name}.data")).unwrap();
        let mut flags =
            format!("--config {dir}/settings --data-dir {dir}/{name}.data --join a:7946");
        if self.is_signed {
            flags += &format!(
                " --signatures require --certificate {dir}/{name} --keyring {dir}/keyring \
                 --authorities {dir}/authorities"
            );
        }
        Agent::start(name, &Vec::from_iter(flags.split(' ')))
    }

    fn disturb(&mut self) {
        let at = self.dice.below(AGENTS.len());
        let network = self.agents[at].network();
        match self.dice.below(5) {
            0 => network.partition([AGENTS[at]]),
            1 => network.cut_link(AGENTS[at], AGENTS[(at + 1) % AGENTS.len()]),
            2 => network.heal(),
            3 => network
                .set_clock_error(AGENTS[at], [-20_000, -2000, 2000, 20_000][self.dice.below(4)]),
            _ => {
                println!("{} restarts", AGENTS[at]);
                for watcher in &mut self.watchers {
                    watcher.request.take_if(|(asked, _)| *asked == at);
                }
                self.agents[at].kill();
                self.agents[at] = self.start(AGENTS[at]);
            }
        }
    }

    /// With so few values, earlier states often return.
    fn write(&mut self) {
        let at = self.dice.below(AGENTS.len());
        let agent = &self.agents[at];
        let name = AGENTS[at];
        let digit = self.dice.below(3);
        let key = format!("/v1/kv/app/{name}");
        let service = json!({ "Name": "web", "Port": digit, "Tags": [format!("{name}={digit}")] });
        let (written, answer) = match (self.dice.one_in(2), digit) {
            (true, 0) => (&mut self.keys, agent.request("DELETE", &key, b"")),
            (true, _) => (&mut self.keys, agent.put(&key, digit.to_string().as_bytes())),
            (false, 0) => (&mut self.ports, agent.put("/v1/agent/service/deregister/web", b"")),
            (false, _) => (
                &mut self.ports,
                agent.put("/v1/agent/service/register", service.to_string().as_bytes()),
            ),
        };

        println!("{name} writes {digit}: {} {}", answer.status, answer.text());
        match (answer.status, digit) {
            (200, 0) => drop(written.remove(name)),
            (200, _) => drop(written.insert(name.to_owned(), digit.to_string())),
            (status, _) => assert!(matches!(status, 404 | 503), "{status} {}", answer.text()),
        }
    }

    fn watch(&mut self) {
        for watcher in &mut self.watchers {
            if let Some((_, pending)) =
                watcher.request.take_if(|(_, pending)| pending.is_answered())
            {
                let answer = pending.answer();
                assert!(matches!(answer.status, 200 | 404 | 500 | 503), "{}", answer.text());
                if answer.status < 500 && (self.is_new)(answer.index(), watcher.index) {
                    watcher.index = answer.index();
                    watcher.seen = digits_in(watcher.path, &answer.body);
                }
            }

            if watcher.request.is_none() {
                let at = self.dice.below(AGENTS.len());
                // The long wait outlasts the run, so no timeout hides a change that woke nobody.
                let wait = ["500ms", "10m"][self.dice.below(2)];
                let target = format!("/v1/{}&index={}&wait={wait}", watcher.path, watcher.index);
                watcher.request = Some((at, self.agents[at].begin("GET", &target, b"")));
            }
        }
    }

    fn expected(&self, path: &str) -> &Digits {
        if path == PREFIX { &self.keys } else { &self.ports }
    }

    /// An answer that differs from what the clients have written.
    fn unsettled(&self) -> Option<String> {
        self.agents.iter().zip(AGENTS).find_map(|(agent, name)| {
            [PASSING, PREFIX, NAMES].iter().find_map(|path| {
                let answer = agent.get(&format!("/v1/{path}"));
                let expected = self.expected(path);
                let is_current = answer.header("x-consul-knownleader") == Some("true")
                    && digits_in(path, &answer.body) == *expected;
                (!is_current)
                    .then(|| format!("{name} {path}: {}: expected {expected:?}", answer.text()))
            })
        })
    }

    fn judge(&self) -> Result<(), String> {
        for Wanderer { path, index, seen, .. } in &self.watchers {
            if seen != self.expected(path) {
                return Err(format!("{path}: {seen:?}: expected {:?}", self.expected(path)));
            }
            if *index != agreed(&self.agents, path) {
                return Err(format!("{path}: the index {index} is outdated"));
            }
        }
        Ok(())
    }
}

fn digits_in(path: &str, body: &[u8]) -> Digits {
    let found: Value =
        if body.is_empty() { Value::Null } else { serde_json::from_slice(body).unwrap() };
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let items = if path == NAMES { &found["web"] } else { &found };
    let pair = |item: &Value| match path {
        PREFIX => {
            let value = BASE64_STANDARD.decode(text(&item["Value"])).unwrap();
            (text(&item["Key"]).replace("app/", ""), String::from_utf8(value).unwrap())
        }
        PASSING => (text(&item["Node"]["Node"]), item["Service"]["Port"].to_string()),
        _ => text(item).split_once('=').map(|(name, digit)| (name.into(), digit.into())).unwrap(),
    };
    items.as_array().into_iter().flatten().map(pair).collect()
}
