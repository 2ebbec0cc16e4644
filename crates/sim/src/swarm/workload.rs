//! The kinds of random scenarios, named by what they test.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A kind of random scenario. Within one version, a workload and a seed always give the same run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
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

const EXPECTED: &str = "expected network, restarts or overload";
