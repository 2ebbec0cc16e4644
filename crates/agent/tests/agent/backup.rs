//! Snapshots, exports and imports, and the deletes that they undo.

use std::fs;
use std::io::Write;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;
use tidings_server::backup::file::{LINE_BYTES_MAX, Writer};

use crate::support::{Agent, eventually, free_address, one_line_failure, run, skip, tidings};
use crate::voters::Voters;

/// Commands that create every kind of record. Two keys are older than their policies.
const EVERYTHING: [&str; 21] = [
    "kv put app/color green",
    "kv update hits add 7",
    "kv update zero add 0",
    "kv update tags insert a",
    "kv update tags insert b",
    "kv update on enable",
    "kv update most raise 5",
    "kv update least lower 5",
    "kv update owner assign ann",
    "kv update user add 2 --field visits",
    "kv update user insert x --field visits",
    "kv put old forever --keyspace cache",
    "keyspace set cache --ttl 1h --consistency causal",
    "kv put old plain --keyspace counts",
    "keyspace set counts --kind counter",
    "keyspace set unused --mode pull",
    "flag set limit 1 --type integer",
    "flag stage limit 2 --percent 10 --zone eu",
    "flag set theme light",
    "flag stage theme broken",
    "flag alarm theme errors",
];

/// What `EVERYTHING` gave in the first version of the format. Every later release has to read it.
const VERSION_1: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/backup/version-1");

#[test]
fn a_snapshot_of_version_1_restores_every_kind_of_record_in_a_new_cluster() {
    let (old, new) = (Site::filled(), Site::start("b", &["--cluster", "other"]));
    let mut flags = new.agent.watch("?types=flag");
    flags.line();
    fs::copy(VERSION_1, new.dir.path().join("file")).unwrap();
    new.ok("kv restore file");
    old.ok("flag rollback theme"); // what becomes of a stopped stage
    assert_eq!(new.content(), old.content());
    for read in ["kv export", "flag get theme"] {
        assert_eq!(new.ok(read), old.ok(read));
    }
    // The further columns have the sizes and the writers.
    let declaration = |line: &str| Vec::from_iter(line.split_whitespace().take(7)).join(" ");
    let declared = |site: &Site| Vec::from_iter(site.ok("keyspace list").lines().map(declaration));
    assert_eq!(declared(&new), declared(&old));
    assert_eq!(new.ok("kv get owner"), r#"["ann","bob"]"#);
    new.ok("flag set last done");
    let mut changes = (0..10).map(|_| flags.line()).take_while(|line| !line.contains("done"));
    assert!(changes.all(|line| !line.contains("broken")), "a stopped stage never runs");
}

#[test]
fn a_merging_value_of_any_size_leaves_the_rest_of_its_snapshot_usable() {
    let mut file = Vec::new();
    let mut writer = Writer::default();
    for (key, element) in [("huge", "x".repeat(LINE_BYTES_MAX)), ("small", "y".to_owned())] {
        let record =
            json!({"merging": {"keyspace": "kv", "key": key, "value": {"set": [element]}}});
        writer.record(&serde_json::from_value(record).unwrap(), &mut file).unwrap();
    }
    writer.finish(&mut file).unwrap();

    let site = Site::start("a", &[]);
    site.write(str::from_utf8(&file).unwrap());
    let output = site.run("kv restore file");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("huge"), "{output:?}");
    assert_eq!(site.ok("kv get small"), r#"["y"]"#);
}

#[test]
fn an_export_names_the_value_that_an_import_will_refuse() {
    let site = Site::start("a", &[]);
    // As text, each of these bytes takes six.
    for field in ["a", "b"] {
        site.ok(&format!("kv update wide assign {} --field {field}", "\u{1}".repeat(50_000)));
    }

    let output = site.run("kv export");
    assert!(String::from_utf8_lossy(&output.stderr).contains(r#"delete key "wide""#));
    site.write(str::from_utf8(&output.stdout).unwrap());
    site.fails("kv import file", 2);
}

#[test]
fn a_restore_undoes_changes_and_deletes_at_all_members_and_can_be_repeated() {
    let a = Site::filled();
    let b = Site::start("b", &["--join", &a.agent.gossip]);
    a.ok("flag rollback theme");
    let saved = a.content();
    a.ok("kv backup file");
    let changes = [
        "kv update hits add 100",
        "kv update most raise 9",
        "kv update tags insert c",
        "kv update user enable --field admin",
        "kv delete app/color",
        "keyspace set cache --kind set --ttl 0s",
        "flag promote limit",
        "flag delete theme",
    ];
    let same = || (a.ok("kv backup -") == b.ok("kv backup -")).then_some(());
    for damage in [&changes[..], &[], &["kv delete --recurse "]] {
        damage.iter().for_each(|line| drop(b.ok(line)));
        eventually("the damage spreads", same);
        a.ok("kv restore file");
        assert_eq!(a.content(), saved);
        eventually("the restore spreads", same);
    }
}

#[test]
fn a_prefix_is_restored_alone() {
    let site = Site::filled();
    for line in ["kv backup file", "kv delete --recurse ", "kv put app/new 1"] {
        site.ok(line);
    }
    let planned = site.ok("kv restore file --prefix app/ --dry-run");
    assert_eq!(planned, "key \"app/color\" in \"kv\"\n");
    assert!(site.fails("kv restore file --prefix typo", 2).contains("typo"));
    assert!(site.fails("kv restore file --prefix ", 2).contains("empty"));
    assert_eq!(site.ok("kv list"), "app/new\n");
    site.ok("kv restore file --prefix app/");
    assert_eq!(site.ok("kv list"), "app/color\napp/new\n");
    let would_expire = site.run("kv restore file --keyspace cache --prefix old");
    assert_eq!(would_expire.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&would_expire.stderr).contains("does not fit the policy"));
}

#[test]
fn keys_expire_when_they_would_have() {
    let site = Site::start("a", &[]);
    for line in ["kv put long v --ttl 1h", "kv put short v --ttl 2s", "kv backup file"] {
        site.ok(line);
    }
    let expiry = || {
        let saved = site.ok("kv backup - --prefix long");
        let record: Value = serde_json::from_str(saved.lines().nth(1).unwrap()).unwrap();
        record["plain"]["expires_ms"].as_u64().unwrap()
    };
    let before = expiry();
    eventually("one expires", || (site.ok("kv list") == "long\n").then_some(()));
    site.ok("kv delete long");
    site.ok("kv restore file");
    assert_eq!(site.ok("kv list"), "long\n");
    assert!(expiry().abs_diff(before) < 60_000);
}

#[test]
fn a_stopped_directory_gives_the_same_snapshot_and_is_not_changed() {
    let mut site = Site::filled();
    let (saved, exported) = (site.ok("kv backup -"), site.ok("kv export"));
    assert!(site.fails("kv backup file --data-dir data", 1).contains("in use"));
    site.agent.kill();
    let files = || {
        let paths =
            fs::read_dir(site.dir.path().join("data")).unwrap().map(|it| it.unwrap().path());
        paths.map(|path| (fs::read(&path).unwrap(), path)).collect::<Vec<_>>()
    };
    let before = files();
    site.ok("kv backup file --data-dir data");
    assert_eq!(site.ok("kv export --data-dir data"), exported);
    assert!(site.fails("kv backup file --data-dir data --cluster typo", 1).contains("typo"));
    site.fails("kv backup file --data-dir missing", 1);
    site.fails("kv backup data/tidings.redb --data-dir data", 2);
    assert_eq!(fs::read_to_string(site.dir.path().join("file")).unwrap(), saved);
    assert!(files() == before);
    assert_eq!(fs::read_dir(&site.dir).unwrap().count(), 2, "nothing is left behind");
}

#[test]
fn a_directory_without_any_write_replaces_no_snapshot() {
    let site = Site::filled();
    site.ok("kv backup file");
    let (file, blank) = (site.dir.path().join("file"), site.dir.path().join("blank"));
    let saved = fs::read(&file).unwrap();
    Agent::start("b", &["--data-dir", blank.to_str().unwrap()]).kill();
    assert!(site.fails("kv backup file --data-dir blank", 1).contains("never received"));
    assert_eq!(fs::read(&file).unwrap(), saved);
}

#[test]
fn damaged_input_is_refused_before_anything_is_written() {
    let site = Site::start("a", &[]);
    let (whole, export) = (fs::read_to_string(VERSION_1).unwrap(), many_keys(3000));
    for damaged in [&whole[..whole.rfind('{').unwrap()], &whole.replace("green", "greed"), ""] {
        site.write(damaged);
        assert!(site.fails("kv restore file", 2).contains("nothing was written"));
        assert_eq!(site.agent.put("/v1/tidings/snapshot", damaged.as_bytes()).status, 400);
    }
    for end in ["", r#",{"key":"k","value":"?"}]"#, r#",{"key":"k","valeu":""}]"#] {
        site.write(&export.replace(']', end));
        assert!(site.fails("kv import file", 2).contains("nothing was written"));
    }
    assert_eq!(site.ok("kv list"), "");
}

#[test]
fn an_agent_that_has_not_found_its_cluster_gives_no_snapshot() {
    let agent = Agent::start("a", &["--join", &free_address()]);
    let output = run(&["--http-addr", &agent.http, "kv", "backup", "-"]);
    one_line_failure(&output, 1);
    assert_eq!(output.stdout, b"");
}

/// Closed ports are also what a firewall that rejects packets looks like.
#[test]
fn an_isolated_agent_saves_what_it_has_but_fails_and_displaces_no_whole_backup() {
    let mut voters = Voters::found(1, &["--strong", "s/"]);
    let mut third = voters.join("y", &[]);
    let site = Site { agent: voters.join("x", &[]), dir: TempDir::new().unwrap() };
    let backups = || {
        fs::read_dir(site.dir.path().join("all"))
            .unwrap()
            .flatten()
            .filter(|it| it.path().is_dir())
            .count()
    };

    third.kill();
    eventually("y has failed", || site.agent.sees("y", "failed").then_some(()));
    for line in ["kv put k old --receipt all --timeout 30s", "status --wait --timeout 30s"] {
        let said = site.ok(line);
        assert!(said.contains("2 of 3 members") && said.contains("(failed: y)"), "{said}");
    }
    assert!(site.ok("backup all --keep 1").contains("is complete"));
    site.ok("kv backup file");

    voters.agents[0].kill();
    eventually("x is isolated", || site.ok("status").contains("ISOLATED").then_some(()));
    assert!(site.fails("status --wait", 1).contains("isolated"));
    site.ok("kv put k new");
    let errors = |line: &str, code: i32| {
        let output = site.run(line);
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    for line in ["backup all --keep 1", "backup all --keep 1", "backup one", "kv backup file"] {
        let said = errors(line, 1);
        assert!(said.contains("is saved but incomplete"), "{line}: {said}");
    }
    assert_eq!(backups(), 2);

    let new = Site::start("b", &[]);
    let restore = |command: &str, name: &str| {
        let output = new.run(&format!("{command} {}", site.dir.path().join(name).display()));
        assert!(output.status.success(), "{output:?}");
        (new.ok("kv get k"), String::from_utf8(output.stderr).unwrap().contains("is incomplete"))
    };
    assert_eq!(restore("restore", "one"), ("new".to_owned(), true));
    assert_eq!(restore("kv restore", "file"), ("old".to_owned(), false));
    assert_eq!(restore("kv restore", "file.incomplete"), ("new".to_owned(), true));
    assert!(site.ok("restore all --dry-run").contains("is complete: consensus.backup"));
}

#[test]
fn an_isolated_agent_that_has_a_quorum_saves_the_raft_log_too() {
    let voters = Voters::found(1, &["--strong", "s/"]);
    let others = ["x", "y"].map(|name| voters.join(name, &[]));
    let dir = TempDir::new().unwrap();
    let site = Site { agent: voters.agents.into_iter().next().unwrap(), dir };

    others.into_iter().for_each(|mut agent| agent.kill());
    eventually("it is isolated", || site.ok("status").contains("ISOLATED").then_some(()));
    assert_eq!(site.run("backup one").status.code(), Some(1));
    assert!(site.dir.path().join("one/consensus.backup").is_file());
}

#[test]
fn saving_needs_a_read_token_and_restoring_a_write_token() {
    let (read, write) = ("r".repeat(32), "w".repeat(32));
    let mut tokens = tempfile::NamedTempFile::new().unwrap();
    writeln!(tokens, "read {read}\nwrite {write}").unwrap();
    let site = Site::start("a", &["--http-tokens", tokens.path().to_str().unwrap()]);
    let allowed = |line: &str| {
        ["", &read, &write].map(|token| {
            site.command(line).env("TIDINGS_TOKEN", token).output().unwrap().status.success()
        })
    };
    assert_eq!(allowed("kv backup file"), [false, true, true]);
    assert_eq!(allowed("kv restore file"), [false, false, true]);
}

#[test]
fn exports_and_imports_have_the_format_of_consul() {
    let site = Site::start("a", &[]);
    assert_eq!(site.ok("kv export"), "[]\n");
    let export =
        "[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 42,\n\t\t\"value\": \"aGk=\"\n\t}\n]\n";
    site.write(export);
    site.ok("kv import @file");
    site.ok(r#"kv import -prefix=to [{"Key":"k","Value":null},{"key":"k","value":"Mg=="}]"#);
    assert_eq!(site.ok("kv export a/"), export);
    assert_eq!(site.ok("kv get --recurse "), "a/b = hi\nto/k = 2\n");
    site.ok("kv update hits add 1");
    site.write(&site.ok("kv export"));
    assert_eq!(site.run("kv import file").status.code(), Some(1), "a counter stays a counter");
    site.ok("kv update hits add 1");
}

#[test]
fn an_import_and_a_recursive_delete_finish_although_the_backlog_fills() {
    let mut command = tidings();
    command.env("TIDINGS_GOSSIP_QUEUE_MAX", "256");
    let site = Site { agent: Agent::start_by(command, "a", &[]), dir: TempDir::new().unwrap() };
    let other = Site::start("b", &["--join", &site.agent.gossip]);
    site.write(&many_keys(2000));
    for (line, keys) in [("kv import file", 2000), ("kv delete --recurse k", 0)] {
        site.ok(line);
        assert_eq!(site.ok("kv list").lines().count(), keys);
        eventually(line, || (other.ok("kv list").lines().count() == keys).then_some(()));
    }
}

#[test]
fn deleting_everything_asks_first_on_a_terminal() {
    let site = Site::start("a", &[]);
    let cases = [
        ("''", "\n", true, "k\n"),
        ("''", "y\n", true, ""),
        ("'' --yes", "", false, ""),
        ("k", "", false, ""),
    ];
    for (arguments, answer, asks, left) in cases {
        site.ok("kv put k v");
        site.write(answer);
        let mut script = Command::new("script");
        script.args(["-qc", &format!("\"$PROGRAM\" kv delete --recurse {arguments}"), "/dev/null"]);
        script.env("PROGRAM", tidings().get_program()).env("TIDINGS_HTTP_ADDR", &site.agent.http);
        script.stdin(fs::File::open(site.dir.path().join("file")).unwrap());
        let Ok(output) = script.output() else { return skip("no program `script`") };
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("(1 key)? [y/N]"), asks);
        assert_eq!(site.ok("kv list"), left);
        let has_count = String::from_utf8_lossy(&output.stdout).contains("deleted 1 key with");
        assert_eq!(has_count, left.is_empty());
        assert_eq!(site.ok("trace k").contains("\ndeleted by a at 2"), left.is_empty());
    }
}

#[test]
fn a_restored_stage_tolerates_what_the_saved_one_did() {
    let site = Site::start("a", &[]);
    site.ok("flag set limit 1");
    site.ok("flag stage limit 2 --tolerate 2.5%");
    site.ok("kv backup saved");
    site.ok("flag delete limit");

    site.ok("kv restore saved");
    assert!(site.ok("flag list").contains("of which 2.5 % may fail"));
}

#[test]
fn a_backup_that_may_not_read_the_acls_fails_and_displaces_none() {
    let (read, management) = ("r".repeat(32), "m".repeat(32));
    let mut tokens = tempfile::NamedTempFile::new().unwrap();
    writeln!(tokens, "read {read}\nmanagement {management}").unwrap();
    let file = tokens.path().to_str().unwrap();
    let site = Site::start("a", &["--http-tokens", file, "--acl-default-policy", "deny"]);
    let save = |token: &str| {
        let mut command = site.command("backup all --keep 1");
        let code = command.env("TIDINGS_TOKEN", token).output().unwrap().status.code();
        let folders = fs::read_dir(site.dir.path().join("all")).unwrap().flatten();
        (
            code,
            Vec::from_iter(folders.map(|it| it.path()).filter(|it| it.join("manifest").exists())),
        )
    };

    let (code, whole) = save(&management);
    assert_eq!((code, whole.len()), (Some(0), 1));
    assert_eq!(save(&read), (Some(1), whole));
}

#[test]
fn a_survivor_does_not_double_a_restored_counter() {
    let (survivor, rebuilt) = (Site::start("a", &[]), Site::start("b", &[]));
    survivor.ok("kv update hits add 100");
    survivor.ok("kv put last 1");
    survivor.ok("kv backup file --prefix hits");
    rebuilt.ok(&format!("kv restore {}", survivor.dir.path().join("file").display()));

    rebuilt.ok(&format!("join {}", survivor.agent.gossip));
    eventually("they merge", || rebuilt.run("kv get last").status.success().then_some(()));
    assert_eq!(rebuilt.ok("kv get hits").trim(), "100");
}

fn many_keys(count: usize) -> String {
    let entries = (0..count).map(|n| json!({ "key": format!("k{n}"), "value": "dg==" }));
    entries.collect::<Value>().to_string()
}

/// An agent, and a directory in which commands run.
struct Site {
    agent: Agent,
    dir: TempDir,
}

impl Site {
    fn start(name: &str, flags: &[&str]) -> Site {
        let dir = TempDir::new().unwrap();
        let data = dir.path().join("data");
        // With this profile, a busy machine causes no verdict, which would stop a stage.
        let own = ["--profile", "lan", "--data-dir", data.to_str().unwrap()];
        let agent = Agent::start(name, &[flags, &own].concat());
        agent.wait_until_ready();
        Site { agent, dir }
    }

    fn filled() -> Site {
        let site = Site::start("a", &[]);
        EVERYTHING.iter().for_each(|line| drop(site.ok(line)));
        let sibling = br#"{"do":"assign","with":"bob","read":[]}"#;
        assert_eq!(site.agent.request("PATCH", "/v1/tidings/kv/kv/owner", sibling).status, 200);
        assert_eq!(site.agent.put("/v1/kv/%FF?flags=18446744073709551615", b"\0\xff").status, 200);
        site
    }

    /// The records of a snapshot, without the writes that they name.
    fn content(&self) -> Vec<Value> {
        let read = |line: &str| {
            let mut record: Value = serde_json::from_str(line).unwrap();
            let bodies = record.as_object_mut()?.values_mut().filter_map(Value::as_object_mut);
            bodies.for_each(|body| drop(body.remove("written")));
            Some(record)
        };
        // The last line has the checksum.
        self.ok("kv backup -").lines().rev().skip(1).filter_map(read).collect()
    }

    fn write(&self, text: &str) {
        fs::write(self.dir.path().join("file"), text).unwrap();
    }

    /// A space at the end of the line gives an empty argument.
    fn command(&self, line: &str) -> Command {
        let mut command = tidings();
        command.args(["--http-addr", &self.agent.http]).args(line.split(' '));
        command.current_dir(&self.dir).stdin(Stdio::null());
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn fails(&self, line: &str, code: i32) -> String {
        one_line_failure(&self.run(line), code)
    }
}
