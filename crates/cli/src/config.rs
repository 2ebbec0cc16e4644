//! `tidings config show`: prints each setting with its value and origin.

use clap::Subcommand;
use serde::Serialize;
use tidings_server::config;
use tidings_server::config::flags::Agent;
use tidings_server::failure::Failure;

use super::{print_json, print_line, table, to_json};

#[derive(Subcommand, Debug)]
pub(crate) enum Config {
    /// Print every setting, its value and where the value comes from.
    Show {
        #[command(flatten)]
        agent: Box<Agent>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Serialize)]
struct Row {
    key: String,
    value: String,
    origin: String,
}

pub(crate) fn run(command: &Config) -> Result<(), Failure> {
    let Config::Show { agent, json } = command;
    let rows = config::load(agent)?.rows();
    if *json {
        let rows = rows.into_iter().map(|(key, value, origin)| Row { key, value, origin });
        return print_json(&to_json(&rows.collect::<Vec<_>>())?);
    }
    let rows = rows.into_iter().map(|(key, value, origin)| vec![key, value, origin]).collect();
    print_line(&table(&["SETTING", "VALUE", "ORIGIN"], rows))
}
