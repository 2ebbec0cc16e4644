//! Reaches the agents of a folder with its own secrets, whatever cluster the environment names.

use serde::de::DeserializeOwned;
use tidings_server::api::status::Status;
use tidings_server::failure::Failure;

use super::folder::{CLIENT_CERT, CLIENT_KEY, Folder, RECOVERY_TOKEN, TLS_CA};
use super::inventory::{Host, Inventory};
use super::settings;
use crate::client::Client;
use crate::{plain, read_json};

pub(super) const STATUS: &str = "/v1/tidings/status";

/// `token` is the name of a file in the folder.
pub(super) fn client(folder: &Folder, host: &Host, token: &str) -> Result<Client, Failure> {
    let own =
        folder.has(CLIENT_CERT).then(|| [CLIENT_CERT, CLIENT_KEY].map(|name| folder.path(name)));

    // Without a scheme, the client reads no files that the environment names for another cluster.
    let client = Client::new(&settings::address(host, settings::HTTPS))?;
    client.trusting(folder.path(TLS_CA), own)?.with_token(&folder.secret(token)?)
}

/// Only the voters know a management token that needs no ACLs.
pub(super) fn voters(folder: &Folder, inventory: &Inventory) -> Result<Vec<Client>, Failure> {
    inventory.voters().map(|host| client(folder, host, RECOVERY_TOKEN)).collect()
}

pub(super) async fn first_ready(agents: &[Client]) -> Result<(&Client, Status), Failure> {
    let mut reasons = Vec::new();
    for agent in agents {
        match get(agent, STATUS).await {
            Err(failure) => reasons.push(failure.to_string()),
            Ok(Status { not_ready: Some(why), .. }) => reasons.push(agent.failed(&why).to_string()),
            Ok(status) => return Ok((agent, status)),
        }
    }
    Err(Failure::Failed(plain(&reasons.join("; "))))
}

pub(super) async fn get<T: DeserializeOwned>(agent: &Client, path: &str) -> Result<T, Failure> {
    read_json(&agent.get(path).await?)
}
