//! `tidings config show`: prints each setting with its value and origin.

use clap::Subcommand;
use serde_json::json;

use super::{print_json, print_line, table};
use crate::config;
use crate::config::flags::Agent;
use crate::failure::Failure;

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

pub(crate) fn run(command: &Config) -> Result<(), Failure> {
    let Config::Show { agent, json } = command;
    let rows = config::load(agent)?.rows();
    if *json {
        let rows: Vec<_> = rows
            .iter()
            .map(|(key, value, origin)| json!({ "key": key, "value": value, "origin": origin }))
            .collect();
        return print_json(json!(rows).to_string().as_bytes());
    }
    let rows = rows.into_iter().map(|(key, value, origin)| vec![key, value, origin]).collect();
    print_line(&table(&["SETTING", "VALUE", "ORIGIN"], rows))
}
