//! The kinds of random scenarios, named by what they test.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A kind of random scenario. Within one version, a workload and a seed always give the same run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", try_from = "Value")]
pub enum Workload {
    /// Faults of networks, clocks and disks, under any valid settings.
    #[default]
    Network,
    /// Processes that stop, start, share a name, or run on copied and restored disks.
    Restarts,
    /// Restarts, with so many writes that nodes throttle each other.
    Overload,
}

impl Workload {
    pub const ALL: [Workload; 3] = [Workload::Network, Workload::Restarts, Workload::Overload];

    /// The workload that a number stands for, in `--generation` and in files of earlier releases.
    pub fn from_generation(generation: u64) -> Option<Workload> {
        Workload::ALL.into_iter().find(|workload| (1..=workload.generation()).contains(&generation))
    }

    /// The highest number that stands for this workload.
    pub fn generation(self) -> u64 {
        match self {
            Workload::Network => 3,
            Workload::Restarts => 4,
            Workload::Overload => 5,
        }
    }

    /// Whether processes run as under a service manager, which waits for one that leaves and
    /// restarts one that has ended.
    pub(super) fn is_supervised(self) -> bool {
        self != Workload::Network
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Workload::Network => "network",
            Workload::Restarts => "restarts",
            Workload::Overload => "overload",
        })
    }
}

impl FromStr for Workload {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Workload, &'static str> {
        Workload::ALL.into_iter().find(|workload| workload.to_string() == name).ok_or(EXPECTED)
    }
}

impl TryFrom<Value> for Workload {
    type Error = String;

    fn try_from(value: Value) -> Result<Workload, String> {
        let named = value.as_str().and_then(|name| name.parse().ok());
        let numbered = value.as_u64().and_then(Workload::from_generation);
        named.or(numbered).ok_or_else(|| format!("workload = {value}: {EXPECTED}"))
    }
}

const EXPECTED: &str = "expected network, restarts or overload";

#[cfg(test)]
mod tests {
    use super::Workload::*;
    use crate::swarm::Scenario;

    #[test]
    fn a_file_may_name_a_generation_instead_of_a_workload() {
        let text = Scenario::from_seed(Network, 1).to_text();
        let read = [0, 1, 2, 3, 4, 5, 6].map(|n| {
            let old = text.replace(r#""workload":"network""#, &format!(r#""generation":{n}"#));
            Scenario::parse(&old).ok().map(|scenario| scenario.options.workload)
        });
        assert_eq!(read[1..6], [Network, Network, Network, Restarts, Overload].map(Some));
        assert_eq!((read[0], read[6]), (None, None));
    }
}
