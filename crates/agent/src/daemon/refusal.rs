//! Says why a node has not started, and which flag or file helps.

use tidings::StartError;
use tidings::errors::{CommandError, DataDirFault};
use tidings_proto::base::limited;
use tidings_server::config::{Loaded, data_dir};
use tidings_server::failure::{Failure, bind_reason};

pub(super) fn explain(error: &StartError, loaded: &Loaded, for_tags: Option<String>) -> Failure {
    let text = match error {
        StartError::Bind { addr, source } if loaded.settings.sites.bind == Some(*addr) => {
            format!("wan {addr}: {}", bind_reason(source, "Serf", "--wan"))
        }
        StartError::Bind { addr, source } => {
            format!("gossip {addr}: {}", bind_reason(source, "Serf", "--bind"))
        }
        _ => match remedy(error, loaded, for_tags.as_deref()) {
            Some(remedy) => format!("{error}: {remedy}"),
            None => error.to_string(),
        },
    };
    if error.misuse() { Failure::Misuse(text) } else { Failure::Failed(text) }
}

fn remedy<'a>(error: &StartError, loaded: &Loaded, for_tags: Option<&'a str>) -> Option<&'a str> {
    match error {
        StartError::Encrypted { .. } => Some("pass --keyring FILE"),
        StartError::VoterWithoutDataDir | StartError::StoreWithoutDataDir => {
            Some("pass --data-dir DIR")
        }
        StartError::DataDir { reason, .. } if loaded.default_data_dir().is_some() => match reason {
            DataDirFault::InUse => Some("give each agent on this host its own --name"),
            DataDirFault::Unreadable(_) | DataDirFault::Full(_) | DataDirFault::Io(_) => {
                Some(data_dir::REMEDIES)
            }
            _ => None,
        },
        StartError::Refused(
            CommandError::Tag { .. }
            | CommandError::Full { what: limited::TAGS, .. }
            | CommandError::FactsLength { .. }
            | CommandError::SignedFactsLength { .. },
        ) => for_tags,
        _ => None,
    }
}
