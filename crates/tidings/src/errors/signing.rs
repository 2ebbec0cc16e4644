//! Why a node refuses its certificate or its authorities. The module `signatures` exports these.

use std::io;
use std::path::PathBuf;

use tidings_proto::base::policy::{ACL, EXTERNALS, LOGS, REMOVALS, RINGS, SERVICES};
use tidings_proto::trust::Flaw;
use tidings_proto::trust::certificate::Role;

use super::OR_FORCE;
use super::{CommandError, Stopped};

/// Why a node does not take its certificate or its authorities.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SigningError {
    /// A file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The certificate is not valid for this node, or the settings do not allow it.
    #[error("certificate {}: {}", path.display(), reason(refused))]
    Refused {
        /// The file of the certificate.
        path: PathBuf,
        /// The reason.
        refused: CommandError,
    },
    /// Signatures need a keyring that does not accept plaintext.
    #[error("signatures need encryption: expected a `keyring` without the line `plain`")]
    NoKeyring,
    /// The data directory was used with signatures, and nothing says that they are to be off now.
    #[doc(hidden)]
    #[error(
        "data directory {}: it was used with signatures: expected --signatures warn or require, or \
         --signatures off to give them up", path.display()
    )]
    Forgotten {
        /// The data directory.
        path: PathBuf,
    },
    /// Signatures were to be turned on or off while the node runs.
    #[error("only a restart turns signatures on or off")]
    NeedsRestart,
    /// With these files and this mode, the node would refuse live members that it accepts now.
    #[error(
        "this would refuse {}: give them valid certificates first{OR_FORCE}",
        listed_members(members)
    )]
    CutsOff {
        /// These members.
        members: Vec<Refused>,
    },
    /// The node is set up as a voter or as a store, and its certificate lacks that role.
    #[error(
        "certificate {}: it lacks the role {role}, which `{role}` needs: issue one with `tidings \
         authority issue --role {role}`, or start the node without `{role}`", path.display()
    )]
    LacksRole {
        /// The file of the certificate.
        path: PathBuf,
        /// The role.
        role: Role,
    },
    /// With `Require`, the node would cease to take live members as voters or as stores.
    #[error(
        "this would refuse the offers of {}: give them certificates with these roles first{OR_FORCE}",
        listed_offers(members)
    )]
    MembersLackRoles {
        /// Their names, each with the role that it lacks.
        members: Vec<(String, Role)>,
    },
    /// With `Require`, the node would hide external services.
    #[error(
        "this would hide external services that no administrator has signed: run a node with that \
         role in warn first{OR_FORCE}"
    )]
    HidesExternals,
    /// Readers would lose changes of the agents' policies and tokens, or a delete of one.
    #[error(
        "this would hide changes of policies and tokens that no administrator has signed: upgrade \
         all members and run a node with that role in warn first{OR_FORCE}"
    )]
    HidesPolicies,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// Without an authority that it trusts now, the node would drop what members have signed.
    #[error(
        "this would drop {}: keep the old authority until each author has run with a new certificate \
         or another member has written the same again{OR_FORCE}",
        listed_documents(documents)
    )]
    DropsDocuments {
        /// These documents.
        documents: Vec<Document>,
    },
    /// The new certificate lacks a role that the present one has.
    #[error(
        "certificate {}: it lacks the role {role}, which this node has now: issue one with --role \
         {role}{OR_FORCE}", path.display()
    )]
    DropsRole {
        /// The file of the certificate.
        path: PathBuf,
        /// The first such role.
        role: Role,
    },
}

/// A file that cannot be used, or something that cannot be written to it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {fault}", path.display())]
#[non_exhaustive]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub fault: FileFault,
}

/// What is wrong with a file. It never quotes the file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileFault {
    /// It cannot be read.
    #[error("{source}: expected {expected}")]
    Unreadable {
        /// The error of the system.
        r#source: io::Error,
        /// The kind of file, and what makes one.
        expected: &'static str,
    },
    /// It cannot be written.
    #[error("{0}: expected a file that can be written, in a directory that exists")]
    Unwritable(io::Error),
    /// It holds a secret, and its permissions give other users access.
    #[error("mode {mode:04o}: expected 0600 or 0640 (in Kubernetes, defaultMode: 0400)")]
    Mode {
        /// The permission bits.
        mode: u32,
    },
    /// A line is damaged, or belongs in another kind of file.
    #[error("line {number} is corrupt or of another kind: expected {expected}")]
    Line {
        /// The number of the line, from 1.
        number: usize,
        /// The kind of file, and what makes one.
        expected: &'static str,
    },
    /// Its content, or what was to be written, is not what is needed.
    #[error("expected {0}")]
    Expected(String),
}

/// A member without a valid certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refused {
    /// Its name.
    pub name: String,
    /// What is wrong. It displays as the cause and the remedy.
    pub flaw: Flaw,
}

/// A set of keys that one member has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Document {
    /// The name of its keyspace.
    pub keyspace: String,
    /// The name of the member, which may have left.
    pub author: String,
    /// The id of the authority of the certificate with which it was signed.
    pub authority: String,
}

/// The file is named already.
fn reason(refused: &CommandError) -> String {
    match refused {
        CommandError::Certificate { reason } => reason.replacen("its certificate", "it", 1),
        other => other.to_string(),
    }
}

/// The first few, in one line.
fn listed_members(members: &[Refused]) -> String {
    let named = members.iter().take(5).map(|it| format!("{:?} ({})", it.name, it.flaw.as_str()));
    let more = members.len().checked_sub(6).map(|more| format!("{} more", more + 1));
    named.chain(more).collect::<Vec<_>>().join(", ")
}

/// The first few, in one line.
fn listed_offers(members: &[(String, Role)]) -> String {
    let named = members.iter().take(5).map(|(name, role)| format!("{name:?} ({role})"));
    let more = members.len().checked_sub(6).map(|more| format!("{} more", more + 1));
    named.chain(more).collect::<Vec<_>>().join(", ")
}

/// The first few, in one line.
fn listed_documents(documents: &[Document]) -> String {
    let name = |Document { keyspace, author, .. }: &Document| match keyspace.as_str() {
        SERVICES => format!("the services of {author:?}"),
        EXTERNALS => format!("the external services of {author:?}"),
        ACL => format!("the policies and tokens that {author:?} has signed"),
        REMOVALS => format!("the removals of members by {author:?}"),
        LOGS => format!("the Raft log that {author:?} has announced"),
        RINGS => format!("the ring that {author:?} has announced"),
        _ => format!("the keyspace {keyspace:?} of {author:?}"),
    };
    let more = documents.len().checked_sub(6).map(|more| format!("{} more", more + 1));
    documents.iter().take(5).map(name).chain(more).collect::<Vec<_>>().join(", ")
}
