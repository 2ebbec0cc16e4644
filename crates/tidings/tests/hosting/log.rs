//! What nodes write to the log of their program.

use std::sync::Arc;

use tidings::Node;
use tidings::sites::Gateway;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Level};

use super::{block_on, until};

#[test]
fn each_line_names_its_node_and_tags_are_details() {
    // With only one subscriber, tracing turns off the lines that another test reaches first.
    let _second = Dispatch::new(NoSubscriber::new());
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let file = Arc::new(std::fs::File::create(&path).unwrap());
    let subscriber = tracing_subscriber::fmt().with_max_level(Level::DEBUG).with_ansi(false);
    let _logging = tracing::subscriber::set_default(subscriber.with_writer(file).finish());

    let a = Node::builder("a").data_dir(dir.path().join("a")).voter().store().site("east");
    let a = block_on(a.gateway(Gateway::new("127.0.0.1:0")).start()).unwrap();
    let b = block_on(Node::builder("b").join([a.addr()]).start()).unwrap();
    block_on(b.joined()).unwrap();
    until(|| a.members().len() == 2 && block_on(a.strong().init(["a"])).is_ok());
    block_on(b.set_tag("load", 7)).unwrap();
    until(|| a.members().get("b").unwrap().tag("load").is_some());
    block_on(b.stop());
    block_on(a.stop());

    let log = std::fs::read_to_string(&path).unwrap();
    for line in log.lines().filter(|line| line.contains(" tidings")) {
        assert!(line.contains(" node{name="), "{line}");
    }
    for name in ["a", "b"] {
        let mut tags = log.lines().filter(|line| line.contains(r#"tag "load" is "7""#));
        assert!(tags.any(|line| line.contains(&format!("DEBUG node{{name={name:?}}}"))), "{log}");
    }
}
