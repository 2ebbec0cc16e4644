//! Why another site gave no answer.

use std::fmt;

/// Why another site gave no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct SiteError {
    /// The site that was asked for.
    pub site: String,
    /// The kind of the cause.
    pub fault: Fault,
    /// The cause in words.
    pub reason: String,
}

/// The kind of a [`SiteError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Fault {
    /// No gateway answers, here or there. A write was not sent.
    Unreachable,
    /// The gateways know no site of this name, or this cluster has no gateway.
    Unknown,
    /// An operator has removed the site.
    Removed,
    /// A write was sent, and no answer came. It may or may not take effect.
    OutcomeUnknown,
    /// The site does not grant this to other sites.
    Denied,
    /// The gateways of this cluster belong to another site than this node.
    Conflict,
    /// The request or its answer exceeds a limit.
    TooLarge,
    /// The request is not possible here, or not now.
    Refused,
    /// This node has stopped.
    Stopped,
}

impl SiteError {
    /// This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub fn new(site: &str, fault: Fault, reason: impl Into<String>) -> SiteError {
        SiteError { site: site.to_owned(), fault, reason: reason.into() }
    }

    pub(super) fn unreachable(site: &str, reason: impl Into<String>) -> SiteError {
        SiteError::new(site, Fault::Unreachable, reason)
    }

    pub(super) fn stopped(site: &str) -> SiteError {
        SiteError::new(site, Fault::Stopped, "this node has stopped")
    }
}

impl fmt::Display for SiteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "site {:?}: {}", self.site, self.reason)
    }
}

impl std::error::Error for SiteError {}
