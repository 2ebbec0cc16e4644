//! `tidings acl`. The integration tests import from a real Consul.

use std::fs;
use std::process::Output;

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Agent, one_line_failure, tidings};

const RULES: &str = r#"{"key_prefix": {"web/": {"policy": "write"}}}"#;

struct Operator {
    agent: Agent,
    folder: TempDir,
    secret: String,
}

impl Operator {
    /// Its agent has the policy `web`.
    fn start() -> Operator {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tokens");
        let file = file.to_str().unwrap();
        let added = tidings().args(["token-file", "add", file, "--access", "management"]).output();
        let secret = printed(&added.unwrap());
        let agent = Agent::start("a", &["--acl-default-policy", "deny", "--http-tokens", file]);
        agent.wait_until_ready();
        let operator = Operator { agent, folder, secret };
        operator.write("rules", RULES);
        operator.run("policy create web --rules rules");
        operator
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.path().join(file), text).unwrap();
    }

    fn attempt(&self, words: &str) -> Output {
        let mut command = tidings();
        command.args(["--http-addr", &self.agent.http, "acl"]).args(words.split(' '));
        command.env("TIDINGS_TOKEN", &self.secret).current_dir(&self.folder).output().unwrap()
    }

    #[track_caller]
    fn run(&self, words: &str) -> String {
        printed(&self.attempt(words))
    }

    fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{words} --json"))).unwrap()
    }

    fn may_write(&self, secret: &str) -> bool {
        self.agent.put(&format!("/v1/kv/web/a?token={secret}"), b"1").status == 200
    }
}

#[track_caller]
fn printed(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
}

#[test]
fn commands_give_rights_and_take_them_away() {
    let it = Operator::start();
    it.run("role create staff --policy web --service-identity db:dc1 --node-identity a:dc1");
    let token = it.json("token create --role staff --ttl 8h --description \x1b[2J");
    let [id, secret] = ["AccessorID", "SecretID"].map(|field| token[field].as_str().unwrap());
    let clone = it.run(&format!("token clone {}", &id[..8]));
    assert!(it.may_write(secret) && it.may_write(&clone) && !it.may_write(""));
    let list = it.run("token list");
    assert!(list.contains(id) && list.contains("role staff") && !list.contains('\x1b'), "{list}");
    assert!(list.contains(token["ExpirationTime"].as_str().unwrap()), "{list}");

    it.run("policy update web --name site --description pages");
    assert!(it.run("policy read site").ends_with(&format!("pages\n\n{RULES}")));
    let narrowed = it.attempt("role update staff --remove --policy site");
    assert!(one_line_failure(&narrowed, 0).contains("warning"), "no second member has the update");
    assert!(it.run("role list").contains("  service db:dc1, node a:dc1"));
    it.run(&format!("token update {id} --policy site"));
    assert!(it.may_write(secret) && !it.may_write(&clone));
    let deleted = it.attempt(&format!("token delete {id}"));
    assert!(one_line_failure(&deleted, 0).contains("warning"), "no second member has the delete");
    assert!(!it.may_write(secret));
    it.run(&format!("token delete --force {id}"));

    it.write("secret", "\u{feff}a-secret-from-a-file\r\n");
    it.run("token create --policy site --secret-file secret");
    it.run("token update anonymous --policy site");
    assert!(it.may_write("a-secret-from-a-file") && it.may_write(""));
    it.run("policy delete site");
    assert!(!it.may_write(""));
}

#[test]
fn a_mistake_fails_in_one_line_and_changes_nothing() {
    let it = Operator::start();
    it.write("empty", "\n");
    it.write("misspelt", &RULES.replace("prefix", "prefx"));
    let state = || [it.json("policy list"), it.json("token list")];
    let before = state();
    for (words, code, reason) in [
        ("policy create db", 2, "--rules"),
        ("policy update web --rules empty", 2, "empty"),
        ("policy update web --rules misspelt", 2, "key_prefx"),
        ("policy delete wbe", 1, "no policy matches \"wbe\""),
        ("token create --policy wbe", 2, "wbe"),
        ("token create --ttl 0s", 2, "above zero"),
        ("token update anonymous --remove --policy web", 1, "nothing was changed"),
        (&format!("token delete {}", it.secret), 1, "no token matches"),
        ("bootstrap", 1, "no longer allowed"),
        (&format!("import --from {}", it.agent.http), 1, "CONSUL_HTTP_TOKEN"),
    ] {
        let line = one_line_failure(&it.attempt(words), code);
        assert!(line.contains(reason) && !line.contains(&it.secret), "{words}: {line}");
    }
    assert_eq!(state(), before);
}
