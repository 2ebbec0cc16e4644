//! Settings of one kind are read alike.

use super::*;
use crate::config::elsewhere;

fn shown(line: &str, key: &str) -> Result<String, String> {
    let loaded = elsewhere::read(&format!("name = 'a'\n{line}"))?;
    Ok((row(key).unwrap().show)(&loaded.settings))
}

#[test]
fn every_setting_reads_its_own_default() {
    for row in ROWS.iter() {
        let mut settings = Settings::default();
        let text = (row.show)(&settings);
        if !text.is_empty() {
            assert!((row.read)(&mut settings, &text).is_some(), "{} {text:?}", row.key);
            assert_eq!((row.show)(&settings), text);
        }
    }
}

#[test]
fn every_list_may_be_an_array_and_every_network_an_address() {
    for row in ROWS.iter().filter(|row| row.form == Form::List) {
        assert_eq!(shown(&format!("{} = []", row.key), row.key).as_deref(), Ok(""), "{}", row.key);
    }
    assert_eq!(shown("gossip.zones = ['EU', 'us']", "gossip.zones").as_deref(), Ok("EU,us"));

    for key in ["gossip_allow", "dns_clients", "wan_allow"] {
        assert_eq!(shown(&format!("{key} = ['10.0.0.5']"), key).as_deref(), Ok("10.0.0.5/32"));
    }
}

#[test]
fn every_path_refuses_what_only_a_shell_expands_and_needs_quotes() {
    let paths = Vec::from_iter(ROWS.iter().filter(|row| row.expected.starts_with("the path of")));
    assert!(paths.iter().any(|row| row.key == "enrol_token_file"));

    for Row { key, .. } in paths {
        let refusal = |value: &str| shown(&format!("{key} = {value}"), key).unwrap_err();
        assert!(refusal("'~/x'").contains("only a shell expands"), "{key}");
        assert!(refusal("true").ends_with("in quotes"), "{key}");
    }
}

#[test]
fn a_reload_takes_over_only_what_needs_no_restart() {
    let read = |lines: &str| elsewhere::read(&format!("name = 'a'\n{lines}")).unwrap();
    let newer = "log_level = 'warn'\ndns_domain = 'x'\ncluster = 'c'\nprofile = 'wan'\n\
        acl_default_policy = 'off'\ngossip.compression = false\ntags.a = 'b'";
    let mut running = read("");

    running.reload(read(newer));

    let (live, restart) = running.differing(&read(newer));
    assert_eq!(live, [""; 0]);
    assert_eq!(restart, ["acl_default_policy", "dns_domain", "cluster", "gossip.compression"]);
    assert_eq!(running.settings.gossip.probe_period, Config::wan().probe_period);
}
