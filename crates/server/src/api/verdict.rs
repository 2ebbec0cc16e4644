//! The answer of `/v1/tidings/verdict`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// That of the worst problem.
    pub level: Level,
    pub summary: String,
    /// The worst first. No name appears twice.
    pub problems: Vec<Problem>,
    /// How many failed members are ordinary losses of autoscaled hosts, and so no problem.
    #[serde(default)]
    pub expected_losses: usize,
    /// The same for all members together, with one problem for each cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Box<Verdict>>,
}

/// The texts are whole sentences, with commands in backticks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Problem {
    pub name: String,
    pub level: Level,
    pub what: String,
    /// What it costs clients.
    pub cost: String,
    /// What the operator should do.
    pub next: String,
    /// What `next` asks the operator to look at.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<ProblemSubject>,
    /// In the verdict of the cluster: `what` in about a dozen words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// There too: the members that report it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// There too: the names of further problems with the same cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub includes: Vec<String>,
    /// The other members whose words it has.
    #[serde(skip)]
    pub authors: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProblemSubject {
    Member(String),
    Service(String),
}

/// The number is the value of the gauge, and the exit code of `tidings status --check`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    #[default]
    Ok = 0,
    Warning = 1,
    Critical = 2,
}

impl Verdict {
    /// That of the cluster, or else that of an agent which knows no other.
    pub fn widest(&self) -> &Verdict {
        self.cluster.as_deref().unwrap_or(self)
    }
}

impl Problem {
    pub fn headline(&self) -> &str {
        self.headline.as_ref().unwrap_or(&self.what)
    }

    /// Whether only the checks of services are at fault, and nothing in the cluster itself.
    pub fn is_of_applications(&self) -> bool {
        self.names().all(|name| ["service_degraded", "service_unavailable"].contains(&name))
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        [&self.name].into_iter().chain(&self.includes).map(String::as_str)
    }
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Level::Ok => "ok",
            Level::Warning => "warning",
            Level::Critical => "critical",
        }
    }
}
