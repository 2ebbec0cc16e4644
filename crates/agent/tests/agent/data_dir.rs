//! Tests the data directory that an agent has by default, and the tags that it keeps there.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Agent, eventually, free_address, one_line_failure, skip, tidings_at_home};

const PORTS: [&str; 6] = ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--dns", "off"];
const TAGS: &str = "/v1/tidings/tags";

/// The home directory of a user, in which the commands run.
struct Home(TempDir);

impl Home {
    fn new() -> Home {
        Home(TempDir::new().unwrap())
    }

    fn path(&self, below: &str) -> PathBuf {
        self.0.path().join(below)
    }

    /// That of the agent `a`.
    fn data_dir(&self) -> PathBuf {
        self.path(".local/state/tidings/tidings/a")
    }

    fn command(&self) -> Command {
        let mut command = tidings_at_home(self.0.path());
        command.current_dir(self.0.path());
        command
    }

    fn start(&self, flags: &[&str]) -> Agent {
        let agent = Agent::start_by(self.command(), "a", flags);
        agent.wait_until_ready();
        agent
    }

    fn configure(&self, text: &str) {
        fs::write(self.path("agent.toml"), text).unwrap();
    }

    fn start_configured(&self) -> Agent {
        self.start(&["--config", "agent.toml"])
    }

    fn fail_to_start(&self, flags: &[&str]) -> Output {
        let mut command = self.command();
        command.args(["agent", "--name", "a", "--log-level", "off"]).args(PORTS).args(flags);
        command.output().unwrap()
    }
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names =
        Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.sort_unstable();
    names
}

fn write(agent: &Agent, path: &str, body: &str) {
    let answer = agent.put(path, body.as_bytes());
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
}

fn tags(agent: &Agent) -> Value {
    agent.get(TAGS).json()
}

#[test]
fn a_lone_plain_agent_keeps_every_acknowledged_key_service_and_tag() {
    let home = Home::new();
    let (usual, other) = (free_address(), free_address());
    let mut agent = home.start(&["--bind", &usual]);

    let log = agent.log();
    assert!(log.lines().next().unwrap().ends_with(home.data_dir().to_str().unwrap()), "{log}");
    for folder in home.data_dir().ancestors().take(3) {
        assert_eq!(fs::metadata(folder).unwrap().permissions().mode() & 0o777, 0o700);
    }

    let ends = [("KILL", &usual), ("KILL", &usual), ("KILL", &other), ("TERM", &usual)];
    for (round, (signal, next_address)) in ends.into_iter().enumerate() {
        let mut writes = [
            (format!("/v1/kv/k{round}"), "v".to_owned()),
            ("/v1/agent/service/register".to_owned(), format!(r#"{{"name":"s{round}"}}"#)),
            (TAGS.to_owned(), format!(r#"{{"t{round}":"v"}}"#)),
        ];
        // Each kind is once the last before a kill.
        writes.rotate_left(round % 3);
        writes.iter().for_each(|(path, body)| write(&agent, path, body));
        match signal {
            "KILL" => agent.kill(),
            _ => agent.signal(signal),
        }
        agent.wait();

        agent = home.start(&["--bind", next_address]);
        for round in 0..=round {
            assert_eq!(agent.get(&format!("/v1/kv/k{round}?raw")).text(), "v");
            assert_eq!(tags(&agent)[format!("t{round}")], "v");
            eventually("the service is offered once", || {
                let found = agent.get(&format!("/v1/health/service/s{round}?passing")).json();
                (found.as_array()?.len() == 1).then_some(())
            });
        }
    }
}

#[test]
fn off_keeps_nothing_in_a_file_a_flag_or_a_variable() {
    let home = Home::new();
    home.configure("data_dir = 'off'");

    for flags in [&["--config", "agent.toml"][..], &["--data-dir", "off"], &[]] {
        let mut command = home.command();
        command.envs(flags.is_empty().then_some(("TIDINGS_DATA_DIR", "Off ")));
        let agent = Agent::start_by(command, "a", flags);
        agent.wait_until_ready();

        write(&agent, "/v1/kv/k", "v");
        write(&agent, TAGS, r#"{"role":"web"}"#);
        assert_eq!(agent.get("/v1/tidings/status").json()["data_dir"], Value::Null);
        assert_eq!(names_in(home.0.path()), ["agent.toml"], "{flags:?}");
    }
}

#[test]
fn commands_show_the_directory_and_create_nothing() {
    let home = Home::new();
    home.configure("name = 'a'");

    let validated = home.command().args(["validate", "agent.toml"]).output().unwrap();
    assert!(validated.status.success(), "{validated:?}");

    let mut show = home.command();
    show.args(["config", "show", "--config", "agent.toml"]).env("XDG_STATE_HOME", home.path("x"));
    let shown = String::from_utf8(show.output().unwrap().stdout).unwrap();
    assert!(shown.contains(home.path("x/tidings/tidings/a").to_str().unwrap()), "{shown}");
    assert_eq!(names_in(home.0.path()), ["agent.toml"]);
}

#[test]
fn no_name_leaves_the_folder_or_shares_one() {
    let home = Home::new();
    let names = [("..", ".."), ("a/b", "c"), ("a", "b/c"), ("a", "b%2Fc"), ("a", &"é".repeat(64))];
    let _running =
        names.map(|(cluster, name)| Agent::start_by(home.command(), name, &["--cluster", cluster]));

    assert_eq!(names_in(&home.path(".local/state")), ["tidings"]);
    assert_eq!(names_in(&home.path(".local/state/tidings")), ["%2E.", "a", "a%2Fb"]);
    assert_eq!(names_in(&home.path(".local/state/tidings/a")).len(), 3);
}

#[test]
fn a_user_without_a_home_can_name_the_folder_of_its_state() {
    if !Command::new("unshare").args(["--user", "true"]).status().unwrap().success() {
        return skip("no user namespaces");
    }
    let state = TempDir::new().unwrap();
    let mut command = Command::new("unshare");
    command.args(["--map-user=54321", env!("CARGO_BIN_EXE_tidings")]);
    command.env_remove("HOME").env("XDG_STATE_HOME", state.path());

    Agent::start_by(command, "a", &[]).wait_until_ready();
    assert!(state.path().join("tidings/tidings/a").is_dir());
}

#[test]
fn a_directory_that_cannot_be_had_is_refused_with_the_remedies() {
    let home = Home::new();
    fs::write(home.path(".local"), "a file").unwrap();
    let line = one_line_failure(&home.fail_to_start(&[]), 1);
    for part in [home.data_dir().to_str().unwrap(), "--data-dir DIR", "--data-dir off"] {
        assert!(line.contains(part), "{line}");
    }

    fs::remove_file(home.path(".local")).unwrap();
    let _first = home.start(&[]);
    let line = one_line_failure(&home.fail_to_start(&[]), 1);
    assert!(line.contains("in use") && line.contains("--name"), "{line}");
}

#[test]
fn voters_members_of_the_store_and_gateways_need_a_chosen_directory() {
    let home = Home::new();
    for role in ["--voter", "--store", "--wan=127.0.0.1:0"] {
        for flags in [&[role][..], &[role, "--data-dir", "off"]] {
            let line = one_line_failure(&home.fail_to_start(flags), 2);
            assert!(line.contains("--data-dir DIR"), "{flags:?}: {line}");
        }
    }
    assert!(names_in(home.0.path()).is_empty());
}

#[test]
fn a_changed_tag_holds_until_the_settings_change_it_at_a_reload_or_a_restart() {
    const BEFORE: &str =
        "[tags]\nsame = '1'\nchanged = '1'\nremoved = '1'\nunset = '1'\nback = '1'";
    const AFTER: &str = "[tags]\nsame = '1'\nchanged = '2'\nadded = '2'\nunset = '1'\nback = '2'";
    const COMMAND: &str =
        r#"{"same":"x", "changed":"x", "removed":"x", "added":"x", "own":"x", "back":null}"#;

    for reloads in [true, false] {
        let home = Home::new();
        let apply = |agent: &mut Agent, settings| {
            home.configure(settings);
            if reloads {
                write(agent, "/v1/tidings/reload", "");
            } else {
                agent.kill();
                *agent = home.start_configured();
            }
            tags(agent)
        };
        home.configure(BEFORE);
        let mut agent = home.start_configured();
        write(&agent, TAGS, COMMAND);
        assert_eq!(agent.request("DELETE", &format!("{TAGS}/unset"), b"").status, 200);

        let changed =
            json!({"same": "x", "changed": "x", "removed": "x", "added": "x", "own": "x"});
        assert_eq!(apply(&mut agent, BEFORE), changed);

        let after = json!({"same": "x", "changed": "2", "added": "2", "own": "x", "back": "2"});
        assert_eq!(apply(&mut agent, AFTER), after);

        // What the settings have replaced does not return with the earlier settings.
        agent.kill();
        home.configure(BEFORE);
        let last = json!({"same": "x", "changed": "1", "removed": "1", "own": "x", "back": "1"});
        assert_eq!(tags(&home.start_configured()), last);
    }
}

#[test]
fn a_tag_is_acknowledged_only_when_it_is_on_disk() {
    let home = Home::new();
    let mut agent = home.start(&[]);
    let obstacle = home.data_dir().join("tags.json.new");

    fs::create_dir(&obstacle).unwrap();
    for _attempt in 0..2 {
        let answer = agent.put(TAGS, br#"{"role":"web"}"#);
        assert!(answer.status == 503 && answer.text().contains("tags.json"), "{}", answer.text());
    }

    fs::remove_dir(&obstacle).unwrap();
    write(&agent, TAGS, r#"{"role":"web"}"#);
    assert_eq!(agent.put(TAGS, br#"{".reserved":"x"}"#).status, 400);
    agent.kill();
    assert_eq!(tags(&home.start(&[])), json!({"role": "web"}));
}

#[test]
fn kept_tags_that_prevent_a_start_are_named_and_left_unchanged() {
    let home = Home::new();
    let file = home.data_dir().join("tags.json");
    let is_named = |text: &str| text.contains(&format!("delete {}", file.display()));
    let mut agent = home.start(&[]);
    write(&agent, TAGS, r#"{"zone":"eu"}"#);
    let kept = fs::read(&file).unwrap();

    fs::write(&file, "{").unwrap();
    let answer = agent.get("/v1/tidings/can-stop").json();
    assert!(is_named(&answer["reasons"].to_string()), "{answer}");
    agent.kill();
    let line = one_line_failure(&home.fail_to_start(&[]), 1);
    assert!(is_named(&line), "{line}");
    assert_eq!(fs::read(&file).unwrap(), b"{");

    fs::write(&file, &kept).unwrap();
    home.configure("[gossip]\nzones = 'us,asia'");
    let line = one_line_failure(&home.fail_to_start(&["--config", "agent.toml"]), 2);
    assert!(line.contains("zone") && is_named(&line), "{line}");
    assert_eq!(fs::read(&file).unwrap(), kept);
}
