//! The options of a scenario. All are plain numbers, so that a scenario can be saved to a file,
//! loaded, and shrunk option by option.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::limits::Limits;

use super::action::Action;
use super::{Workload, network, restarts, settings};
use crate::network::{Conditions, Latency};
use crate::region::Regions;
use crate::wire_version::WireVersion;
use crate::world::WorldConfig;

/// The options of a run, without its actions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Options {
    pub workload: Workload,
    pub seed: u64,
    pub nodes: usize,
    /// The number of nodes in a second cluster on the same network.
    pub strangers: usize,
    /// This node also sends valid packets with wrong contents. Only rule 8 is checked then.
    pub liar: Option<usize>,
    pub profile: Profile,
    /// The settings that differ from the profile, in the format of settings files.
    pub settings: BTreeMap<String, String>,
    pub disks: Disks,
    #[serde(rename = "weather")]
    pub network: NetworkOptions,
    pub world: HostOptions,
    /// Nodes with odd numbers use a newer protocol version, whose additional frames and fields the
    /// others skip.
    pub mixed: bool,
    /// Saved scenarios have this field, which has to be false.
    #[serde(default, skip_serializing)]
    pub older: bool,
    /// Whether all nodes join before the first fault.
    pub calm_start: bool,
    pub keys: u64,
    pub safety_ms: u64,
    /// The weight of each action, in the order of the workload's list.
    pub weights: Vec<u64>,
    /// The probability in percent that a client operation comes before a step.
    #[serde(default)]
    pub clients: u64,
    #[serde(default)]
    pub limits: Option<LoweredLimits>,
    #[serde(default)]
    pub lasting: Vec<PermanentFault>,
}

/// Limits that are low enough to be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoweredLimits {
    pub keyspaces: usize,
    pub entries: usize,
    pub writers: usize,
}

/// Faults that never end. The rules must hold anyway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PermanentFault {
    /// All nodes have a seed that never answers.
    DeadSeed,
    /// The only seed of the first node is the node itself, under another address.
    OwnSeed,
    /// During the final checks, all nodes keep writing the same key.
    Contest,
    /// During the final checks, members with new names join and die.
    Dying,
    /// During the final checks, one member is dead and does not come back.
    Absent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Profile {
    Local,
    Lan,
    Wan,
}

/// Which nodes keep their state on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Disks {
    None,
    All,
    /// Nodes with even numbers.
    Half,
}

/// [`Conditions`] as plain numbers.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkOptions {
    pub latency: Delay,
    pub loss: f64,
    pub duplication: f64,
    pub corruption: f64,
    pub reordering: f64,
    pub reordered_by_us: u64,
    /// Hosts are distributed over this many places. Packets between places take longer.
    pub places: usize,
    pub between_places_us: u64,
    pub stream_bytes_per_second: u64,
    /// A host and the bytes per second of all its streams, until the faults end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub narrow_link: Option<(usize, u64)>,
}

/// [`Latency`] in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delay {
    Constant(u64),
    Uniform(u64, u64),
    Exponential { floor: u64, mean: u64 },
}

/// The properties of hosts and disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostOptions {
    pub unreachable: bool,
    pub disk_latency_ms: u64,
    pub socket_buffer_bytes: usize,
}

/// An action, and how long the world runs after it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    #[serde(flatten)]
    pub action: Action,
    pub then_ms: u64,
}

/// A complete scenario. Its steps are either listed or drawn from the seed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    pub options: Options,
    pub steps: Option<Vec<Step>>,
}

impl Options {
    /// Gives some scenarios a narrow link. Like their latency, its rate fits their probes: it is
    /// 256 kbit/s or 1 Mbit/s for a period of a second.
    pub(super) fn with_drawn_link(mut self) -> Options {
        let mut rng = Rng::fork(&Rng::from_u64(self.seed).bytes32(), "narrow link");
        let period = self.config(0).expect("drawn settings are valid").probe_period;
        let rate = [32_000.0, 128_000.0][rng.index(2)] / period.as_secs_f64();

        let link = (rng.index(self.nodes), rate as u64);
        self.network.narrow_link = rng.chance(0.15).then_some(link);
        self
    }

    /// The options of a seed.
    pub fn draw(workload: Workload, seed: u64) -> Options {
        let mut options = match workload {
            Workload::Network => network::draw(seed),
            Workload::Restarts => restarts::draw(seed),
            Workload::Overload => restarts::draw_throttled(seed),
        };
        // A tenth of the seeds gossip.
        if seed % 10 == 3 {
            options.settings.insert("broadcast".to_owned(), "gossip".to_owned());
        }
        options
    }

    pub(super) fn wire_version(&self, host: usize) -> Option<WireVersion> {
        (self.mixed && host % 2 == 1).then_some(WireVersion::Newer)
    }

    /// The settings of a node. An error names the invalid setting.
    pub fn config(&self, host: usize) -> Result<Config, String> {
        let mut config = match self.profile {
            Profile::Local => Config::local(),
            Profile::Lan => Config::lan(),
            Profile::Wan => Config::wan(),
        };
        settings::set(&mut config, &self.settings)?;
        config.durable = match self.disks {
            Disks::None => false,
            Disks::All => true,
            Disks::Half => host.is_multiple_of(2),
        };
        if let Some(LoweredLimits { keyspaces, entries, writers }) = self.limits {
            config.limits = Limits { keyspaces, entries, writers, ..config.limits };
        }
        config.check().map_err(|e| e.to_string())?;
        Ok(config)
    }

    /// Draws one of a workload's kinds of action by its weight. Without weights, it is the first.
    pub(super) fn draw_kind<'a, K>(&self, kinds: &'a [K], rng: &mut Rng) -> &'a K {
        let weighted = || kinds.iter().zip(self.weights.iter().copied());
        let mut draw = rng.below(weighted().map(|(_, weight)| weight).sum::<u64>().max(1));
        for (kind, weight) in weighted() {
            if draw < weight {
                return kind;
            }
            draw -= weight;
        }
        &kinds[0]
    }

    pub fn safety(&self) -> Duration {
        Duration::from_millis(self.safety_ms)
    }

    pub(super) fn world(&self) -> WorldConfig {
        WorldConfig {
            unreachable: self.world.unreachable,
            disk_latency: Duration::from_millis(self.world.disk_latency_ms),
            socket_buffer_bytes: self.world.socket_buffer_bytes,
            packets_kept: if self.workload == Workload::Network { 256 } else { 0 },
            ..WorldConfig::default()
        }
    }
}

impl NetworkOptions {
    pub fn conditions(&self) -> Conditions {
        let us = Duration::from_micros;
        let latency = match self.latency {
            Delay::Constant(d) => Latency::Constant(us(d)),
            Delay::Uniform(min, max) => Latency::Uniform(us(min), us(max)),
            Delay::Exponential { floor, mean } => {
                Latency::Exponential { floor: us(floor), mean: us(mean) }
            }
        };
        Conditions {
            latency,
            loss: self.loss,
            duplication: self.duplication,
            corruption: self.corruption,
            reordering: self.reordering,
            reordered_by: us(self.reordered_by_us),
            stream_bytes_per_second: self.stream_bytes_per_second,
        }
    }

    pub(super) fn regions(&self, hosts: usize) -> Regions {
        let way = Latency::Constant(Duration::from_micros(self.between_places_us));
        let of = (0..hosts).map(|host| (host % self.places) as u16).collect();
        Regions::new(self.places, of, |_, _| way)
    }
}

impl Scenario {
    pub fn from_seed(workload: Workload, seed: u64) -> Scenario {
        Scenario { options: Options::draw(workload, seed), steps: None }
    }

    /// Writes the file format: the options, then one step per line.
    pub fn to_text(&self) -> String {
        let steps: Vec<String> = self.steps.iter().flatten().map(json).collect();
        let steps = match &self.steps {
            None => "null".to_owned(),
            Some(_) if steps.is_empty() => "[]".to_owned(),
            Some(_) => format!("[\n{}\n]", steps.join(",\n")),
        };
        format!("{{\"options\":{},\n\"steps\":{steps}}}\n", json(&self.options))
    }

    /// Reads the file format. An error names the line and what was expected.
    pub fn parse(text: &str) -> Result<Scenario, String> {
        let scenario: Scenario = serde_json::from_str(text).map_err(|e| e.to_string())?;
        let options = &scenario.options;
        let counts = [
            ("nodes", options.nodes, 2, 1000),
            ("strangers", options.strangers, 0, 1000),
            ("places", options.network.places, 1, 1000),
        ];
        for (what, count, min, max) in counts {
            if !(min..=max).contains(&count) {
                return Err(format!("{what} = {count}: expected {min} to {max}"));
            }
        }
        let shares = [
            ("loss", options.network.loss),
            ("duplication", options.network.duplication),
            ("corruption", options.network.corruption),
            ("reordering", options.network.reordering),
        ];
        for (what, share) in shares {
            if !(0.0..=1.0).contains(&share) {
                return Err(format!("{what} = {share}: expected 0 to 1"));
            }
        }
        if options.older {
            return Err("older = true: expected false".to_owned());
        }
        if options.keys == 0 {
            return Err("keys = 0: expected at least 1".to_owned());
        }
        options.config(0)?;
        Ok(scenario)
    }
}

/// Formats a value as one line.
fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data has a JSON form")
}
