//! The answer of `/v1/tidings/browse`.

use serde::Serialize;

#[derive(Serialize)]
pub struct Browsed {
    pub items: Vec<Item>,
    /// The parameter `after` for the next page.
    pub next: Option<String>,
    /// Why the items may be outdated or incomplete.
    pub warning: Option<String>,
    /// Whether the caller may write the key that equals the prefix.
    pub may_write: bool,
    /// Whether it may write any key with the prefix.
    pub may_write_below: bool,
}

/// A key, or a folder.
#[derive(Serialize)]
pub struct Item {
    pub key: String,
    /// The bytes of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_b64: Option<String>,
    pub folder: bool,
    pub strong: bool,
    /// The length of the value as it is stored.
    pub bytes: Option<u64>,
    /// The beginning of a value that is text.
    pub preview: Option<String>,
    /// Of a value that merges.
    pub kind: Option<&'static str>,
}
