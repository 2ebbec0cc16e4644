//! Runs a comparison with another library: reads the command line, prints each row as a line of
//! JSON, and ends with the method and a table on stderr.

mod row;
mod sample;

use std::process::ExitCode;

pub use row::{Bar, Row};
pub use sample::{Sample, Statistic, cpu};

/// Measures one part and gives each row to the callback. The flag asks for a quick run.
pub type Measure = fn(&str, bool, &mut dyn FnMut(Row));

pub struct Comparison {
    /// The script that users run.
    pub command: &'static str,
    /// Parts that can be measured separately.
    pub parts: &'static [&'static str],
    pub measure: Measure,
    pub statistic: Statistic,
    /// The method, up to the first row of the table. `{version}` stands for [`version`].
    pub head: &'static str,
}

/// The version of Tidings in this checkout. The benchmarks are outside its workspace.
pub fn version() -> &'static str {
    let manifest = include_str!("../../../Cargo.toml");
    let quoted = manifest.lines().find_map(|line| line.strip_prefix("version = "));
    quoted.expect("the workspace has a version").trim_matches('"')
}

impl Comparison {
    /// Fails if a bar is missed.
    pub fn run(&self) -> ExitCode {
        let (mut quick, mut parts) = (false, self.parts.to_vec());
        let mut args = std::env::args().skip(1);
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "quick" => quick = true,
                "full" => quick = false,
                "--only" => match args.next().and_then(|a| self.parts.iter().find(|p| **p == a)) {
                    Some(&part) => parts = vec![part],
                    None => return self.misuse(&format!("--only: expected one of {parts:?}")),
                },
                "-h" | "--help" => {
                    println!("{}", self.usage());
                    return ExitCode::SUCCESS;
                }
                _ => return self.misuse(&format!("{arg:?}: expected quick, full or an option")),
            }
        }
        let mut rows = Vec::new();
        for part in parts {
            (self.measure)(part, quick, &mut |row| {
                println!("{}", row.json(self.statistic));
                rows.push(row);
            });
        }
        eprintln!("\n{}", self.table(&rows));
        let missed = rows.iter().filter(|row| row.passes(self.statistic) == Some(false)).count();
        eprintln!("{} rows, {missed} bars missed", rows.len());
        if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    pub fn misuse(&self, what: &str) -> ExitCode {
        eprintln!("{what}\n{}", self.usage());
        ExitCode::from(2)
    }

    fn usage(&self) -> String {
        format!("usage: {} [quick|full] [--only PART]", self.command)
    }

    fn table(&self, rows: &[Row]) -> String {
        let head = self.head.replace("{version}", version());
        rows.iter().fold(head, |table, row| table + &row.markdown(self.statistic))
    }
}
