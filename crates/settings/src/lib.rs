//! Reads and writes the settings of the protocol by name, for configuration files and command
//! lines.

pub mod duration;
mod table;

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::{
    Avoidance, Broadcast, Damping, Detector, PeerChoice, ProbeOrder, Reconciliation, SplitPolicy,
    Zones,
};

pub use self::table::SETTINGS;

/// One setting of [`Config`].
pub struct Setting {
    pub name: &'static str,
    /// The key in an agent's configuration file, including its section.
    pub key: &'static str,
    /// What the manual says about it.
    pub about: &'static str,
    pub expected: &'static str,
    pub read: fn(&mut Config, &str) -> Option<()>,
    pub show: fn(&Config) -> String,
    /// Gives the first settings the value of the second.
    pub copy: fn(&mut Config, &Config),
    /// Whether its value is a list of names, whose case counts.
    pub is_list: bool,
}

/// A kind of value.
trait Written: Sized {
    const EXPECTED: &'static str;
    const IS_LIST: bool = false;
    fn read(text: &str) -> Option<Self>;
    fn show(&self) -> String;
}

pub fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|s| s.name == name)
}

/// The named set of defaults.
pub fn profile(name: &str) -> Option<Config> {
    match name {
        "local" => Some(Config::local()),
        "lan" => Some(Config::lan()),
        "wan" => Some(Config::wan()),
        _ => None,
    }
}

impl Written for Duration {
    const EXPECTED: &'static str = "a duration such as 500ms or 5s";
    fn read(text: &str) -> Option<Duration> {
        duration::parse(text)
    }
    fn show(&self) -> String {
        duration::show(*self)
    }
}

impl Written for Zones {
    const EXPECTED: &'static str = "names of zones with commas between, none empty, none twice";
    const IS_LIST: bool = true;
    fn read(text: &str) -> Option<Zones> {
        text.parse().ok()
    }
    fn show(&self) -> String {
        self.to_string()
    }
}

macro_rules! parsed {
    ($($kind:ty: $expected:literal),*) => {
        $(impl Written for $kind {
            const EXPECTED: &'static str = $expected;
            fn read(text: &str) -> Option<$kind> {
                text.parse().ok()
            }
            fn show(&self) -> String {
                self.to_string()
            }
        })*
    };
}

parsed! {
    usize: "a whole number", u32: "a whole number", f64: "a number", bool: "true or false",
    Detector: "swim, heartbeat, phi, phi-normal, phi-akka or phi-exponential",
    Reconciliation: "auto, sketch, merkle or digest", Damping: "sends, counter, coin or age", PeerChoice: "uniform, shuffled or zoned", Broadcast: "gossip or tree",
    ProbeOrder: "paired or random", Avoidance: "auto, on or off",
    SplitPolicy: "none, keep-majority, static-quorum, keep-oldest or lease"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_parses_its_own_output() {
        let mut config = Config::wan();
        for setting in SETTINGS {
            let text = (setting.show)(&config);
            assert_eq!((setting.read)(&mut config, &text), Some(()), "{} {text:?}", setting.name);
            assert!((setting.read)(&mut config, "non,,sense").is_none(), "{}", setting.name);
        }
        assert_eq!(config, Config::wan());
    }
}
