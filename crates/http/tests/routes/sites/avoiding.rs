//! Another site learns of a silent host before the verdict.

use std::time::Duration;

use super::{Site, Sites, register};
use crate::avoiding::critical_nodes;
use crate::support::{Agent, eventually, sleep};

const WEB: &str = "/v1/health/service/web?dc=west";

#[test]
fn a_suspect_is_critical_in_another_site_unless_it_has_the_only_instance() {
    let west = Site { flags: &["--profile", "lan"], ..Site::default() };
    let sites = Sites::start(Site::default(), west);
    let flags = ["--profile", "lan", "--datacenter", "west", "--join", &sites.west_gateway.gossip];
    let others = ["x", "y"].map(|name| Agent::start(name, &flags));
    others.iter().for_each(Agent::wait_until_ready);
    register(&others[0], "web", 80);
    register(&others[0], "sole", 81);
    sleep(Duration::from_secs(5));

    let count = |path: &str| sites.east.get(path).json().as_array().unwrap().len();
    let passing = format!("{WEB}&passing");
    assert_eq!(count(&passing), 2);

    others[0].pause();
    eventually("it is held back", || (count(&passing) == 1).then_some(()));
    assert_eq!(critical_nodes(&sites.east.get(WEB)), ["x"]);

    let sole = "/v1/health/service/sole?dc=west";
    assert_eq!(count(sole), 1);
    assert!(critical_nodes(&sites.east.get(sole)).is_empty());
    assert!(sites.west_gateway.sees("x", "suspect"));
}
