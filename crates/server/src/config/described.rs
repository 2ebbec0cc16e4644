//! What the tables say about each setting. A test generates the manual's page of settings from it.

use super::Settings;
use super::kinds::Form;
use super::row::{Effect, Row};
use super::table::ROWS;
use super::{handlers, join, sources};

/// The keys of `[[handlers]]`, each with its description.
pub const HANDLER_KEYS: &[(&str, &str)] = &handlers::KEYS;
/// The keys of `[keyspace.NAME]`, each with its description.
pub const KEYSPACE_KEYS: &[(&str, &str)] = &sources::KEYSPACE_KEYS;

pub struct Described {
    /// The key in the file, with its section.
    pub key: &'static str,
    pub about: &'static str,
    pub expected: &'static str,
    /// The name of its flag, and the help of that.
    pub flag: Option<(&'static str, &'static str)>,
    /// Empty if there is none.
    pub default: String,
    pub is_list: bool,
    pub needs_restart: bool,
}

/// All settings that have one value.
pub fn all() -> Vec<Described> {
    let defaults = Settings::default();
    let describe = |row: &Row| Described {
        key: row.key,
        about: row.about,
        expected: row.expected,
        flag: row.flag.as_ref().map(|flag| (flag.name, flag.help)),
        default: (row.show)(&defaults),
        is_list: row.form == Form::List,
        needs_restart: row.effect == Effect::Restart,
    };

    // It has no row, because only the file may name it.
    let join_command = Described {
        key: join::KEY,
        about: join::ABOUT,
        expected: super::program::RUN_EXPECTED,
        flag: None,
        default: String::new(),
        is_list: false,
        needs_restart: false,
    };
    ROWS.iter().map(describe).chain([join_command]).collect()
}
