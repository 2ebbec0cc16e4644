//! Checks that the public methods of the library do not depend on the runtime of their caller.

use crate::sources::{Source, first_word, is_function, report, sources};

/// What panics outside tokio, or after the end of the runtime that it has entered.
const NEEDS: [&str; 13] = [
    "sleep(",
    "sleep_until(",
    " timeout(",
    "::timeout(",
    "timeout_at(",
    "::interval(",
    "tokio::spawn(",
    "JoinSet::new(",
    "Handle::current(",
    "threads::r",
    "streams.connect(",
    "Seeds::resolve(",
    ".consensus().",
];

/// Their arguments run on the runtime of the node.
const HOSTS: [&str; 4] = [".hosted(", ".runtime().spawn(", "runtime.spawn(", ".consensus().spawn("];

/// Only the agent, tests and benchmarks on tokio call these.
const EXEMPT: [&str; 10] = [
    "/acl/",
    "/driver/changes.rs",
    "/enrolment/",
    "/relay/",
    "/sites/copies.rs",
    "/stand_in.rs",
    "/store/large.rs",
    "/testing/",
    "/threads",
    "trials.rs",
];

#[test]
fn public_methods_reach_timers_and_tasks_only_through_their_node() {
    let findings = unhosted(&sources("crates/tidings/src"));
    report("wrap the call in `hosted`, from crates/tidings/src/host/runtime.rs", findings);
}

/// The check above reads only names, so it misses a call to a common name in another file.
#[test]
fn a_test_calls_each_asynchronous_method_from_a_plain_thread() {
    let tests = sources("crates/tidings/tests/hosting");
    let is_called = |name| tests.iter().any(|test| test.text.contains(&format!(".{name}(")));

    let library = sources("crates/tidings/src");
    let public = library.iter().flat_map(functions).filter(|function| function.is_public);
    let missing = public.filter(|function| function.is_async && !is_called(function.name));
    let findings = missing.map(|function| function.place()).collect();
    report("call it in crates/tidings/tests/hosting/methods.rs", findings);
}

#[test]
fn a_timer_is_found_behind_a_private_function() {
    let findings = |call: &str| {
        let text =
            format!("pub async fn a() {{\n {call}\n}}\nasync fn b() {{\n sleep(X).await\n}}");
        unhosted(&[Source { path: "new.rs".into(), text }])
    };

    assert_eq!(findings("self.b().await"), ["new.rs: a"]);
    assert_eq!(findings("node.hosted(sleep(X)).await"), ["new.rs: a"]);
    assert!(findings("node\n .hosted(self.b()).await").is_empty());
}

struct Function<'a> {
    path: &'a str,
    name: &'a str,
    is_public: bool,
    is_private: bool,
    is_async: bool,
    awaits: bool,
    /// What runs in the context of the caller.
    body: String,
}

impl Function<'_> {
    fn place(&self) -> String {
        format!("{}: {}", self.path, self.name)
    }
}

/// The public functions that need a runtime, by themselves or through what they call.
fn unhosted(sources: &[Source]) -> Vec<String> {
    let all = Vec::from_iter(sources.iter().flat_map(functions));
    let (mut needy, mut others): (Vec<_>, Vec<_>) =
        all.iter().partition(|function| NEEDS.iter().any(|need| function.body.contains(need)));

    let mut findings = Vec::new();
    while let Some(called @ Function { path, name, .. }) = needy.pop() {
        findings.extend(called.is_public.then(|| called.place()));

        let module = path.trim_end_matches(".rs").trim_end_matches("/mod").rsplit('/').next();
        let mut anywhere = vec![format!("{}::{name}(", module.unwrap_or_default())];
        let is_unique = all.iter().filter(|function| function.name == *name).count() == 1;
        if called.is_async && !called.is_private && is_unique {
            anywhere.extend([" ", ".", ":"].map(|before| format!("{before}{name}(")));
        }
        let nearby = [format!("self.{name}("), format!(" {name}(")];

        needy.extend(others.extract_if(.., |caller| {
            let has = |call: &String| caller.body.contains(call);
            let can_call = !called.is_async || caller.awaits;
            can_call && (anywhere.iter().any(has) || caller.path == *path && nearby.iter().any(has))
        }));
    }
    findings
}

fn functions(source: &Source) -> Vec<Function<'_>> {
    let lines = Vec::from_iter(source.code().map(|(_, line)| line));
    let is_exempt = EXEMPT.iter().any(|part| source.path.contains(part));

    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| is_function(line)) {
        let head = line.trim_start();
        let name = first_word(head.split_once("fn ").expect("a function").1);
        let end = format!("{}}}", &line[..line.len() - head.len()]);
        let body = lines[at + 1..].iter().take_while(|line| **line != end);
        let body = String::from_iter(body.flat_map(|line| [" ", line.trim()])).replace(" .", ".");

        let mut attributes = lines[..at].iter().rev().take_while(|line| line.contains("#["));
        let is_hidden = is_exempt || attributes.any(|line| line.contains("doc(hidden)"));
        let is_of_trait = ["drop", "into_future", "poll", "poll_next"].contains(&name);
        found.push(Function {
            path: &source.path,
            name,
            is_public: !is_hidden && (head.starts_with("pub ") || is_of_trait),
            is_private: !head.starts_with("pub"),
            is_async: head.contains("async fn"),
            awaits: body.contains(".await"),
            body: without_hosted(body),
        });
    }
    found
}

fn without_hosted(mut body: String) -> String {
    // These choose their runtime before `hosted` is called.
    for eager in ["sleep", "timeout", "tokio::"] {
        body = body.replace(&format!(".hosted({eager}"), &format!("( {eager}"));
    }

    for host in HOSTS {
        while let Some(start) = body.find(host) {
            let arguments = start + host.len();
            let mut depth = 1;
            let length = body[arguments..].find(|mark| {
                depth += i32::from(mark == '(') - i32::from(mark == ')');
                depth == 0
            });
            body.replace_range(start..=arguments + length.expect("a closing bracket"), "");
        }
    }
    body
}
