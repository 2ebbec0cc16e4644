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
    /// Its text begins with words that Patroni searches.
    Ttl(String),
}
