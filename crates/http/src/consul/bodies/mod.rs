//! Reads the JSON of sessions and transactions.

pub mod session;
#[cfg(test)]
mod tests;
pub mod txn;

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    Malformed(String),
    TooLarge(String),
    /// Only Consul has this.
    Unsupported(String),
    /// Patroni recognises the beginning of this text.
    Ttl(String),
}
