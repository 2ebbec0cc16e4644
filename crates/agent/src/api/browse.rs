//! The answer of `/v1/tidings/browse`.

use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct Browsed {
    pub(crate) items: Vec<Item>,
    /// The parameter `after` for the next page.
    pub(crate) next: Option<String>,
    /// Why the items may be outdated or incomplete.
    pub(crate) warning: Option<String>,
}

/// A key, or a folder.
#[derive(Serialize)]
pub(crate) struct Item {
    pub(crate) key: String,
    /// The bytes of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_b64: Option<String>,
    pub(crate) folder: bool,
    pub(crate) strong: bool,
    /// The length of the value as it is stored.
    pub(crate) bytes: Option<u64>,
    /// The beginning of a value that is text.
    pub(crate) preview: Option<String>,
    /// Of a value that merges.
    pub(crate) kind: Option<&'static str>,
}
