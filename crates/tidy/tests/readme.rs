//! The tables of the README are made from the pages in `docs/results`.
//! `REWRITE=1 cargo test -p tidings-tidy readme` writes them anew.

use std::fs;

use crate::root;

/// The benchmark records this many seconds for a join that did not complete.
const JOIN_TIMEOUT: f64 = 20.0;

/// What a row says, the measurement that it shows, and its digits after the point.
const BESIDE_SERF: [(&str, &str, usize); 9] = [
    ("CPU per idle agent, ms/s", "idle CPU, ms/s per agent", 2),
    ("RSS per idle agent, MiB", "idle RSS, MiB", 1),
    ("traffic per idle agent, B/s", "idle UDP and TCP, B/s per agent", 0),
    ("all join at once, s", "join at once, all know all, s", 2),
    ("an event reaches all, ms", "event at all, ms", 0),
    ("all declare a killed agent failed, s", "kill -9 known to all, s", 1),
    ("all declare a silent host failed, s", "silent host declared failed by all, s", 1),
    ("recovery after a partition, s", "60 s split, heal, all know all, s", 1),
    (
        "false reports about others while 30 agents freeze",
        "30 agents freeze, false deaths of agents that never froze",
        0,
    ),
];

/// What a row says, its page, and its measurement there.
const BESIDE_SERVERS: [(&str, &str, &str); 7] = [
    ("service lookups per second", "discovery", "lookups of 21 instances"),
    ("strong writes per second", "consensus", "durable writes per second"),
    ("RSS per idle voter, MB", "consensus", "RSS per voter when idle, MB"),
    ("pause after a killed leader, s", "consensus", "leader killed: seconds without writes"),
    ("pause after a silent leader, s", "consensus", "leader silent: seconds without writes"),
    ("store: stall after a killed node, ms", "store", "killed: the longest stall, ms"),
    ("store: stall after a silent node, ms", "store", "silent: the longest stall, ms"),
];

/// What a row says, and the rows of Tidings and of Valkey on the page of the store.
const STORE_RATES: [(&str, &str, &str); 4] = [
    ("store: durable writes per second", "Tidings", "Valkey, `WAITAOF 1 1`"),
    ("the same with six agents", "Tidings, six nodes", "Valkey, `WAITAOF 1 1`"),
    ("store: reads per second", "Tidings, R = 2", "Valkey"),
    ("the same with six agents", "Tidings, six nodes, R = 2", "Valkey"),
];

/// What a row says, and its measurement on the page of the sites.
const SITES: [(&str, &str); 4] = [
    ("cached watchers see a remote change, ms", "`cached`: ms until a change is seen"),
    ("bytes between the sites for that change", "`cached`: bytes of one change"),
    ("a query leaves a frozen site, ms", "ms after the site in use freezes"),
    ("the first query to a site, ms", "ms for a first run that has to fail over"),
];

fn results(name: &str) -> String {
    let path = root().join("docs/results").join(name).with_extension("md");
    fs::read_to_string(path).expect("a page of results")
}

/// The cells that follow `start` in the first row that begins with it.
fn cells<'a>(page: &'a str, start: &str) -> Option<Vec<&'a str>> {
    let start = format!("| {start} |");
    let rest = page.lines().find_map(|line| line.strip_prefix(&start))?;
    Some(rest.split('|').map(str::trim).collect())
}

fn median(cell: &str) -> &str {
    cell.split_once(' ').map_or(cell, |(median, _range)| median)
}

fn beside_serf() -> String {
    let page = results("serf");
    let rows = BESIDE_SERF.map(|(says, what, digits)| {
        let with = |agents| Some((agents, cells(&page, &format!("{agents} | {what}"))?));
        let (agents, row) = with(100).or_else(|| with(50)).expect(what);
        let [serf, ours] = [row[0], row[1]].map(|cell| {
            let value: f64 = median(cell).parse().expect(what);
            let over = if what.starts_with("join") && value == JOIN_TIMEOUT { "over " } else { "" };
            format!("{over}{value:.digits$}")
        });
        let samples = row[1].rsplit_once('n').map_or("–", |(_, it)| it.trim_end_matches(')'));
        format!("| {says} | {agents} | {samples} | {ours} | {serf} |\n")
    });
    rows.concat()
}

/// A row that names the peer with the version that the page `name` states.
fn beside(says: &str, name: &str, peer: &str, cells: [&str; 2]) -> String {
    let page = results(name);
    let mut words = page.split(peer).filter_map(|rest| rest.split_whitespace().next());
    let version = words.find(|word| word.starts_with(char::is_numeric)).expect("a version");
    let (version, [ours, theirs]) = (version.trim_end_matches([',', '.']), cells.map(median));
    format!("| {says} | {ours} | {theirs} | [{peer} {version}](docs/results/{name}.md) |\n")
}

fn beside_servers() -> String {
    let rows = BESIDE_SERVERS.map(|(says, name, what)| {
        let page = results(name);
        let Some(row) = cells(&page, what) else {
            assert!(what.contains("silent"), "the page {name} lacks {what:?}");
            return format!("| {says} | not measured | | |\n");
        };
        let (peer, column) = match name {
            "store" => ("Valkey Cluster", 1),
            "consensus" if row[3].ends_with("etcd") => ("etcd", 2),
            _ => ("Consul", 1),
        };
        beside(says, name, peer, [row[0], row[column]])
    });
    let page = results("store");
    let rates = STORE_RATES.map(|(says, ours, theirs)| {
        beside(says, "store", "Valkey", [ours, theirs].map(|it| cells(&page, it).expect(it)[0]))
    });
    rows.concat() + &rates.concat()
}

fn beside_datacenters() -> String {
    let page = results("sites");
    let rows = SITES.map(|(says, what)| {
        let row = cells(&page, what).expect(what);
        format!("| {says} | {} | {} |\n", median(row[0]), median(row[1]))
    });
    rows.concat()
}

/// Replaces the rows of the table that begins with `head`.
fn with_rows(readme: &str, head: &str, rows: &str) -> String {
    let start = readme.find(head).expect(head);
    let header: usize = readme[start..].split_inclusive('\n').take(2).map(str::len).sum();
    let (_, after) = readme[start..].split_once("\n\n").expect("text after the table");
    format!("{}{rows}\n{after}", &readme[..start + header])
}

#[test]
fn the_comparison_shows_what_was_measured() {
    let path = root().join("README.md");
    let readme = fs::read_to_string(&path).expect("the README");
    let (serf, servers, sites) = (beside_serf(), beside_servers(), beside_datacenters());
    let expected = with_rows(&readme, "| gossip, without encryption |", &serf);
    let expected = with_rows(&expected, "| three nodes |", &servers);
    let expected = with_rows(&expected, "| three sites,", &sites);
    if std::env::var_os("REWRITE").is_some() {
        fs::write(path, expected).expect("the README can be written");
        return;
    }
    assert!(readme == expected, "the README differs from the results:\n{serf}\n{servers}\n{sites}");
}
