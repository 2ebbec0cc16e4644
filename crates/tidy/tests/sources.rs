//! Checks the sources: layers, banned calls, sizes, names, module documentation, and dependencies
//! between crates. Each finding names its file and line.

use std::collections::BTreeSet;
use std::fs;

use crate::root;

const FUNCTION_LINES_MAX: usize = 70;

/// The sources of each crate, with its top modules in layers, lowest first. A module may name only
/// those of lower layers, so no imports form a circle. `lib` stands for all that the root of the
/// crate defines or exports again; a module whose layer is not above it must use the real path.
const LAYERS: &[(&str, &str)] = &[
    (
        "crates/proto/src",
        "base limits < config < flow io < wire < trust < membership < peers < detection \
         < dissemination < state < signed < anti_entropy < aggregation < convergence < node \
         < lookup tuner < lib",
    ),
    (
        "crates/tidings/src",
        "alarms mutex members merge < errors owners threads watch < host < transport < driver \
         < aggregate member_keys questions receipt < acl kv < flags services session signatures \
         < consensus queries sites < relay < store strong < node < builder < stand_in targets testing \
         < lib",
    ),
    (
        "crates/server/src",
        "versioned < connections failure journal kept_name key_locks last_run os refused text traffic \
         < log memory \
         < api children config document < outbound < tls < audit backup launcher reload_socket verdict < checks \
         < acl enrolment < handlers joining prepared tags < agent < health rollouts",
    ),
    ("crates/http/src", "server < kv ui < consul native"),
    (
        "crates/dns/src",
        "key < offer < writer < clients names reply socket < addresses recursors \
         < directory records < offers < services < sites < zone < prepared < responder \
         < traffic < server",
    ),
    (
        "crates/redis/src",
        "budget < counts errors inline key_count permission replies turns \
         < abandonment arguments flushing ports requests workers \
         < pauses reading < ranking < shape < refusals < keys users < logins sorted \
         < identity rechecking texts < hub \
         < session < group locking output pubsub < acl cluster info table < sets traffic < several \
         < excerpts flush < drafts < combining < moves < scripts < jobs < batches committing \
         < queues < window < gathering scan < slots < pipeline < connection < service",
    ),
    (
        "crates/cli/src",
        "daemon input output < aliases client examples flags selector < running \
         < origin progress value < aggregate anomalies certificates config consensus force_leave \
         help join keygen keys keyspace kubernetes lab leave lock maintenance manual members \
         monitor query receipt reload ring rtt services sites tags token validate why < store \
         < backup < acl authority event flag keyring kv publish service status < demo setup \
         < can_stop < args < agents readiness < lib",
    ),
    ("crates/agent/src", "name_service open_files < daemon"),
];

/// The state machines and the simulated world. The same inputs must give the same results there.
const REPEATABLE: [&str; 5] = [
    "crates/proto/src",
    "crates/store/src",
    "crates/consensus/src/state",
    "crates/sim/src",
    "crates/lab/src",
];
/// The only part of them that does real I/O.
const REAL_DISK: &str = "crates/store/src/disk/";

/// Calls that they must not make, with the reason.
const BANNED: [(&str, &str); 8] = [
    ("Instant::now", "time is an argument"),
    ("SystemTime", "time is an argument"),
    ("thread::sleep", "nothing waits"),
    ("HashMap", "its order differs from run to run"),
    ("HashSet", "its order differs from run to run"),
    ("std::env", "settings are arguments"),
    ("println!", "output is the caller's"),
    ("debug_assert", "it is off in the tests too"),
];

/// Exceptions: these files control how tests run, not how the simulated world behaves.
const ALLOWED: [(&str, &str); 2] =
    [("crates/sim/src/script.rs", "std::env"), ("crates/sim/src/recording.rs", "std::env")];

const PROTO_DEPENDENCIES: [&str; 9] = [
    "rand",
    "siphasher",
    "xxhash-rust",
    "blake3",
    "libm",
    "lz4_flex",
    "miniz_oxide",
    "immutable-chunkmap",
    "serde",
];

/// The crates of this repository on which each crate may depend, tests included.
const DIRECTION: [(&str, &[&str]); 19] = [
    ("proto", &["tidings-proto"]), // its tests use its feature `_exhaustive`
    ("files", &["tidings-proto"]),
    ("consensus", &["tidings-proto", "tidings-files", "tidings-consensus"]), // its tests use its features
    ("store", &["tidings-proto", "tidings-files", "tidings-store"]),         // the same
    (
        "tidings",
        &["tidings-proto", "tidings-files", "tidings-consensus", "tidings-store", "tidings"],
    ), // its tests use its feature `testing`
    ("settings", &["tidings-proto"]),
    ("tidy", &[]),
    ("features", &["tidings-proto"]),
    ("sweep", &[]), // the tests of every crate may use it
    ("quic", &["tidings"]),
    ("stand-in", &["tidings-proto", "tidings"]),
    ("sim", &["tidings-proto", "tidings-settings"]),
    ("lab", &["tidings-proto", "tidings-settings", "tidings-sim"]),
    (
        "server",
        &[
            "tidings-proto",
            "tidings-files",
            "tidings-consensus",
            "tidings-store",
            "tidings-settings",
            "tidings",
        ],
    ),
    // No port depends on another, so cargo builds them at the same time.
    (
        "http",
        &[
            "tidings-proto",
            "tidings-consensus",
            "tidings-store",
            "tidings-settings",
            "tidings",
            "tidings-server",
        ],
    ),
    ("dns", &["tidings", "tidings-server"]),
    ("redis", &["tidings-proto", "tidings-store", "tidings", "tidings-server"]),
    // Neither do the commands, so they are built beside the ports.
    (
        "cli",
        &[
            "tidings-proto",
            "tidings-files",
            "tidings-store",
            "tidings-settings",
            "tidings",
            "tidings-sim",
            "tidings-lab",
            "tidings-server",
        ],
    ),
    (
        "agent",
        &[
            "tidings-proto",
            "tidings",
            "tidings-lab",
            "tidings-server",
            "tidings-http",
            "tidings-dns",
            "tidings-redis",
            "tidings-cli",
        ],
    ),
];

/// Names without a meaning.
const EMPTY_NAMES: [&str; 7] = ["util", "utils", "common", "manager", "helper", "helpers", "misc"];

/// One source file.
pub(crate) struct Source {
    /// Path from the root of the repository.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl Source {
    /// Numbered lines of code, without comments and without the tests at the end of the file.
    pub(crate) fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = self.text.lines().enumerate().map(|(n, line)| (n + 1, line));
        // A module of tests in another file is declared at the top, and code follows it.
        let starts_tests =
            |(line, next): (&str, &str)| line == "#[cfg(test)]" && !next.ends_with(';');
        let tests = self.text.lines().zip(self.text.lines().skip(1)).position(starts_tests);
        lines.take(tests.unwrap_or(usize::MAX)).map(|(n, line)| (n, uncommented(line)))
    }

    fn is_test(&self) -> bool {
        self.path.contains("/tests/")
    }

    fn at(&self, line: usize, finding: &str) -> String {
        format!("{}:{line}: {finding}", self.path)
    }
}

fn uncommented(line: &str) -> &str {
    if line.trim_start().starts_with("//") {
        return "";
    }
    line.split_once(" // ").map_or(line, |(code, _)| code)
}

/// All Rust files below a folder of the repository, sorted; none if the folder does not exist.
pub(crate) fn sources(folder: &str) -> Vec<Source> {
    let mut found = Vec::new();
    let mut folders = vec![root().join(folder)];
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else { continue };
        for entry in entries {
            let path = entry.expect("a readable folder").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let text = fs::read_to_string(&path).expect("a readable source");
                let relative = path.strip_prefix(root()).expect("below the root");
                found.push(Source { path: relative.to_string_lossy().replace('\\', "/"), text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

fn all_sources() -> Vec<Source> {
    ["crates", "fuzz/src", "fuzz/fuzz_targets", "bench/state/src"]
        .iter()
        .flat_map(|f| sources(f))
        .collect()
}

pub(crate) fn report(rule: &str, findings: Vec<String>) {
    assert!(findings.is_empty(), "{rule}:\n{}\n", findings.join("\n"));
}

#[test]
fn lower_layers_never_name_higher_ones() {
    let mut findings = Vec::new();
    for (folder, layers) in LAYERS {
        let sources = sources(folder);
        assert!(!sources.is_empty(), "{folder} has moved");
        findings.extend(sources.iter().flat_map(|source| upward_names(source, folder, layers)));
    }
    report("imports run from higher layers to lower ones", findings);
}

/// `crates/sim/tests/main.rs` names every file beside it; without that, a file would not run.
#[test]
fn every_file_of_tests_belongs_to_a_program() {
    let mut findings = Vec::new();
    for crate_name in ["proto", "sim", "lab", "tidings", "tidy"] {
        let folder = format!("crates/{crate_name}/tests");
        let main = fs::read_to_string(root().join(&folder).join("main.rs")).expect("a main.rs");
        for source in sources(&folder) {
            let name = source.path.trim_start_matches(&folder).trim_matches('/');
            let module = name.trim_end_matches(".rs");
            if module != "main"
                && !module.contains('/')
                && !main.contains(&format!("mod {module};"))
            {
                findings.push(format!("{folder}/main.rs lacks `mod {module};`"));
            }
        }
    }
    report("every file with tests is compiled", findings);
}

/// Where a file of the crate in `folder` names a module that is not below its own.
fn upward_names(source: &Source, folder: &str, layers: &str) -> Vec<String> {
    let rank = |name| layers.split('<').position(|it| it.split_whitespace().any(|it| it == name));
    let place = &source.path[folder.len() + 1..];
    if ["lib.rs", "main.rs"].contains(&place) || place.ends_with("tests.rs") {
        return Vec::new();
    }
    let module = first_word(place);
    let Some(own) = rank(module) else {
        return vec![source.at(1, &format!("`{module}` is in no layer"))];
    };
    let mut lines: Vec<&str> = source.code().map(|(_, line)| line).collect();
    let starts_tests = |it: &[&str]| it[0].starts_with("#[cfg(all(test") && it[1].ends_with('{');
    lines.truncate(lines.windows(2).position(starts_tests).unwrap_or(lines.len()));
    for at in 1..lines.len() {
        if lines[at - 1] == "#[cfg(doc)]" {
            lines[at] = ""; // it only serves the links in the documentation
        }
    }
    let code = lines.join("\n");
    let to_root = "super::".repeat(place.trim_end_matches("/mod.rs").split('/').count());
    let mut findings = Vec::new();
    for (at, start) in code.match_indices("crate::").chain(code.match_indices(&to_root)) {
        for named in first_segments(&code[at + start.len()..]) {
            if named != module && rank(named).or(rank("lib")).is_none_or(|named| named >= own) {
                let line = code[..at].matches('\n').count() + 1;
                findings.push(source.at(line, &format!("`{module}` names `{named}`")));
            }
        }
    }
    findings
}

/// The first segment of the path at the start of `text`, or of each path in a list.
fn first_segments(text: &str) -> Vec<&str> {
    if !text.starts_with('{') {
        // An exported macro is at the root of the crate, whichever module defines it.
        let is_macro = text[first_word(text).len()..].starts_with('!');
        return if is_macro { Vec::new() } else { vec![first_word(text)] };
    }
    let (mut depth, mut found) = (0, Vec::new());
    for (at, mark) in text.match_indices(['{', ',', '}']) {
        depth += i32::from(mark == "{") - i32::from(mark == "}");
        let next = text[at + 1..].trim_start();
        match depth {
            0 => break,
            1 if mark != "}" && !next.starts_with('}') => found.push(first_word(next)),
            _ => {}
        }
    }
    found
}

pub(crate) fn first_word(text: &str) -> &str {
    text.split(|c: char| c != '_' && !c.is_ascii_alphanumeric()).next().unwrap_or_default()
}

#[test]
fn state_machines_and_the_simulated_world_make_no_banned_calls() {
    let mut findings = Vec::new();
    let is_exempt = |source: &Source| {
        source.path.starts_with(REAL_DISK) || source.is_test() || source.path.ends_with("/tests.rs")
    };
    for folder in REPEATABLE {
        assert!(!sources(folder).is_empty(), "{folder} has moved");
    }
    for source in REPEATABLE.iter().flat_map(|f| sources(f)).filter(|source| !is_exempt(source)) {
        for (n, line) in source.code() {
            let allowed = |call: &str| ALLOWED.contains(&(source.path.as_str(), call));
            let banned = BANNED.iter().filter(|(call, _)| line.contains(call) && !allowed(call));
            findings.extend(banned.map(|(call, why)| source.at(n, &format!("`{call}`: {why}"))));
        }
    }
    report("banned calls", findings);
}

/// These calls panic if the system refuses a thread. So does a host name that tokio has to look up.
#[test]
fn the_agent_and_the_library_make_no_call_that_needs_a_thread_to_survive() {
    let calls =
        ["spawn_blocking", "lookup_host", "tokio::fs", "thread::spawn", "TcpStream::connect"];
    let allowed = [
        ("crates/tidings/src/threads.rs", "spawn_blocking(job)"),
        ("crates/dns/src/recursors.rs", "connect(server)"),
    ];
    let crates = ["agent", "consensus", "dns", "http", "redis", "server", "store", "tidings"];
    let all = crates.iter().flat_map(|name| sources(&format!("crates/{name}/src")));

    let mut findings = Vec::new();
    for source in all.filter(|source| !source.is_test() && !source.path.ends_with("/tests.rs")) {
        for (n, line) in source.code() {
            let is_allowed =
                |(path, text): &(&str, &str)| source.path == *path && line.contains(text);
            if calls.iter().any(|call| line.contains(call)) && !allowed.iter().any(is_allowed) {
                findings.push(source.at(n, line.trim()));
            }
        }
    }
    report("blocking work and host names go through `tidings::threads`", findings);
}

#[test]
fn every_module_begins_with_a_description() {
    let bare = |source: &Source| !source.text.starts_with("//! ");
    let found = all_sources();
    let findings = found.iter().filter(|source| bare(source));
    report("a module starts with `//!`", findings.map(|s| s.at(1, "no `//!`")).collect());
}

/// The parts of a node, lowest first, each with its state. All other files are the router.
const COMPONENTS: [(&str, &str); 9] = [
    ("env", "Env"),
    ("gossip", "Gossip"),
    ("swim", "Swim"),
    ("majority", "Majorities"),
    ("replica", "Replica"),
    ("signed", "Signed"),
    ("receipts", "Receipts"),
    ("aggregates", "Aggregates"),
    ("lifecycle", "Lifecycle"),
];

/// The files of the components, each with its place in [`COMPONENTS`].
fn component_sources() -> impl Iterator<Item = (usize, Source)> {
    sources("crates/proto/src/node").into_iter().filter_map(|source| {
        let name = first_word(source.path.trim_start_matches("crates/proto/src/node/"));
        Some((COMPONENTS.iter().position(|&(component, _)| component == name)?, source))
    })
}

#[test]
fn components_name_only_those_below_them() {
    let mut findings = Vec::new();
    for (rank, source) in component_sources() {
        let is_top = source.path.ends_with("/mod.rs") || source.path.matches('/').count() == 4;
        for (n, line) in source.code() {
            let parents = line.split("super::").skip(1).filter(|_| is_top);
            for named in line.split("crate::node::").skip(1).chain(parents).map(first_word) {
                if !COMPONENTS[..=rank].iter().any(|&(below, _)| below == named) {
                    findings.push(source.at(n, line));
                }
            }
        }
    }
    report("a component never names the router or a component above it", findings);
}

#[test]
fn components_keep_their_fields_private() {
    let mut findings = Vec::new();
    for (rank, source) in component_sources().filter(|&(rank, _)| rank > 0) {
        let start = format!("struct {} {{", COMPONENTS[rank].1);
        let fields = source.code().skip_while(|(_, line)| !line.ends_with(&start)).skip(1);
        let public = fields.take_while(|(_, line)| *line != "}").filter(|it| it.1.contains("pub"));
        findings.extend(public.map(|(n, line)| source.at(n, line)));
    }
    report("other parts use methods", findings);
}

#[test]
fn the_protocol_only_writes_metrics() {
    let mut findings = Vec::new();
    for source in sources("crates/proto/src/node") {
        for (n, line) in source.code() {
            for (at, _) in line.match_indices("stats.").chain(line.match_indices("stats()")) {
                let adds = line[at..].split(' ').nth(1) == Some("+=");
                if !adds && !line[..at].ends_with("&mut self.env.") {
                    findings.push(source.at(n, line));
                }
            }
        }
    }
    report("a change of a counter must not change the protocol", findings);
}

/// Only `request/routes.rs` asks for the right that a route needs.
#[test]
fn no_route_is_registered_without_its_need() {
    let signs = ["routing::", "Router::", ".route_service(", ".nest", ".fallback"];
    let registers = |source: &Source| signs.iter().any(|sign| source.text.contains(sign));
    let registering = sources("crates/http/src").into_iter().filter(registers);
    let paths = Vec::from_iter(registering.map(|source| source.path));
    assert_eq!(paths, ["crates/http/src/server/request/routes.rs"]);
}

#[test]
fn functions_fit_a_screen() {
    let mut findings = Vec::new();
    for source in all_sources().iter().filter(|s| !s.is_test()) {
        let mut open: Option<(usize, &str, String)> = None;
        for (n, line) in source.code() {
            let trimmed = line.trim_start();
            let indent = &line[..line.len() - trimmed.len()];
            if open.is_none() && is_function(trimmed) && !trimmed.ends_with([';', '}']) {
                open = Some((n, trimmed, format!("{indent}}}")));
            }
            // A declaration in a trait has no body, even if its arguments take several lines.
            let ends_declaration = trimmed.starts_with(')') && trimmed.ends_with(';');
            open.take_if(|(.., end)| ends_declaration && end.len() == indent.len() + 1);
            if let Some((start, name, end)) = &open
                && line == end
            {
                let lines = n - start + 1;
                if lines > FUNCTION_LINES_MAX {
                    findings.push(source.at(*start, &format!("{lines} lines: {name}")));
                }
                open = None;
            }
        }
    }
    report("a function has at most 70 lines", findings);
}

pub(crate) fn is_function(line: &str) -> bool {
    let words = line.split_whitespace().take(6);
    let mut before = words.take_while(|word| *word != "fn");
    line.contains("fn ")
        && before.all(|w| {
            w.starts_with("pub") || ["const", "async", "in", "super)", "unsafe"].contains(&w)
        })
}

#[test]
fn nothing_is_left_undone() {
    let undone = ["todo", "unimplemented", "dbg"].map(|name| format!("{name}!("));
    let mut findings = Vec::new();
    for source in all_sources() {
        for (n, line) in source.text.lines().enumerate() {
            let found = undone.iter().filter(|mark| line.contains(mark.as_str()));
            findings.extend(found.map(|mark| source.at(n + 1, mark)));
        }
    }
    report("nothing is left undone", findings);
}

#[test]
fn names_are_descriptive() {
    let mut findings = Vec::new();
    for source in all_sources() {
        let empty = |part: &str| EMPTY_NAMES.contains(&part);
        if source.path.trim_end_matches(".rs").split('/').any(empty) {
            findings.push(source.at(1, "a file or folder whose name says nothing"));
        }
        for (n, line) in source.code() {
            let mut words = line.split(|c: char| c != '_' && !c.is_ascii_alphanumeric());
            let declares =
                words.any(|word| ["mod", "struct", "enum", "trait", "type"].contains(&word));
            let name = words.next().unwrap_or_default();
            let suffix = ["Manager", "Utils", "Util", "Helper", "Helpers"];
            if declares && (empty(name) || suffix.iter().any(|s| name.ends_with(s))) {
                findings.push(source.at(n, &format!("`{name}` says nothing")));
            }
        }
    }
    report("a name is a noun of the domain", findings);
}

#[test]
fn a_type_name_has_one_meaning_in_its_crate() {
    let mut findings = Vec::new();
    for folder in ["crates/proto/src", "crates/sim/src", "crates/lab/src"] {
        let mut names = BTreeSet::new();
        for source in sources(folder) {
            for (n, line) in source.code() {
                let mut words = line.split(' ').skip_while(|word| word.starts_with("pub"));
                if let (Some("struct" | "enum" | "trait" | "type"), Some(name)) =
                    (words.next(), words.next().map(first_word))
                    && !names.insert(name.to_owned())
                {
                    findings.push(source.at(n, &format!("`{name}` is defined twice")));
                }
            }
        }
    }
    report("one word has one meaning", findings);
}

#[test]
fn the_check_of_layers_finds_every_way_up() {
    let found = |place: &str, text: &str| {
        let source = Source { path: format!("src/{place}"), text: text.to_owned() };
        upward_names(&source, "src", "low < own beside < high < lib").join("; ")
    };
    for (place, text, finding) in [
        ("own.rs", "use crate::high::Thing;", "1: `own` names `high`"),
        ("own.rs", "use crate::beside;", "1: `own` names `beside`"),
        ("own.rs", "use crate::Exported;", "1: `own` names `Exported`"),
        ("own.rs", "\nf(crate::low::a(), crate::high::b())", "2: `own` names `high`"),
        ("own.rs", "use crate::{\n    low::{a, b},\n    high::c,\n};", "1: `own` names `high`"),
        ("own/mod.rs", "use super::high;", "1: `own` names `high`"),
        ("own/part.rs", "use super::super::high;", "1: `own` names `high`"),
        ("new.rs", "", "1: `new` is in no layer"),
    ] {
        assert_eq!(found(place, text), format!("src/{place}:{finding}"));
    }
    for text in [
        "use crate::{low::{high, b}, own::c};",
        "use super::high;",
        "$crate::wire_record!(a);",
        "/// [`crate::high`]",
        "#[cfg(doc)]\nuse crate::Exported;",
        "#[cfg(test)]\nmod tests {\n    use crate::high;",
        "#[cfg(all(test, unix))]\nmod tests {\n    use crate::high;",
    ] {
        assert_eq!(found("own/part.rs", text), "", "{text}");
    }
}

#[test]
fn this_test_finds_what_it_looks_for() {
    for line in ["fn a() {", "pub(super) fn a(", "pub async fn a() {", "const fn a() {"] {
        assert!(is_function(line), "{line}");
    }
    for line in ["let f = |x| x;", "type F = fn(u8);", "call(move |fn_| fn_);"] {
        assert!(!is_function(line), "{line}");
    }
    assert_eq!(uncommented("a(); // HashMap"), "a();");
    let manifest = "[dependencies]\na.workspace = true\n[dev-dependencies]\nb = \"1\"";
    assert_eq!(dependencies(manifest), [("a".to_owned(), false), ("b".to_owned(), true)]);
}

/// The names in the dependency sections of a manifest, and whether each is only for tests.
fn dependencies(manifest: &str) -> Vec<(String, bool)> {
    let mut found = Vec::new();
    let mut section = String::new();
    for line in manifest.lines().map(str::trim) {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']).to_owned();
        } else if section.ends_with("dependencies") && line.contains('=') && !line.starts_with('#')
        {
            let name = line.split(['.', '=', ' ']).next().expect("a name");
            found.push((name.to_owned(), section.ends_with("dev-dependencies")));
        }
    }
    found
}

#[test]
fn crates_depend_one_way() {
    let mut findings = Vec::new();
    for (folder, allowed) in DIRECTION {
        let path = format!("crates/{folder}/Cargo.toml");
        let manifest = fs::read_to_string(root().join(&path)).expect("a manifest");
        for (name, tests_only) in dependencies(&manifest) {
            let is_allowed =
                allowed.contains(&name.as_str()) || tests_only && name == "tidings-sweep";
            if name.starts_with("tidings") && !is_allowed {
                findings.push(format!("{path}: {name} is above or beside it"));
            }
            if folder == "proto" && !tests_only && !PROTO_DEPENDENCIES.contains(&name.as_str()) {
                findings.push(format!("{path}: {name} is not among {PROTO_DEPENDENCIES:?}"));
            }
        }
    }
    report(
        "proto <- consensus <- tidings <- server <- ports <- agent, proto <- sim <- lab <- cli",
        findings,
    );
}
