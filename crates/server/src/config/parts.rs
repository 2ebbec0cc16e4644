//! The parts that a quick build leaves out, and the message for whoever asks for one of them.

use super::table::settings;
use super::{Loaded, Origin, Settings};
use crate::failure::Failure;

/// A part of the program that has its own feature in `crates/agent/Cargo.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Consensus,
    Store,
    Scripts,
    Sites,
    Dns,
    Encryption,
    Tls,
    Hcl,
    Simulator,
}

impl Part {
    /// Says that this build lacks the part, and how to get it.
    pub fn absence(self) -> String {
        let (subject, target) = match self {
            Part::Consensus => ("consensus is", Some("demo-locks")),
            Part::Store => ("the store is", Some("demo-store")),
            Part::Scripts => ("Lua scripts are", None),
            Part::Sites => ("sites are", Some("demo-sites")),
            Part::Dns => ("DNS is", None),
            Part::Encryption => ("encryption is", None),
            Part::Tls => ("TLS is", None),
            Part::Hcl => ("HCL is", None),
            Part::Simulator => ("the simulator is", Some("experiments")),
        };

        let message = not_built(subject);
        match target {
            Some(target) => format!("{message}; `make {target}` is quicker, and adds this part"),
            None => message,
        }
    }
}

/// `subject` includes its verb, as in "DNS is".
pub fn not_built(subject: &str) -> String {
    format!(
        "{subject} not in this build: run `make build` for the whole program, then use \
         target/release/tidings"
    )
}

/// The ways forward from an address that other hosts can reach, if `flag` names no keyring.
pub(super) fn keys_expected(flag: &str) -> String {
    if cfg!(not(feature = "encryption")) {
        return format!("a loopback address, or --plaintext; {}", Part::Encryption.absence());
    }

    format!(
        "a loopback address, or {flag} FILE to encrypt (`tidings keyring add FILE` makes it), or \
         --plaintext"
    )
}

/// The parts that this build lacks, of those that this crate has a feature for.
pub fn missing() -> Vec<Part> {
    let parts = [
        (Part::Consensus, cfg!(feature = "consensus")),
        (Part::Store, cfg!(feature = "store")),
        (Part::Sites, cfg!(feature = "sites")),
        (Part::Encryption, cfg!(feature = "encryption")),
        (Part::Tls, cfg!(feature = "tls")),
        (Part::Hcl, cfg!(feature = "hcl")),
    ];
    parts.into_iter().filter(|(_, is_built)| !is_built).map(|(part, _)| part).collect()
}

/// Refuses a setting that turns on a missing part.
pub(super) fn check(loaded: &Loaded, missing: &[Part]) -> Result<(), Failure> {
    for (key, part) in SWITCHES {
        if !missing.contains(&part) || has_default_value(loaded, key) {
            continue;
        }

        let place = match loaded.origin(key) {
            origin @ Origin::File { .. } => format!("{origin}: {key}"),
            origin => origin.to_string(),
        };
        return Err(Failure::Misuse(format!("{place}: {}", part.absence())));
    }
    Ok(())
}

fn has_default_value(loaded: &Loaded, key: &str) -> bool {
    let table = settings();
    let setting = table.iter().find(|setting| setting.key == key).expect("a known setting");
    setting.show(&loaded.settings) == setting.show(&Settings::defaults())
}

/// The store comes first, because a build with it also has the consensus that `--dev` needs.
const SWITCHES: [(&str, Part); 11] = [
    ("store", Part::Store),
    ("store_weight", Part::Store),
    ("redis", Part::Store),
    ("redis_tls", Part::Store),
    ("voter", Part::Consensus),
    ("strong", Part::Consensus),
    ("wan", Part::Sites),
    ("keyring", Part::Encryption),
    ("signatures", Part::Encryption),
    ("https", Part::Tls),
    ("redis_tls", Part::Tls),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::flags::Agent;
    use crate::config::load_all;

    const QUICK_BUILD: [Part; 5] =
        [Part::Consensus, Part::Store, Part::Sites, Part::Encryption, Part::Tls];

    fn refusal(flags: &Agent, missing: &[Part]) -> Option<String> {
        let loaded = load_all(flags, &mut Vec::new());
        check(&loaded, missing).err().map(|failure| failure.to_string())
    }

    #[test]
    fn a_flag_that_turns_on_a_missing_part_names_the_command_that_builds_it() {
        let plain = Agent::default;
        let given = |text: &str| Some(text.to_owned());
        for (flags, flag, part) in [
            (Agent { dev: true, ..plain() }, "--dev", Part::Store),
            (Agent { redis: given("127.0.0.1"), ..plain() }, "--redis", Part::Store),
            (Agent { voter: true, ..plain() }, "--voter", Part::Consensus),
            (Agent { wan: given("127.0.0.1"), ..plain() }, "--wan", Part::Sites),
            (Agent { keyring: given("keys"), ..plain() }, "--keyring", Part::Encryption),
            (Agent { signatures: given("warn"), ..plain() }, "--signatures", Part::Encryption),
            (Agent { https: given("127.0.0.1"), ..plain() }, "--https", Part::Tls),
        ] {
            let text = refusal(&flags, &QUICK_BUILD).expect(flag);

            assert_eq!(text, format!("{flag}: {}", part.absence()));
            assert!(text.contains("`make build`"), "{text}");
            assert_eq!(refusal(&flags, &[]), None);
        }
    }

    #[test]
    fn a_missing_part_may_be_turned_off() {
        let off = Some("off".to_owned());
        let flags = Agent { redis: off.clone(), wan: off, ..Agent::default() };

        assert_eq!(refusal(&flags, &QUICK_BUILD), None);
    }
}
