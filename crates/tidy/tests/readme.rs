//! The figures of the README and of the manual's benchmarks are taken from the results in `bench/`.
//! `REWRITE=1 cargo test -p tidings-tidy readme` writes them anew.

use std::fs;

use crate::root;

struct Figure {
    says: &'static str,
    page: &'static str,
    peer: &'static str,
    cells: Cells,
    shown: Shown,
}

#[derive(PartialEq)]
enum Shown {
    InManual,
    AlsoInReadme,
}

/// Where a page has the value of Tidings, and then that of the peer.
enum Cells {
    Columns(&'static str, [usize; 2]),
    Rows([&'static str; 2], usize),
}

/// The tables of the manual, by the first word of their headers.
const TABLES: [(&str, &[Figure]); 4] =
    [("membership", MEMBERSHIP), ("discovery", DISCOVERY), ("Raft", RAFT), ("store", STORE)];

const MEMBERSHIP: &[Figure] = &[
    Figure {
        says: "100 agents know that one was killed, s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | kill -9 known to all, s", [1, 0]),
        shown: Shown::InManual,
    },
    Figure {
        says: "50 agents know that a host is unresponsive, s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("50 | silent host declared failed by all, s", [1, 0]),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "5 agents know that a host is unresponsive, s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("5 | silent host declared failed by all, s", [1, 0]),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "an event reaches 100 agents, ms",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | event at all, ms", [1, 0]),
        shown: Shown::InManual,
    },
    Figure {
        says: "CPU time of an idle agent, ms/s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | idle CPU, ms/s per agent", [1, 0]),
        shown: Shown::InManual,
    },
    Figure {
        says: "memory (RSS) of an idle agent, MiB",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | idle RSS, MiB", [1, 0]),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "private memory of an idle agent, MiB",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | idle private memory, MiB", [1, 0]),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "traffic of an idle agent, B/s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | idle UDP and TCP, B/s per agent", [1, 0]),
        shown: Shown::InManual,
    },
];

const DISCOVERY: &[Figure] = &[
    Figure {
        says: "50 secure agents know of a failed check, while others flap, ms",
        page: "fleet",
        peer: "Consul",
        cells: Cells::Columns("flapping: until all watchers know, ms", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "CPU time of these 50 agents, ms/s",
        page: "fleet",
        peer: "Consul",
        cells: Cells::Columns("flapping: CPU time of all agents, ms/s", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "Traefik drops one dead host of seven, s",
        page: "fleet",
        peer: "Consul",
        cells: Cells::Columns("one dead host of seven: gone from Traefik, s", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "service lookups per second",
        page: "discovery",
        peer: "Consul",
        cells: Cells::Columns("lookups of 21 instances", [0, 1]),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "DNS queries per second",
        page: "discovery",
        peer: "Consul",
        cells: Cells::Columns("DNS: SRV records of 21 instances", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "reads of a gossip key per second",
        page: "discovery",
        peer: "Consul",
        cells: Cells::Columns("reads of a key with 100 bytes", [0, 1]),
        shown: Shown::InManual,
    },
];

const RAFT: &[Figure] = &[
    Figure {
        says: "writes of strong keys per second",
        page: "consensus",
        peer: "etcd",
        cells: Cells::Columns("durable writes per second", [0, 2]),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "linearizable reads per second",
        page: "consensus",
        peer: "etcd",
        cells: Cells::Columns("linearizable reads per second", [0, 2]),
        shown: Shown::InManual,
    },
    Figure {
        says: "no writes after the leader is killed, s",
        page: "consensus",
        peer: "etcd",
        cells: Cells::Columns("leader killed: seconds without writes", [0, 2]),
        shown: Shown::InManual,
    },
    Figure {
        says: "a lock passes on after its holder's agent hangs, s",
        page: "consensus",
        peer: "Consul",
        cells: Cells::Columns(
            "holder hung: seconds until its lock passes, with a lock delay of 1ms",
            [0, 1],
        ),
        shown: Shown::InManual,
    },
    Figure {
        says: "memory (RSS) of an idle voter, MB",
        page: "consensus",
        peer: "etcd",
        cells: Cells::Columns("RSS per voter when idle, MB", [0, 2]),
        shown: Shown::InManual,
    },
];

const STORE: &[Figure] = &[
    Figure {
        says: "one member: `SET` per second",
        page: "store",
        peer: "Kvrocks",
        cells: Cells::Rows(["`SET`, uncached: one member", "`SET`, uncached: Kvrocks"], 0),
        shown: Shown::InManual,
    },
    Figure {
        says: "one member: `GET` per second",
        page: "store",
        peer: "Kvrocks",
        cells: Cells::Rows(["`GET`, uncached: one member", "`GET`, uncached: Kvrocks"], 0),
        shown: Shown::InManual,
    },
    Figure {
        says: "three members: `SET` per second",
        page: "store",
        peer: "etcd",
        cells: Cells::Rows(["`SET`, uncached: three members", "`SET`, uncached: etcd"], 0),
        shown: Shown::InManual,
    },
    Figure {
        says: "three members: `SET` per second",
        page: "store",
        peer: "Valkey",
        cells: Cells::Rows(
            ["`SET`, uncached: three members", "`SET`, uncached: Valkey with two replicas"],
            0,
        ),
        shown: Shown::AlsoInReadme,
    },
    Figure {
        says: "three members: `GET` per second",
        page: "store",
        peer: "Valkey",
        cells: Cells::Rows(
            ["`GET`, uncached: three members", "`GET`, uncached: Valkey with two replicas"],
            0,
        ),
        shown: Shown::InManual,
    },
    Figure {
        says: "the store's pause after a host becomes unresponsive, ms",
        page: "store",
        peer: "Valkey Cluster",
        cells: Cells::Columns("silent: the longest stall, ms", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "a pipeline of 1,000 `INCR`, ms",
        page: "store",
        peer: "Valkey",
        cells: Cells::Columns("a pipeline of 1,000 `INCR`", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "`KEYS` among 228,000 keys, ms",
        page: "store",
        peer: "Valkey",
        cells: Cells::Columns("`KEYS rare:*` among 228,000", [0, 1]),
        shown: Shown::InManual,
    },
    Figure {
        says: "`FLUSHDB` of 45,000 keys, ms",
        page: "store",
        peer: "Valkey",
        cells: Cells::Columns("`FLUSHDB` of 45,000", [0, 1]),
        shown: Shown::InManual,
    },
];

impl Figure {
    /// `to_root` is the path from the page with the row.
    fn row(&self, to_root: &str) -> String {
        let Figure { says, page, peer, cells, .. } = self;
        let path = format!("bench/{page}/results.md");
        let text = fs::read_to_string(root().join(&path)).expect(&path);

        let [ours, theirs] = match cells {
            Cells::Columns(row, columns) => columns.map(|column| median(&text, row, column)),
            Cells::Rows(rows, column) => rows.map(|row| median(&text, row, *column)),
        };
        let version = version(&text, peer);
        format!("| {says} | {ours} | {theirs} | [{peer} {version}]({to_root}{path}) |\n")
    }
}

/// The number with which a cell begins. Columns count from the end of the row's label.
fn median<'a>(page: &'a str, label: &str, column: usize) -> &'a str {
    let start = format!("| {label} |");
    let cells = page.lines().find_map(|line| line.strip_prefix(&start)).expect(label);
    let cell = cells.split('|').nth(column).expect(label);
    cell.split_whitespace().next().expect(label)
}

fn version<'a>(page: &'a str, peer: &str) -> &'a str {
    let mut words = page.split(peer).skip(1).filter_map(|rest| rest.split_whitespace().next());
    let version = words.find(|word| word.starts_with(char::is_numeric)).expect(peer);
    version.trim_end_matches([',', '.'])
}

/// Replaces the rows of the table that begins with `head`.
fn with_rows(readme: &str, head: &str, rows: &str) -> String {
    let start = readme.find(head).expect(head);
    let header: usize = readme[start..].split_inclusive('\n').take(2).map(str::len).sum();
    let (_, after) = readme[start..].split_once("\n\n").expect("text after the table");
    format!("{}{rows}\n{after}", &readme[..start + header])
}

fn check_or_rewrite(page: &str, rewritten: impl FnOnce(&str) -> String) {
    let path = root().join(page);
    let text = fs::read_to_string(&path).expect(page);
    let expected = rewritten(&text);
    if std::env::var_os("REWRITE").is_some() {
        return fs::write(path, expected).expect(page);
    }

    let missing = Vec::from_iter(expected.lines().filter(|line| !text.contains(line)));
    assert!(text == expected, "{page} differs from the results:\n{}", missing.join("\n"));
}

#[test]
fn the_comparison_shows_what_was_measured() {
    let figures = TABLES.iter().flat_map(|(_, figures)| *figures);
    let headlines = figures.filter(|figure| figure.shown == Shown::AlsoInReadme);
    let rows: String = headlines.map(|figure| figure.row("")).collect();
    check_or_rewrite("README.md", |readme| with_rows(readme, "| what is measured |", &rows));
}

#[test]
fn the_manual_shows_what_was_measured() {
    check_or_rewrite("docs/reference/benchmarks.md", |page| {
        TABLES.iter().fold(page.to_owned(), |page, (subject, figures)| {
            let rows: String = figures.iter().map(|figure| figure.row("../../")).collect();
            with_rows(&page, &format!("| {subject} | Tidings |"), &rows)
        })
    });
}
