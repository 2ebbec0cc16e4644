//! The words that other programs search in our errors. They must never change.
//!
//! Our own code decides by types, and our own clients by the header `X-Tidings-Error`.

// The clients of Consul.
pub const DENIED: &str = "Permission denied";
pub const ACL_NOT_FOUND: &str = "ACL not found";
pub const ACLS_OFF: &str = "ACL support disabled";
pub const INVALID_SESSION: &str = "invalid session";
pub const UNKNOWN_CHECK: &str = "Unknown check ID";
pub const UNKNOWN_SERVICE: &str = "Unknown service ID";
pub const NO_TTL: &str = "does not have associated TTL";
pub const NO_PATH: &str = "No path to datacenter";
pub const INVALID_TTL: &str = "Invalid Session TTL";
/// OpenTofu and Terraform split their state only after this.
pub const TOO_LARGE: &str = "too large";

// The commands of release 0.9, and the scripts that follow its manual.
pub const NO_QUORUM: &str = "no quorum";
pub const OUTCOME_UNKNOWN: &str = "outcome unknown";
