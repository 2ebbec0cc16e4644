//! Feature flags as users see them: typed settings of the whole cluster, and the changes that can
//! be made to them.

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum ValueType {
    /// `true` or `false`.
    Bool,
    /// A signed 64-bit decimal integer.
    Integer,
    /// A finite decimal number.
    Number,
    /// Any text.
    Text,
    /// A JSON document. The core stores it as text; the HTTP layer parses and checks it.
    Json,
}

impl ValueType {
    #[doc(hidden)]
    pub const ALL: [ValueType; 5] =
        [ValueType::Bool, ValueType::Integer, ValueType::Number, ValueType::Text, ValueType::Json];

    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            ValueType::Bool => "bool",
            ValueType::Integer => "integer",
            ValueType::Number => "number",
            ValueType::Text => "text",
            ValueType::Json => "json",
        }
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<ValueType> {
        ValueType::ALL.into_iter().find(|kind| kind.as_str() == text)
    }

    #[doc(hidden)]
    pub fn code(self) -> u8 {
        ValueType::ALL.iter().position(|&k| k == self).expect("all types are listed") as u8
    }

    #[doc(hidden)]
    pub fn from_code(code: u8) -> Option<ValueType> {
        ValueType::ALL.get(usize::from(code)).copied()
    }

    /// Checks a value. The error says what was expected.
    pub fn check(self, text: &str) -> Result<(), &'static str> {
        let (fits, expected) = match self {
            ValueType::Bool => (matches!(text, "true" | "false"), "true or false"),
            ValueType::Integer => (text.parse::<i64>().is_ok(), "a 64-bit integer"),
            ValueType::Number => {
                (text.parse::<f64>().is_ok_and(f64::is_finite), "a finite decimal number")
            }
            ValueType::Text | ValueType::Json => (true, ""),
        };
        if fits { Ok(()) } else { Err(expected) }
    }
}

impl std::fmt::Display for ValueType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// The members that receive a staged value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Share {
    /// The share of the members in the zone, or of all members, in hundredths of a percent: 1 to
    /// 10,000. A hash of the member's name decides, so a larger share only adds members.
    pub basis_points: u16,
    /// If set, only members whose tag `zone` has this value are included.
    pub zone: Option<String>,
    /// The share of the included members that may fail without stopping the stage, in hundredths of
    /// a percent: 0 to 5,000.
    pub tolerated_points: u16,
    /// If set, agents stop the stage when this service fails, and failed members alone do not. This
    /// exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub service: Option<String>,
}

impl Share {
    /// The `basis_points` of a share that includes all members.
    pub const ALL_POINTS: u16 = 10_000;
    /// The highest `tolerated_points`. The members that remain have to confirm the failures.
    pub const TOLERATED_POINTS_MAX: u16 = 5_000;

    /// This percentage of all members. A stage is refused unless it is between 0.01 and 100.
    pub fn percent(percent: f64) -> Share {
        let basis_points = (percent * 100.0).round() as u16;
        Share { basis_points, zone: None, tolerated_points: 0, service: None }
    }

    /// Restricts the share to the members of one zone.
    #[must_use]
    pub fn in_zone(self, zone: impl Into<String>) -> Share {
        Share { zone: Some(zone.into()), ..self }
    }

    /// Lets the stage go on until more than this percentage of its members have failed. A member
    /// counts once, also if it returns. A stage is refused if this exceeds 50.
    #[must_use]
    pub fn tolerating(self, percent: f64) -> Share {
        Share { tolerated_points: (percent * 100.0).round() as u16, ..self }
    }

    /// How many of so many members may fail.
    #[doc(hidden)]
    pub fn tolerated(&self, members: usize) -> usize {
        members * usize::from(self.tolerated_points) / usize::from(Share::ALL_POINTS)
    }
}

/// A change that a user makes to a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum FlagChange {
    /// Gives the flag a type and a value for all members at once. Ends a stage.
    Set {
        /// The type of the flag.
        kind: ValueType,
        /// The value, as text.
        value: String,
    },
    /// Gives a share of the members another value, until the stage is promoted, rolled back or
    /// stopped. Staging the same value again changes the share.
    Stage {
        /// The new value, as text.
        value: String,
        /// The members that get it.
        share: Share,
    },
    /// Gives the staged value to all members.
    Promote,
    /// Ends the stage: all members have the old value again.
    RollBack,
    /// Withdraws a staged value that causes trouble: all members have the old value at once. A stop
    /// wins over a concurrent change of the share.
    Stop {
        /// An explanation for operators, 1 to 256 bytes.
        reason: String,
    },
    /// Deletes the flag.
    Delete,
}

/// Why a change to a flag was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum FlagRefused {
    /// The flag does not exist; set it first.
    Unknown,
    /// No stage is under way.
    NoStage,
    /// The stage was stopped. Roll it back before staging a value again.
    Stopped,
    /// The value does not have the type of the flag, or is longer than 16 KiB.
    Value {
        /// What would have been valid.
        expected: &'static str,
    },
    /// The name is empty or longer than 128 bytes.
    Name,
    /// The share is not between 0.01 and 100 %, or its zone is invalid.
    Share,
    /// The reason is empty or longer than 256 bytes.
    Reason,
    /// The stage would tolerate the failure of more than half of its members.
    Tolerance,
}
