//! Errors for callers. Each names the thing, its value and what was expected.
//!
//! A message includes its cause, so `Error::source` does not return that again. A field that is
//! written `r#source` is named `source`, but thiserror does not take it for the cause.

pub(crate) mod keyring;
pub(crate) mod signing;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tidings_proto::config::ConfigError;
use tidings_proto::io::one_line;
pub use tidings_proto::io::{CommandError, JoinFailure};

use self::keyring::KeyringFault;

/// Ends each refusal of a reload that force overcomes. `tidings setup` withholds this advice.
#[doc(hidden)]
pub const OR_FORCE: &str = ", or force the reload";

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting is out of its bounds.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A name or an address that cannot be used.
    #[error("{what} {value:?}: expected {expected}")]
    Address {
        /// Which setting is wrong, such as `seed`.
        what: &'static str,
        /// The value that was given.
        value: String,
        /// What would have been valid.
        expected: &'static str,
    },
    /// The node cannot listen on the address: it is in use, or not on this machine.
    #[error("cannot listen on {addr}: {source}")]
    Bind {
        /// The bind address.
        addr: SocketAddr,
        /// The error of the operating system.
        r#source: io::Error,
    },
    /// Other hosts can reach the address, and there is no keyring.
    #[error(
        "bind address \"{addr}\": others can reach it and there is no keyring: expected a keyring \
         (`tidings keyring add FILE` makes one)"
    )]
    Exposed {
        /// The bind address.
        addr: SocketAddr,
    },
    /// The node of this data directory encrypts, and was started without a keyring.
    #[error(
        "data directory {}: it was last used with encryption: expected its `keyring`",
        path.display()
    )]
    Encrypted {
        /// The data directory.
        path: PathBuf,
    },
    /// The keyring file cannot be used.
    #[error("keyring {}: {fault}", path.display())]
    Keyring {
        /// The path of the keyring file.
        path: PathBuf,
        /// What is wrong with the file.
        fault: KeyringFault,
    },
    /// The data directory cannot be used. It was not changed.
    #[error("data directory {}: {reason}", path.display())]
    DataDir {
        /// The data directory.
        path: PathBuf,
        /// What is wrong with it.
        reason: DataDirFault,
    },
    /// The program's own merge function breaks a law.
    #[error("merge of keyspace {keyspace:?}: {broken}")]
    Merge {
        /// The name of the keyspace.
        keyspace: String,
        /// The law, with values that break it.
        broken: crate::merge::Broken,
    },
    /// The core refused the combination of name, address and tags.
    #[error("{0}")]
    Refused(CommandError),
    /// Tokio's clock is paused, as in `#[tokio::test(start_paused = true)]`. A node on real sockets
    /// would stand still.
    #[error(
        "tokio's clock is paused: expected a node of `tidings::testing::Network`, which follows it \
         (feature `testing`), or a clock that runs"
    )]
    ClockPaused,
    /// The certificate or the authorities cannot be used.
    #[error(transparent)]
    Signing(#[from] signing::SigningError),
    /// The system gave no random numbers, no thread or no socket registration.
    #[error("the system refused {what}: {source}")]
    System {
        /// What the node asked for.
        what: &'static str,
        /// The error of the operating system.
        r#source: io::Error,
    },
    /// The node should be a voter, and has no data directory for its log.
    #[error("a voter keeps its Raft log on disk: expected a data directory (`data_dir`)")]
    VoterWithoutDataDir,
    /// The node should keep a part of the store, and has no data directory for it.
    #[error("the store keeps its keys on disk: expected a data directory (`data_dir`)")]
    StoreWithoutDataDir,
    /// The keys that the program has passed cannot be used.
    #[error("keyring in memory: {fault}")]
    Keys {
        /// What is wrong with them.
        fault: KeyringFault,
    },
    /// The program's own transport cannot listen.
    #[error("the transport cannot listen: {source}")]
    Transport {
        /// The error of the transport.
        r#source: io::Error,
    },
    /// The program has its own transport, and has chosen neither keys nor plaintext.
    #[error(
        "the node has its own transport and no keys: expected `Builder::keys` or \
         `Builder::keyring`, or `Builder::plaintext` if the transport admits only members"
    )]
    TransportWithoutKeys,
}

impl StartError {
    /// True if the caller asked for something impossible (exit code 2), false if the environment is
    /// the cause (exit code 1).
    pub fn misuse(&self) -> bool {
        match self {
            StartError::Merge { .. } | StartError::Exposed { .. } | StartError::ClockPaused => true,
            StartError::VoterWithoutDataDir | StartError::StoreWithoutDataDir => true,
            StartError::Keyring { .. } | StartError::Encrypted { .. } => true,
            StartError::Signing(_) => true,
            StartError::Keys { .. } | StartError::TransportWithoutKeys => true,
            StartError::Transport { .. } => false,
            StartError::Config(_) | StartError::Address { .. } | StartError::Refused(_) => true,
            StartError::Bind { .. } | StartError::DataDir { .. } | StartError::System { .. } => {
                false
            }
        }
    }
}

/// Why a node does not take an allow list of networks.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AllowListError {
    /// An entry is neither a network nor an address.
    #[error("allowed network {value:?}: expected {NETWORK_EXPECTED}")]
    Entry {
        /// The entry.
        value: String,
    },
    /// The list lacks the address of this node.
    #[error("the allowed networks lack {}, the address of this node: add its network", addr.ip())]
    OwnAddress {
        /// The address that the node advertises.
        addr: SocketAddr,
    },
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

pub(crate) const NETWORK_EXPECTED: &str = "an IP address or a network, such as 10.0.0.0/8";

impl From<AllowListError> for StartError {
    fn from(error: AllowListError) -> StartError {
        let (what, value, expected) = match error {
            AllowListError::Entry { value } => ("allowed network", value, NETWORK_EXPECTED),
            AllowListError::OwnAddress { addr } => (
                "advertised address",
                addr.to_string(),
                "one within the allowed networks (gossip_allow)",
            ),
            AllowListError::Stopped(_) => unreachable!("a node that has not started cannot stop"),
        };
        StartError::Address { what, value, expected }
    }
}

/// What is wrong with a data directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataDirFault {
    /// Another node has locked it.
    #[error("in use by another node")]
    InUse,
    /// The path names a file.
    #[error("not a directory")]
    NotADirectory,
    /// Permissions are missing, or the file system is read-only.
    #[error("unreadable: {0}")]
    Unreadable(io::Error),
    /// Its content is damaged.
    #[error(
        "tidings.redb is corrupt: {0}: restore a backup of the directory, or move it away so that \
         the node fetches the data from other members"
    )]
    Corrupt(String),
    /// The disk or the quota is full.
    #[error("disk full: {0}")]
    Full(io::Error),
    /// An incompatible release wrote it.
    #[error("written in format {found}, this version reads format {expected}")]
    Format {
        /// The format of the directory.
        found: u32,
        /// The format that this release reads.
        expected: u32,
    },
    /// It was deleted or replaced while the node was running.
    #[error("deleted or replaced while the node was running: restart the node")]
    Gone,
    /// The library was built without the feature `disk`.
    #[error("this build cannot use one: expected the feature `disk` of the crate `tidings`")]
    Unsupported,
    /// Any other error of the operating system.
    #[error("{0}")]
    Io(io::Error),
    /// It holds the data of another cluster.
    #[error(
        "belongs to {}, but `cluster` is {expected:?}: correct the name, or use an empty directory",
        found.as_ref().map_or("another cluster".to_owned(), |name| format!("the cluster {name:?}"))
    )]
    Cluster {
        /// The cluster of the directory. Releases up to 0.2 did not record its name.
        found: Option<String>,
        /// The cluster in the settings.
        expected: String,
    },
}

impl From<io::Error> for DataDirFault {
    fn from(e: io::Error) -> DataDirFault {
        use io::ErrorKind::*;
        match e.kind() {
            PermissionDenied | ReadOnlyFilesystem => DataDirFault::Unreadable(e),
            StorageFull | QuotaExceeded | FileTooLarge => DataDirFault::Full(e),
            NotADirectory | AlreadyExists => DataDirFault::NotADirectory,
            InvalidData | UnexpectedEof => DataDirFault::Corrupt(e.to_string()),
            _ => DataDirFault::Io(e),
        }
    }
}

/// Why a call on a running node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node refused the request; the reason says what it expected.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The program's own merge function failed; nothing was stored.
    #[error("{}/{}: {}", one_line(keyspace), key.escape_ascii(), one_line(reason))]
    Merge {
        /// The name of the keyspace.
        keyspace: String,
        /// The key.
        key: Vec<u8>,
        /// Why it failed.
        reason: String,
    },
    /// A value does not have the type that the program expects.
    #[error("{}/{}: {}", one_line(keyspace), key.escape_ascii(), one_line(reason))]
    Value {
        /// The name of the keyspace.
        keyspace: String,
        /// The key.
        key: Vec<u8>,
        /// The expected type, and where the value differs from it.
        reason: String,
    },
    /// The program on another node did not answer a question.
    #[error("no answer from {}", one_line(name))]
    NoAnswer {
        /// The name of the member.
        name: String,
    },
    /// A service that cannot be offered, or that this node does not offer.
    #[error("service {id:?}: expected {expected}")]
    Service {
        /// The id of the service.
        id: String,
        /// What would have been valid.
        expected: String,
    },
    /// The node has ended.
    #[error("the node has stopped")]
    Stopped,
    /// An external node that cannot be registered or deregistered like this.
    #[error("external node {node:?}: expected {expected}")]
    External {
        /// The name of the node.
        node: String,
        /// What would have been valid.
        expected: String,
    },
    /// The node has left, but no member has confirmed [its own keys](crate::member_keys).
    #[error("this node has left, but no member has confirmed the last version of its own keys")]
    KeysNotDelivered,
}

/// The node has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped")]
pub struct Stopped;

impl From<Stopped> for Error {
    fn from(_: Stopped) -> Error {
        Error::Stopped
    }
}

/// Why a node has not joined its cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// Another live member has the name of this node, so this node has ended.
    #[error("{reason}")]
    NameTaken {
        /// The name of this node.
        name: String,
        /// A message that identifies the other member.
        reason: String,
    },
    /// The node has not joined in time. It keeps trying.
    #[error("not joined within {limit:?}: {cause}")]
    Timeout {
        /// The time that the caller allowed.
        limit: Duration,
        /// What keeps the node from joining.
        cause: CommandError,
    },
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// Why [`Node::set_keys`](crate::Node::set_keys) has changed nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetKeysError {
    /// The node was started without keys.
    #[error("this node runs without keys: expected a restart with them")]
    NotEncrypting,
    /// The keys cannot be used.
    #[error("keyring in memory: {0}")]
    Keys(KeyringFault),
    /// The keys accept plaintext, but this node signs.
    #[error("signatures need encryption: expected keys without the line `plain`")]
    Plain,
    /// A live member has none of these keys.
    #[error(
        "{member:?} has announced none of these keys: give it one and try again in a moment, or \
         set `force` to isolate it"
    )]
    CutsOff {
        /// The name of that member.
        member: String,
    },
    /// The node has ended.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl From<KeyringFault> for SetKeysError {
    fn from(fault: KeyringFault) -> SetKeysError {
        SetKeysError::Keys(fault)
    }
}

/// Why a node keeps its previous keyring.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RekeyError {
    /// The node was started without a keyring.
    #[error("this node runs without a keyring: expected a restart with one")]
    NoKeyring,
    /// The node got its keys from memory.
    #[error("this node has no keyring file: expected new keys through `Node::set_keys`")]
    NoFile,
    /// The file cannot be used.
    #[error(
        "keyring {}: {fault}; this node keeps its keys, but cannot restart until you fix the file",
        path.display()
    )]
    Keyring {
        /// The path of the keyring file.
        path: PathBuf,
        /// What is wrong with the file.
        fault: KeyringFault,
    },
    /// The file accepts plaintext, but this node signs.
    #[error(
        "keyring {}: signatures need encryption: expected a file without the line `plain`; this \
         node keeps its keys, but cannot restart until you fix the file",
        path.display()
    )]
    Plain {
        /// The path of the keyring file.
        path: PathBuf,
    },
    /// A live member has none of these keys.
    #[error(
        "keyring {}: it shares no key with {member:?}: give that member the key first, or run \
         `tidings reload --force` to isolate it; this node keeps its previous keys, but a restart \
         uses this file",
        path.display()
    )]
    CutsOff {
        /// The path of the keyring file.
        path: PathBuf,
        /// The name of that member.
        member: String,
    },
    /// The node has ended.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}
