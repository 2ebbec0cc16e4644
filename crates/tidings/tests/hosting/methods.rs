//! Calls every asynchronous method from a plain thread, while its node runs and after its end.
//! `crates/tidy/tests/hosting.rs` reports a name that is missing in this folder.

use std::fmt::Debug;

use tidings::flags::{FlagChange, Share, ValueType};
use tidings::kv::Policy;
use tidings::merge::{Kind, Operation};
use tidings::queries::Query;
use tidings::receipt::Receipt;
use tidings::services::{ExternalNode, Health, Registration};
use tidings::session::Session;
use tidings::sites::Gateway;
use tidings::store::Change;
use tidings::{Builder, Config, Node, Service};

use super::{block_on, until};
use crate::support::LIMIT;

#[test]
fn members_and_settings() {
    let (a, b) = pair();
    in_both_phases(&b, |phase| {
        phase.works(b.joined());
        phase.works(b.joined_within(LIMIT));
        phase.works(b.join([a.addr()]));
        phase.works(b.stats());
        phase.works(b.rtt(a.id(), b.id()));
        phase.works(b.set_tag("load", 1));
        phase.works(b.set_tags(vec![("role".into(), "web".into())], Vec::new()));
        phase.works(b.remove_tag("load"));
        phase.works(b.owning());
        phase.works(b.may_own());
        phase.works(b.take_over());
        phase.works(b.emit("deploy", "1"));
        phase.works(b.prefer(["a"], LIMIT));
        phase.works(b.reconfigure(Config::lan()));
        phase.works(b.set_seeds(vec![a.addr()]));
        phase.works(b.set_seed_names(vec![format!("localhost:{}", a.addr().port())]));
        phase.works(b.set_allowed_networks(["127.0.0.0/8"]));
        phase.works(b.force_leave_failed(false));
        phase.refuses(b.force_leave("nobody", false), "UnknownMember");
        phase.works(b.retire());
    });

    let mut watch = a.watch();
    assert!(block_on(watch.next()).is_some());
    block_on(a.stop());
    until(|| block_on(watch.next()).is_none());
}

#[test]
fn keys_receipts_flags_and_aggregates() {
    let (_a, b) = pair();
    let kv = b.keyspace("kv");
    let token = block_on(kv.set("first", "v")).unwrap();
    in_both_phases(&b, |phase| {
        phase.works(token.receipt(Receipt::All));
        phase.works(b.trace("kv", "first", None));
        phase.works(b.agreement());
        phase.works(b.declare("other", Policy::default()));
        phase.works(b.keyspaces());
        phase.works(b.conflicts());

        phase.works(kv.write(vec![("k".into(), Some("1".into()))]));
        phase.works(kv.entry("k"));
        phase.works(kv.count_read("k"));
        phase.works(kv.list(""));
        phase.works(kv.watch(""));
        phase.works(b.member_keys().set("ready", "yes"));
        phase.works(kv.delete("k"));
        phase.works(kv.update("n", Kind::Counter, Operation::Add(1)));
        phase.works(kv.merged("n"));
        phase.works(async { kv.lease("l", "v", LIMIT).await?.release().await });
        phase.works(kv.with(&mut Session::default()).catch_up());

        let flags = b.flags();
        phase.works(flags.set("f", ValueType::Integer, 1));
        phase.works(flags.stage("f", 2, Share::percent(50.0)));
        phase.works(flags.promote("f"));
        phase.works(flags.stage("f", 3, Share::percent(50.0)));
        phase.works(flags.roll_back("f"));
        phase.works(flags.change("f", FlagChange::Delete));

        phase.works(b.aggregate("load").put(1.0));
        phase.works(b.aggregate("load").read());
        phase.works(b.aggregate("load").withdraw());
    });
}

#[test]
fn services() {
    let node = start(Node::builder("a"));
    let services = node.services();
    let external = services.external();
    let mut watch = node.discover("web").watch();
    in_both_phases(&node, |phase| {
        phase.works(services.register(Service::new("web", 80).check("up")));
        phase.works(services.set_health("web", "up", Health::Warning));
        phase.works(services.stored());
        phase.works(services.published(Some("web")));
        phase.works(services.deregister("web"));
        phase.works(external.register(Registration::new(ExternalNode::new("db", "127.0.0.1"))));
        phase.works(external.deregister_check("db", "up"));
        phase.works(external.deregister_service("db", "sql"));
        phase.works(external.deregister_node("db"));
    });
    until(|| block_on(watch.next()).is_none());
}

#[test]
fn questions_and_queries() {
    let (a, b) = pair();
    let mut inbox = a.queries().listen().unwrap();
    let ask = || b.queries().ask(Query::new("load").node("a").timeout(LIMIT));
    let mut responses = ask().unwrap();
    block_on(inbox.next()).unwrap().answer("low");
    assert_eq!(block_on(responses.next()).unwrap().result, Ok("low".into()));

    let responses = ask().unwrap();
    let mut request = block_on(inbox.next()).unwrap();
    drop(responses);
    block_on(request.abandoned());

    let mut questions = a.questions().unwrap();
    std::thread::spawn(move || {
        while let Some(question) = questions.blocking_recv() {
            question.answer("yes".into());
        }
    });
    in_both_phases(&b, |phase| {
        phase.works(b.ask(a.id(), "well?".into(), LIMIT));
        phase.works(b.ask_member(a.id(), "well?", LIMIT));
        phase.works(async { ask() });
    });
}

#[test]
fn strong_keys_and_locks() {
    let dir = tempfile::tempdir().unwrap();
    let node = voter(Node::builder("a").data_dir(dir.path()).strong("s/"));
    let strong = node.strong();
    until(|| block_on(strong.set("s/k", "1")).is_ok());
    let held = block_on(strong.lock("s/held")).unwrap();

    in_both_phases(&node, |phase| {
        phase.works(strong.status());
        phase.works(strong.get("s/k"));
        phase.works(strong.compare_and_set("s/k", None, "2"));
        phase.works(strong.watch_prefix("s/").next());
        phase.works(strong.try_lock("s/dropped"));
        phase.works(async { strong.lock("s/dropped").await?.release().await });
        phase.works(strong.election("s/leader").campaign("a"));
        phase.works(strong.election("s/leader").leader());
        phase.works(strong.set_voters(["a"]));
        phase.works(strong.add_prefix("t/"));
        phase.works(strong.import_prefix("u/"));
        phase.refuses(strong.cancel_prefix("t/"), "Conflict");
        phase.refuses(strong.init_and_import(["b"]), "Conflict");
        phase.refuses(strong.recover_empty(["a"]), "Conflict");
    });
    block_on(held.lost());
    Phase::Stopped.works(held.release());
}

#[test]
fn the_store() {
    let dir = tempfile::tempdir().unwrap();
    let node = voter(Node::builder("a").data_dir(dir.path()).store());
    until(|| block_on(node.ring().plan(Change::new())).is_ok());
    let plan = block_on(node.ring().plan(Change::new())).unwrap();
    block_on(node.ring().commit(&plan)).unwrap();

    // This one starts its store at the first call.
    let client = start(Node::builder("b").join([node.addr()]));
    until(|| block_on(client.store().set("k", "v")).is_ok());

    let store = node.store();
    in_both_phases(&node, |phase| {
        phase.works(node.ring().status());
        phase.works(node.ring().plan(Change::new()));
        phase.works(store.set_for("k", "v", LIMIT));
        phase.works(store.expire("k", LIMIT));
        phase.works(store.persist("k"));
        phase.works(store.compare_and_delete("k", "v"));
        phase.works(store.add("n", 1));
        phase.works(store.counter("n"));
        phase.works(store.insert("set", ["x"]));
        phase.works(store.contains("set", "x"));
        phase.works(store.elements("set"));
        phase.works(store.set_fields("hash", [("x", "1")]));
        phase.works(store.field("hash", "x"));
        phase.works(store.fields("hash"));
        phase.works(store.remove_fields("hash", ["x"]));
        phase.works(store.scan().next());
    });
}

#[test]
fn sites() {
    let dir = tempfile::tempdir().unwrap();
    let site = |name| Node::builder("a").cluster(name).site(name).data_dir(dir.path().join(name));
    let west = start(site("west").gateway(Gateway::new("127.0.0.1:0")));
    let seed = west.pool().unwrap().addr();
    let east = start(site("east").gateway(Gateway::new("127.0.0.1:0").join([seed])));
    block_on(west.services().register(Service::new("web", 80))).unwrap();

    let web = east.discover("web").in_site("west");
    let mut watch = web.watch();
    until(|| block_on(watch.next()).unwrap().is_ok_and(|instances| instances.len() == 1));

    in_both_phases(&east, |phase| {
        phase.works(web.instances());
        phase.works(east.sites().list());
        phase.works(east.sites().survey());
        phase.refuses(east.sites().remove("west"), "Refused");
    });
    until(|| block_on(watch.next()).is_none());
    block_on(west.stop());
}

#[cfg(feature = "encryption")]
#[test]
fn keyrings_and_signatures() {
    use tidings::keyring::{Keys, add_key};
    use tidings::signatures::{Authority, Role, Signatures, Signing, Terms};

    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    add_key(&path("keyring"), "").unwrap();
    let keys = Keys::from_text(std::fs::read(path("keyring")).unwrap());
    let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
    authority.issue(&Terms::new("a").role(Role::Publisher), &path("a")).unwrap();
    let signing = Signing::new(Signatures::Require, path("a"), path("authorities")).protect("p");

    let node = start(Node::builder("a").keyring(path("keyring")).signatures(signing.clone()));
    in_both_phases(&node, |phase| {
        phase.works(node.keys());
        phase.works(node.reload_keyring(false));
        phase.works(node.set_keys(keys.clone(), false));
        phase.works(node.signatures());
        phase.works(node.signature_summary());
        phase.works(node.revoked_names());
        phase.works(node.reload_signatures(&signing, false));
        phase.works(node.reload_revocations(&signing));
        phase.works(node.missed_by_revocations());
        phase.works(node.keyspace("p").publish([("k", "v")]));
    });
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Running,
    Stopped,
}

impl Phase {
    #[track_caller]
    fn works<T, E: Debug>(self, call: impl IntoFuture<Output = Result<T, E>>) {
        self.check(&block_on(call).map(drop), "Ok(())");
    }

    #[track_caller]
    fn refuses<T, E: Debug>(self, call: impl IntoFuture<Output = Result<T, E>>, error: &str) {
        self.check(&block_on(call).map(drop), error);
    }

    #[track_caller]
    fn check(self, result: &dyn Debug, while_running: &str) {
        let result = format!("{result:?}");
        let is_expected = match self {
            Phase::Running => result.contains(while_running),
            Phase::Stopped => result.to_lowercase().contains("stopped"),
        };
        assert!(is_expected, "{self:?}: {result}");
    }
}

fn in_both_phases(node: &Node, calls: impl Fn(Phase)) {
    calls(Phase::Running);
    block_on(node.stop());
    assert_eq!(block_on(node.stopped()), None);
    calls(Phase::Stopped);
}

fn start(builder: Builder) -> Node {
    let node = block_on(builder.start()).unwrap();
    block_on(node.joined()).unwrap();
    node
}

fn pair() -> (Node, Node) {
    let a = start(Node::builder("a"));
    let b = start(Node::builder("b").join([a.addr()]));
    until(|| a.members().len() == 2);
    (a, b)
}

fn voter(builder: Builder) -> Node {
    let node = start(builder.voter());
    until(|| block_on(node.strong().init(["a"])).is_ok());
    node
}
