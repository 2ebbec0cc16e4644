//! Why a change of policies, roles or tokens has failed.

use std::fmt;

use serde::{Deserialize, Serialize};
use tidings_proto::base::searched::{ACL_NOT_FOUND, DENIED};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AclError {
    /// The caller's secret belongs to no token.
    UnknownToken,
    Denied,
    /// The record to update does not exist.
    NotFound,
    Invalid(String),
    /// The id, the name or the secret is in use.
    Exists(String),
    /// The id or the secret was deleted, which is final.
    WasDeleted(String),
    Bootstrapped,
    Unavailable(String),
}

impl fmt::Display for AclError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AclError::UnknownToken | AclError::NotFound => ACL_NOT_FOUND,
            AclError::Denied => DENIED,
            AclError::Bootstrapped => {
                return write!(f, "{DENIED}: ACL bootstrap no longer allowed");
            }
            AclError::Invalid(text)
            | AclError::Exists(text)
            | AclError::WasDeleted(text)
            | AclError::Unavailable(text) => text,
        })
    }
}

impl std::error::Error for AclError {}

impl From<tidings::Error> for AclError {
    fn from(error: tidings::Error) -> AclError {
        AclError::Unavailable(error.to_string())
    }
}

impl From<tidings::Stopped> for AclError {
    fn from(stopped: tidings::Stopped) -> AclError {
        AclError::Unavailable(stopped.to_string())
    }
}
