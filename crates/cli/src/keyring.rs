//! `tidings keyring`: the keys that encrypt the traffic between agents.

use tidings_server::failure::Failure;

use super::client::Client;
use super::flags::Json;
use super::{keygen, keys};

#[derive(clap::Subcommand, Debug)]
pub(crate) enum Keyring {
    /// Add a new random key to a keyring file, creating the file if necessary. This needs no agent.
    Add(keygen::Flags),
    /// List the encryption keys: which one is in use, and which members lack each key.
    List(Json),
}

pub(crate) fn run(agent: Result<Client, Failure>, command: &Keyring) -> Result<(), Failure> {
    match command {
        Keyring::Add(flags) => keygen::run(flags),
        Keyring::List(flags) => keys::run(&agent?, flags),
    }
}
