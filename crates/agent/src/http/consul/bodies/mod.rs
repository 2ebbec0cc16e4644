//! Reads the JSON of sessions and transactions. It names nothing else of the agent, so that `fuzz/`
//! can compile it.

mod json;
pub(crate) mod session;
#[cfg(test)]
mod tests;
pub(crate) mod txn;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Malformed(String),
    TooLarge(String),
    /// Only Consul has this.
    Unsupported(String),
    /// Patroni recognises the beginning of this text.
    Ttl(String),
}
