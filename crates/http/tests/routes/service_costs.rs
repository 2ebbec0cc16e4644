//! What a change of services costs the other agents: signed versions, and work for their watchers.

use std::time::{Duration, Instant, SystemTime};

use serde_json::{Value, json};
use tidings::Service;
use tidings::signatures::{Authority, Terms};
use tidings_server::checks::read_files;

use crate::support::{Agent, PATIENCE, block_on, eventually, sleep};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn the_file_of_a_start_spreads_as_one_version() {
    for count in [10, 100, 300] {
        let hosts = Hosts::new();
        let bystander = hosts.start("bystander", "");

        let file = hosts.write_services(0..count);
        let _author = hosts.start("author", &format!("--services {file}"));

        expect_instances(&bystander, "web", count);
        assert_eq!(versions(&bystander), 1, "{count} instances");
    }
}

#[test]
fn the_file_of_a_reload_spreads_as_one_version() {
    let hosts = Hosts::new();
    let bystander = hosts.start("bystander", "");
    let author = hosts.start("author", "");

    // Each file also removes the instances of the one before.
    for numbers in [0..10, 10..110, 110..410] {
        let before = versions(&bystander);
        let files = read_files(hosts.write_services(numbers.clone()).as_ref(), false).unwrap();

        // As in the agent, the node goes on while another thread applies the file.
        let registrar = author.app().registrar.clone();
        let reload = std::thread::spawn(move || registrar.replace_files(files));
        let deadline = Instant::now() + PATIENCE;
        while !reload.is_finished() {
            assert!(Instant::now() < deadline, "the reload does not end");
            sleep(SECOND / 1000);
        }
        assert!(reload.join().unwrap());

        expect_instances(&bystander, "web", numbers.len());
        assert_eq!(versions(&bystander) - before, 1, "instances {numbers:?}");
    }
}

#[test]
fn nothing_of_a_batch_is_written_before_its_end() {
    let hosts = Hosts::new();
    let bystander = hosts.start("bystander", "");
    let author = hosts.start("author", "");
    let services = author.app().node.services();

    let batch = services.batch();
    for id in ["first", "second"] {
        drop(services.replace(Service::new("web", 80).id(id)));
        sleep(SECOND / 10);
    }
    drop(batch);

    expect_instances(&bystander, "web", 2);
    assert_eq!(versions(&bystander), 1);
}

#[test]
fn instances_that_do_not_fit_into_the_document_hold_up_no_other() {
    let hosts = Hosts::new();
    let bystander = hosts.start("bystander", "");
    let author = hosts.start("author", "");
    let services = author.app().node.services();

    // Together they exceed the 4 MiB of a document, and their ids come first.
    let large = (0..15)
        .fold(Service::new("large", 80), |service, number| service.tag(format!("{number:x<4000}")));
    for number in 0..72 {
        drop(services.replace(large.clone().id(format!("large-{number}"))));
    }

    let refusal = block_on(services.replace(Service::new("web", 80))).unwrap_err();
    assert!(refusal.to_string().contains("bytes in a signed document"), "{refusal}");
    expect_instances(&bystander, "web", 1);
}

/// If they did, this burst would overflow the queue, and the watcher would have to start again.
#[test]
fn changes_of_services_do_not_reach_the_task_that_feeds_watchers() {
    let hosts = Hosts::new();
    let flags = hosts.flags("bystander", "");
    let bystander = Agent::start_on("bystander", &Vec::from_iter(flags.split(' ')), |network| {
        network.node("bystander").watch_buffer(8)
    });
    bystander.wait_until_ready();

    let mut watch = bystander.watch("?types=key");
    assert_eq!(watch.event()["type"], "snapshot");
    assert_eq!(bystander.put("/v1/kv/before", b"1").status, 200);

    let file = hosts.write_services(0..100);
    let _author = hosts.start("author", &format!("--services {file}"));
    expect_instances(&bystander, "web", 100);
    assert_eq!(bystander.put("/v1/kv/after", b"1").status, 200);

    for key in ["before", "after"] {
        let event = watch.event();
        assert_eq!(event["key"], key, "{event}");
    }
}

fn versions(agent: &Agent) -> u64 {
    block_on(agent.app().node.stats()).unwrap().documents_installed
}

/// Also waits for any version that follows.
fn expect_instances(agent: &Agent, service: &str, count: usize) {
    let discovery = agent.app().node.discover(service);
    eventually("all instances arrive", || (discovery.instances().len() == count).then_some(()));
    sleep(SECOND);
}

struct Hosts {
    authority: Authority,
    dir: tempfile::TempDir,
}

impl Hosts {
    fn new() -> Hosts {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        tidings::keyring::add_key(&path("keyring"), "").unwrap();
        let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
        Hosts { authority, dir }
    }

    fn start(&self, name: &str, further_flags: &str) -> Agent {
        let agent = Agent::start(name, &Vec::from_iter(self.flags(name, further_flags).split(' ')));
        agent.wait_until_ready();
        agent
    }

    /// Also issues the certificate that they name.
    fn flags(&self, name: &str, further: &str) -> String {
        let network_epoch = SystemTime::UNIX_EPOCH + 1_893_456_000 * SECOND;
        let terms = Terms::new(name).issued_at(network_epoch).service("*");
        self.authority.issue(&terms, &self.dir.path().join(name)).unwrap();

        let dir = self.dir.path().display();
        let flags = format!(
            "--signatures require --certificate {dir}/{name} --authorities {dir}/authorities \
             --keyring {dir}/keyring --join bystander:7946 {further}"
        );
        flags.trim_end().to_owned()
    }

    /// Returns the path of the file.
    fn write_services(&self, numbers: std::ops::Range<usize>) -> String {
        let define = |number| json!({ "name": "web", "id": format!("web-{number}") });
        let services: Vec<Value> = numbers.map(define).collect();

        let path = self.dir.path().join("services.json");
        std::fs::write(&path, json!({ "services": services }).to_string()).unwrap();
        path.display().to_string()
    }
}
