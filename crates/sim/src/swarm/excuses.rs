//! Why a scenario may pass without meeting a rule. The tests limit how often each is needed.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScenarioExcuse {
    /// A member lies, so only the limits are checked.
    Liar,
    /// The settings promise no time for convergence.
    NoBound,
    /// Under a phi detector, the nodes were equal only between two false alarms.
    FalseAlarms,
    /// The nodes were equal late, because the clock of one had stood still.
    StoppedClock,
    /// Faults had erased all that connected two parts, so the operator had to join them.
    Strangers,
    /// A node has rejected entries at a limit, so the states may differ.
    Full,
    /// A fault took the last copy of a write (rule 19).
    LastCopyLost,
    /// A tombstone could not wait for a value that its delete had not seen (rule 20).
    UnseenValue,
}
