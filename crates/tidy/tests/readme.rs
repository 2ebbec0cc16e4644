//! The figures of the README are taken from the results in `bench/`.
//! `REWRITE=1 cargo test -p tidings-tidy readme` writes them anew.

use std::fs;

use crate::root;

struct Figure {
    says: &'static str,
    page: &'static str,
    peer: &'static str,
    cells: Cells,
}

/// Where a page has the value of Tidings, and then that of the peer.
enum Cells {
    Columns(&'static str, [usize; 2]),
    Rows([&'static str; 2]),
}

const FIGURES: &[Figure] = &[
    Figure {
        says: "100 agents know that one was killed, s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | kill -9 known to all, s", [1, 0]),
    },
    Figure {
        says: "50 agents know that a host is silent, s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("50 | silent host declared failed by all, s", [1, 0]),
    },
    Figure {
        says: "memory (RSS) of an idle agent, MiB",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | idle RSS, MiB", [1, 0]),
    },
    Figure {
        says: "traffic of an agent while 30 of 100 keep freezing, B/s",
        page: "cluster",
        peer: "Serf",
        cells: Cells::Columns("100 | 30 agents freeze, UDP and TCP, B/s per agent", [1, 0]),
    },
    Figure {
        says: "50 secure agents know of a failed check, while others flap, ms",
        page: "fleet",
        peer: "Consul",
        cells: Cells::Columns("flapping: until all watchers know, ms", [0, 1]),
    },
    Figure {
        says: "CPU time of these 50 agents, ms/s",
        page: "fleet",
        peer: "Consul",
        cells: Cells::Columns("flapping: CPU time of all agents, ms/s", [0, 1]),
    },
    Figure {
        says: "service lookups per second",
        page: "discovery",
        peer: "Consul",
        cells: Cells::Columns("lookups of 21 instances", [0, 1]),
    },
    Figure {
        says: "reads of a shared key per second",
        page: "discovery",
        peer: "Consul",
        cells: Cells::Columns("reads of a key with 100 bytes", [0, 1]),
    },
    Figure {
        says: "writes of strong keys per second",
        page: "consensus",
        peer: "etcd",
        cells: Cells::Columns("durable writes per second", [0, 2]),
    },
    Figure {
        says: "memory (RSS) of an idle voter, MB",
        page: "consensus",
        peer: "etcd",
        cells: Cells::Columns("RSS per voter when idle, MB", [0, 2]),
    },
    Figure {
        says: "the store's pause after a host goes silent, ms",
        page: "store",
        peer: "Valkey Cluster",
        cells: Cells::Columns("silent: the longest stall, ms", [0, 1]),
    },
    Figure {
        says: "durable, replicated writes of the store per second",
        page: "store",
        peer: "Valkey",
        cells: Cells::Rows(["Tidings", "Valkey, `WAITAOF 1 1`"]),
    },
    Figure {
        says: "`GET` per second, in pipelines of 16",
        page: "store",
        peer: "Valkey",
        cells: Cells::Rows([
            "`GET` in pipelines of 16: Tidings",
            "`GET` in pipelines of 16: Valkey",
        ]),
    },
];

impl Figure {
    fn row(&self) -> String {
        let Figure { says, page, peer, cells } = self;
        let path = format!("bench/{page}/results.md");
        let text = fs::read_to_string(root().join(&path)).expect(&path);

        let [ours, theirs] = match cells {
            Cells::Columns(row, columns) => columns.map(|column| median(&text, row, column)),
            Cells::Rows(rows) => rows.map(|row| median(&text, row, 0)),
        };
        format!("| {says} | {ours} | {theirs} | [{peer} {}]({path}) |\n", version(&text, peer))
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
    let mut words = page.split(peer).filter_map(|rest| rest.split_whitespace().next());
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

#[test]
fn the_comparison_shows_what_was_measured() {
    let path = root().join("README.md");
    let readme = fs::read_to_string(&path).expect("the README");
    let rows: String = FIGURES.iter().map(Figure::row).collect();
    let expected = with_rows(&readme, "| what is measured |", &rows);
    if std::env::var_os("REWRITE").is_some() {
        fs::write(path, expected).expect("the README can be written");
        return;
    }
    assert!(readme == expected, "the README differs from the results:\n{rows}");
}
