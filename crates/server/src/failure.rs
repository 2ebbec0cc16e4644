//! Why a command or the agent ends early, and how that is printed.

use std::io;

/// Why a command ended early.
#[derive(Debug)]
pub enum Failure {
    /// The user asked for something impossible or misspelt: exit 2.
    Misuse(String),
    /// The operation failed: exit 1.
    Failed(String),
    /// The same, for a cause that the agent has named.
    Refused(ErrorCode, String),
    /// The reader of our output closed it: exit 0.
    PipeClosed,
}

/// The causes by which the commands and the dashboard act. The agent names one in a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCode {
    Denied,
    NeedsToken,
    UnknownToken,
    NoQuorum,
    OutcomeUnknown,
    UnknownKey,
    /// The key is not in the version that the write has expected.
    Changed,
}

impl ErrorCode {
    pub const HEADER: &str = "x-tidings-error";
    /// In the order of the variants.
    pub const NAMES: [(ErrorCode, &str); 7] = [
        (ErrorCode::Denied, "denied"),
        (ErrorCode::NeedsToken, "needs_token"),
        (ErrorCode::UnknownToken, "unknown_token"),
        (ErrorCode::NoQuorum, "no_quorum"),
        (ErrorCode::OutcomeUnknown, "outcome_unknown"),
        (ErrorCode::UnknownKey, "unknown_key"),
        (ErrorCode::Changed, "changed"),
    ];

    pub fn as_str(self) -> &'static str {
        ErrorCode::NAMES[self as usize].1
    }

    pub fn named(name: &[u8]) -> Option<ErrorCode> {
        ErrorCode::NAMES
            .into_iter()
            .find_map(|(code, own)| (own.as_bytes() == name).then_some(code))
    }
}

impl Failure {
    /// The same failure with a text in front.
    pub fn after(self, came_to: &str) -> Failure {
        match self {
            Failure::Misuse(text) => Failure::Misuse(format!("{came_to}: {text}")),
            Failure::Failed(text) => Failure::Failed(format!("{came_to}: {text}")),
            Failure::Refused(code, text) => Failure::Refused(code, format!("{came_to}: {text}")),
            Failure::PipeClosed => Failure::PipeClosed,
        }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::Misuse(text) | Failure::Failed(text) | Failure::Refused(_, text) => {
                f.write_str(text)
            }
            Failure::PipeClosed => f.write_str("the reader of the output closed it"),
        }
    }
}

/// Why a port could not be bound.
/// `other` is the program that has the same default port, and `flag` sets another one.
pub fn bind_reason(error: &io::Error, other: &str, flag: &str) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => format!(
            "the port is taken, perhaps by another agent or by {other}; {flag} sets another one"
        ),
        io::ErrorKind::AddrNotAvailable => "this host does not have the address".to_owned(),
        io::ErrorKind::PermissionDenied => {
            "no permission for this port; under systemd, add CAP_NET_BIND_SERVICE to both \
             AmbientCapabilities and CapabilityBoundingSet"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

/// Prints a text as one line on standard error.
pub fn print_error(text: &str) {
    use std::io::Write;
    let line: Vec<&str> = text.lines().map(str::trim).filter(|l| !l.is_empty()).collect();
    let _ = writeln!(io::stderr(), "tidings: {}", line.join("; "));
}
