//! A year of certificates: the list of the authority, renewals, and what a revoked agent says.

use std::os::unix::fs::PermissionsExt;

use super::*;

fn shown(site: &Site, file: &str) -> (Value, Value, u64) {
    let it: Value =
        serde_json::from_str(&site.ok(&format!("authority show {file} --json"))).unwrap();
    let days =
        (it["expires_ms"].as_u64().unwrap() - it["issued_ms"].as_u64().unwrap()) / 86_400_000;
    (it["roles"].clone(), it["services"].clone(), days)
}

#[test]
fn a_renewal_keeps_the_terms_unless_flags_name_others() {
    let site = Site::new();
    site.ok("authority issue a --role administrator --service web --ttl 90d");
    let terms = |days| (json!(["administrator"]), json!(["web"]), days);
    site.ok("authority issue a");
    assert_eq!(shown(&site, "a.cert"), terms(90));
    // The file has gone to its host, so only the list knows its terms.
    fs::remove_file(site.path("a.cert")).unwrap();
    site.ok("authority issue a --ttl 30d");
    assert_eq!(shown(&site, "a.cert"), terms(30));
    let reset = site.run("authority issue a --reset");
    assert_has(
        &String::from_utf8_lossy(&reset.stderr),
        &["role administrator is dropped", "no longer names the service \"web\""],
    );
    assert_eq!(shown(&site, "a.cert"), (json!([]), json!([]), 365));
    site.fails("authority issue web-* --out w.cert", 2, &["not a pattern"]);
}

#[test]
fn an_authority_revokes_the_names_of_its_list_and_any_name_without_one() {
    let site = Site::new();
    site.ok("authority issue d.example.com");
    site.fails("authority revoke d", 2, &["\"d\"", "authority list", "--force"]);
    site.ok("authority revoke d.example.com");
    assert_has(&site.ok("authority list"), &["d.example.com", "revoked"]);
    let list: Value = serde_json::from_str(&site.ok("authority list --json")).unwrap();
    assert_eq!([&list["complete"], &list["certificates"][0]["revoked"]], [true, true]);

    fs::remove_file(site.path("authority.key.issued")).unwrap();
    site.ok("authority issue e");
    assert_has(&site.ok("authority revoke d"), &["check the spelling", "are revoked"]);
    assert_has(&site.ok("authority list"), &["without a list"]);
}

#[test]
fn an_agent_takes_a_renewed_file_by_itself_unless_that_drops_a_role() {
    let site = Site::new();
    site.ok("authority issue a --role publisher");
    let a = site.start("a", "require", "", None);
    // A start can take long, so the brief certificate comes by a reload.
    eventually("it has a brief certificate", || {
        site.ok("authority issue a --ttl 3s");
        site.run(&at(&a, "reload")).status.success().then_some(())
    });
    site.ok("authority issue a --reset");
    eventually("it says why not", || a.log().contains("lacks the role publisher").then_some(()));
    eventually("it has expired", || (a.get("/readyz").status == 503).then_some(()));
    site.ok("authority issue a --role publisher");
    a.wait_until_ready();
    eventually("it says so", || a.log().contains("took the renewed certificate").then_some(()));
}

#[test]
fn a_revoked_agent_is_not_ready_and_a_doubtful_file_of_authorities_gets_warnings() {
    let site = Site::new();
    site.ok("authority issue a");
    site.ok("authority issue b");
    let a = site.start("a", "require", "", None);
    let b = site.start("b", "require", "", Some(&a));
    site.ok("authority revoke b");
    let file = site.path("authorities.txt");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace('\n', "")).unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o666)).unwrap();
    let warnings = ["line 1 has a second record", "mode 0666"];
    let reloaded = site.ok(&at(&a, "reload"));
    assert_has(&reloaded, &[&["changed: revocations"], &warnings[..]].concat());
    assert_has(&String::from_utf8_lossy(&site.run("validate a.toml").stderr), &warnings);
    let unready =
        eventually("b is not ready", || Some(b.get("/readyz")).filter(|it| it.status == 503));
    assert_has(&unready.text(), &["its certificate is revoked"]);
    assert_eq!(a.get("/readyz").status, 200);
}
