//! The setting `data_dir`, and the directory of an agent that names none.

use std::env;
use std::path::PathBuf;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::kinds::{Kind, exact};
use super::{Loaded, Settings};
use crate::failure::Failure;
use crate::text;

pub(super) const KEY: &str = "data_dir";
const OFF: &str = "off";

/// For an agent that cannot use its default directory.
pub const REMEDIES: &str =
    "choose another place with --data-dir DIR, or keep nothing with --data-dir off";

impl Loaded {
    /// The data directory, if no setting has chosen it.
    pub fn default_data_dir(&self) -> Option<&PathBuf> {
        self.settings.data_dir.as_ref().filter(|_| self.is_default(KEY))
    }

    /// Creates that directory, and names it in the log. Only a start does this.
    pub fn create_default_data_dir(&self) -> Result<(), Failure> {
        let Some(dir) = self.default_data_dir() else { return Ok(()) };
        tidings_files::private::create_folder(dir).map_err(|error| {
            Failure::Failed(format!("data directory {}: {error}: {REMEDIES}", dir.display()))
        })?;

        tracing::info!("data directory: {}", dir.display());
        Ok(())
    }
}

/// Whether this value of the setting keeps nothing.
pub fn is_off(typed: &str) -> bool {
    text::word(typed) == OFF
}

pub(super) fn kind() -> Kind<Option<PathBuf>> {
    let read = |typed: &str| (!typed.is_empty()).then(|| text::path(typed));
    let directory = exact("the path of a directory, or off", read, |it| it.display().to_string());
    Kind { path: Option::as_deref, ..directory.or_none(OFF) }
}

/// Checks that a store has a directory.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let Settings { store, data_dir, .. } = &loaded.settings;
    if *store && data_dir.is_none() {
        let expected = "--data-dir DIR as well, where the store keeps its keys";
        return Err(loaded.refuse("store", "true", expected));
    }
    Ok(())
}

/// Chooses `tidings/CLUSTER/NAME` in the user's state directory, unless a setting has chosen.
pub(super) fn use_default(loaded: &mut Loaded) -> Result<(), Failure> {
    if !loaded.is_default(KEY) {
        return Ok(());
    }

    let chosen = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let Some(state) = chosen.or_else(|| Some(env::home_dir()?.join(".local/state"))) else {
        return Err(Failure::Failed(format!(
            "data directory: this user has no home directory: {REMEDIES}"
        )));
    };
    let Settings { gossip, name, data_dir, .. } = &mut loaded.settings;
    *data_dir =
        Some(state.join("tidings").join(folder_name(&gossip.cluster)).join(folder_name(name)));
    Ok(())
}

/// One part of a path, which no other text gets. Letters of all scripts stay as they are, because
/// a long name would not fit into the 255 bytes of a file name with three for each of its own.
fn folder_name(text: &str) -> String {
    let mut name = String::new();
    for letter in text.chars() {
        let is_inner_dot = letter == '.' && !name.is_empty();
        if letter.is_alphanumeric() || matches!(letter, '-' | '_') || is_inner_dot {
            name.push(letter);
        } else {
            name.extend(utf8_percent_encode(letter.encode_utf8(&mut [0; 4]), NON_ALPHANUMERIC));
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use std::path::{Component, Path};

    use percent_encoding::percent_decode_str;

    use super::*;

    #[test]
    fn each_text_is_one_folder_of_its_own() {
        assert_eq!(folder_name("wéb-1.example.com"), "wéb-1.example.com");

        let letters = ['.', '/', '\\', '%', '2', 'F', 'E', ' ', '\0', '\n', 'é', '\u{202e}'];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let length = random.usize(1..6);
            let text = String::from_iter((0..length).filter_map(|_| random.choice(letters)));
            let name = folder_name(&text);

            let parts = Vec::from_iter(Path::new(&name).components());
            assert_eq!(parts, [Component::Normal(name.as_ref())], "{text:?}");
            assert_eq!(percent_decode_str(&name).decode_utf8().unwrap(), text);
        }
    }
}
