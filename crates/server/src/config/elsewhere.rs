//! Judges the settings of another host, without the environment, files or interfaces of this one.

use std::path::Path;

use super::row::Effect;
use super::sources::from_text;
use super::table::row;
use super::{
    Loaded, access, apply, assemble, data_dir, following, mirror, or_first, signatures, sites,
    slips, strong,
};
use crate::failure::Failure;

/// An error names the setting but no line, because the text is in no file yet.
pub fn read(text: &str) -> Result<Loaded, String> {
    let loaded = or_first(|failures| {
        let mut loaded = assemble(&from_text(Path::new(""), text, failures).given, failures);
        slips::check_paths(&mut loaded, failures);
        failures.extend(following::redirect(&mut loaded).err());

        let checks =
            [signatures::check, strong::check, data_dir::check, sites::check, access::check];
        failures.extend(checks.iter().filter_map(|check| check(&loaded).err()));
        failures.extend(mirror::check(&loaded).err());
        failures.extend(loaded.check_dns().err());
        loaded
    });
    loaded.map_err(|failure| without_origin(&failure))
}

/// Refuses only what the flags and the environment of that host cannot mend, such as a typo.
pub fn check_values(text: &str) -> Result<(), String> {
    let loaded = or_first(|failures| {
        let given = from_text(Path::new(""), text, failures).given;
        let mut loaded = Loaded::defaults();
        failures.extend(given.iter().filter_map(|value| apply(&mut loaded, value).err()));
        loaded
    });
    loaded.map(drop).map_err(|failure| without_origin(&failure))
}

/// Whether a reload would leave some of the differences unapplied.
pub fn needs_restart(old: &Loaded, new: &Loaded) -> bool {
    let (_, others) = old.differing(new);
    old.settings.signatures.is_on() != new.settings.signatures.is_on()
        || others.iter().any(|key| row(key).is_none_or(|row| row.effect == Effect::Restart))
}

fn without_origin(failure: &Failure) -> String {
    let is_of_origin = |letter| matches!(letter, ':' | ' ' | '0'..='9');
    failure.to_string().trim_start_matches(is_of_origin).to_owned()
}
