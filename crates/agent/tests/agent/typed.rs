//! Files and variables as people save and type them give the same result as clean ones.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::{Agent, one_line_failure, run, tidings};

/// A text with a byte order mark in each encoding, with each kind of line ends.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let text = |end| format!("\u{feff}{}", text.replace('\n', end));
    vec![
        text("\r\n").into_bytes(),
        text("\r").into_bytes(),
        text("\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        text("\n").encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ]
}

fn write(dir: &Path, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = dir.join(name);
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
    path.to_str().unwrap().to_owned()
}

fn printed(command: &mut Command) -> String {
    command.env("XDG_STATE_HOME", "/state"); // so that all show the same default `data_dir`
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The lines `key=value` of `config show`.
fn settings(variables: &[(&str, &str)], flags: &[&str]) -> Vec<String> {
    let mut command = tidings();
    command.envs(variables.iter().copied()).args(["config", "show", "--json"]).args(flags);
    let rows: Vec<Value> = serde_json::from_str(&printed(&mut command)).unwrap();
    let line = |row: &Value| Some(format!("{}={}", row["key"].as_str()?, row["value"].as_str()?));
    rows.iter().map(|row| line(row).unwrap()).collect()
}

#[test]
fn a_settings_file_ignores_its_encoding_and_the_case_of_words() {
    let dir = tempfile::tempdir().unwrap();
    let read = |content: &[u8]| settings(&[], &["--config", &write(dir.path(), "a.toml", content)]);
    let clean = read(
        b"name = 'Web'\nlog_level = 'warn'\nprofile = 'wan'\ndns = 'off'\n[tags]\nRole = ' Web'\n\
          [gossip]\ntick = '50ms'\nzones = 'EU,us'\n[keyspace.App]\nkind = 'lww'\n",
    );
    for kept in ["name=Web", "tags.Role= Web", "gossip.zones=EU,us", "log_level=warn"] {
        assert!(clean.contains(&kept.to_owned()), "{kept}: {clean:?}");
    }
    let typed = "Name = 'Web'\nLOG_LEVEL = 'WARN'\nprofile = ' Wan '\ndns = 'Off'\n[Tags]\n\
        Role = ' Web'\n[GOSSIP]\nTick = '50MS '\nzones = 'EU, us'\n[Keyspace.App]\nKind = 'LWW'\n";
    saved(typed).iter().for_each(|file| assert_eq!(read(file), clean));
    for (content, expected) in [
        (&b"name = 'a'\nName = 'b'"[..], "a.toml:2: name and Name are the same setting"),
        (b"\nname = 'gr\xf6\xdfe'", "line 2 is neither UTF-8 nor UTF-16"),
    ] {
        let output = run(&["config", "show", "--config", &write(dir.path(), "a.toml", content)]);
        assert!(one_line_failure(&output, 2).contains(expected), "{output:?}");
    }
}

#[test]
fn variables_and_flags_ignore_stray_spaces_and_the_case_of_words() {
    let table = [
        ("TIDINGS_NAME", "Web", "Web\r"),
        ("TIDINGS_TAGS", "role=Web,rack=r 1", " role=Web , rack = r 1, \r"),
        ("TIDINGS_LOG_LEVEL", "debug", "DEBUG\r"),
        ("TIDINGS_PLAINTEXT", "true", "True"),
        ("TIDINGS_BIND", "127.0.0.1:1", " 127.0.0.1:1 "),
        ("TIDINGS_SERVICES", "/etc/Services", "/etc/Services\r"),
        ("TIDINGS_GOSSIP_DETECTOR", "phi-akka", "Phi-Akka"),
    ];
    let clean = settings(&table.map(|(name, clean, _)| (name, clean)), &["--tag", "a=b"]);
    assert!(clean.contains(&"tags.rack=r 1".to_owned()), "{clean:?}");
    assert_eq!(settings(&table.map(|(name, _, typed)| (name, typed)), &["--tag", " a = b"]), clean);
}

#[test]
fn a_name_or_a_directory_that_has_spaces_keeps_them() {
    let dir = tempfile::tempdir().unwrap();
    let data = format!("{}/data ", dir.path().display());
    fs::create_dir(&data).unwrap();
    let shown = settings(&[("TIDINGS_DATA_DIR", &data)], &["--cluster", "Prod "]);
    assert!(shown.contains(&format!("data_dir={data}")), "{shown:?}");
    assert!(shown.contains(&"cluster=Prod ".to_owned()), "{shown:?}");
}

#[test]
fn a_file_of_tokens_ignores_its_encoding_and_a_token_keeps_its_case() {
    let (dir, token) = (tempfile::tempdir().unwrap(), "Abcdefghijklmnopqrstuvwxyz0123456789");
    for file in saved(&format!("# ours\n Write  {token} \n")) {
        let agent = Agent::start("a", &["--http-tokens", &write(dir.path(), "tokens", file)]);
        let works = |token: &str| {
            let mut command = tidings();
            command.env("TIDINGS_HTTP_ADDR", format!(" HTTP://{}\r", agent.http));
            command.env("TIDINGS_TOKEN", token).arg("members").output().unwrap().status.success()
        };
        assert!(works(&format!("{token}\r\n")) && !works(&token.to_lowercase()));
    }
}

#[test]
fn exports_snapshots_and_sessions_ignore_their_encoding() {
    let (dir, agent) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    agent.wait_until_ready();
    let ask = |args: &[&str]| printed(tidings().args(["--http-addr", &agent.http]).args(args));
    let session = write(dir.path(), "session", "");
    ask(&["kv", "put", "Größe", "a\r\nb ", "--session", &session]);
    let (export, snapshot) = (ask(&["kv", "export"]), ask(&["kv", "backup", "-"]));
    for (command, text) in [(["kv", "import"], export), (["kv", "restore"], snapshot)] {
        for file in saved(&text) {
            ask(&["kv", "put", "Größe", "other"]);
            ask(&[command[0], command[1], &write(dir.path(), "file", file)]);
            assert_eq!(ask(&["kv", "get", "Größe"]), "a\r\nb ");
        }
    }
    for file in saved(&fs::read_to_string(&session).unwrap()) {
        let session = write(dir.path(), "session", file);
        assert_eq!(ask(&["kv", "get", "Größe", "--session", &session]), "a\r\nb ");
    }
}

#[test]
fn a_scenario_ignores_its_encoding_and_the_case_of_words() {
    let dir = tempfile::tempdir().unwrap();
    let trace = |content: &[u8]| {
        let file = write(dir.path(), "s.toml", content);
        let lines = printed(tidings().args(["sim", "run", "--json", &file]));
        let last: Value = serde_json::from_str(lines.lines().last().unwrap()).unwrap();
        last["summary"]["trace_hash"].as_str().unwrap().to_owned()
    };
    let clean =
        trace(b"nodes = 3\nprofile = 'local'\nduration = '2s'\nsettings.detector = 'phi'\n");
    let typed = "nodes = 3\nprofile = 'LOCAL'\nduration = ' 2s'\nsettings.detector = 'Phi '\n";
    saved(typed).iter().for_each(|file| assert_eq!(trace(file), clean));
}
