//! What an agent's programs may hold and take over, under a split policy.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct TakeOver {
    pub owning: String,
    pub may_hold: bool,
    pub free: Vec<FreeMember>,
}

#[derive(Serialize, Deserialize)]
pub struct FreeMember {
    pub id: String,
    pub name: String,
}

impl TakeOver {
    /// Leaves out the members whose names the caller may not read.
    pub fn new(told: &tidings::members::TakeOver, mut shows: impl FnMut(&str) -> bool) -> TakeOver {
        let shown = told.free.iter().filter(|member| shows(&member.name));
        let free =
            shown.map(|member| FreeMember { id: member.id.to_string(), name: member.name.clone() });
        TakeOver {
            owning: told.owning.as_str().to_owned(),
            may_hold: told.may_hold,
            free: free.collect(),
        }
    }
}
