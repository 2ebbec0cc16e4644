//! Tests what the command line shows about locks.

use super::*;
use crate::support::{eventually, run};

#[test]
fn the_command_searches_locks() {
    let (_voters, x) = cluster();
    let id = session(&x, r#"{"Name":"Backup","Checks":[]}"#);
    session(&x, r#"{"Name":"idle"}"#);
    let acquire = |key| put(&x, &format!("/v1/kv/{key}?acquire={id}"), "");
    let token: u64 = acquire("s/one").header("x-tidings-token").unwrap().parse().unwrap();
    assert_eq!(acquire("s/two").json(), true);
    let text = eventually("the command lists locks", || {
        let output = run(&["--http-addr", &x.http, "consensus", "locks", "--search", "one"]);
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    });
    assert!(text.contains(&token.to_string()) && text.contains("Backup"), "{text}");
    assert!(!text.contains("s/two") && !text.contains("idle"), "{text}");
}
