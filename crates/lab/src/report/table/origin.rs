//! Where an expected value comes from: a publication, or this project.

/// The origin of an expected value. The texts name its place in the publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A table, a figure or a section of a paper prints the value.
    Printed(&'static str),
    /// The value follows from a formula of a paper.
    Formula(&'static str),
    /// The value is attributed to a paper, but was not checked against the paper itself.
    SecondHand(&'static str),
    /// A public programming challenge sets the limit.
    Challenge(&'static str),
    /// An earlier simulation by this project gave the value.
    OwnSimulation,
    /// This project has calculated the value.
    OwnFormula,
    /// This project has chosen the value as a goal or a limit.
    OwnTarget,
}

/// An origin without its place, by which rows are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OriginKind {
    Printed,
    Formula,
    SecondHand,
    Challenge,
    OwnSimulation,
    OwnFormula,
    OwnTarget,
}

impl Origin {
    pub fn kind(self) -> OriginKind {
        match self {
            Origin::Printed(_) => OriginKind::Printed,
            Origin::Formula(_) => OriginKind::Formula,
            Origin::SecondHand(_) => OriginKind::SecondHand,
            Origin::Challenge(_) => OriginKind::Challenge,
            Origin::OwnSimulation => OriginKind::OwnSimulation,
            Origin::OwnFormula => OriginKind::OwnFormula,
            Origin::OwnTarget => OriginKind::OwnTarget,
        }
    }

    /// The origin as a row shows it.
    pub fn label(self) -> String {
        match self {
            Origin::Printed(place) | Origin::Challenge(place) => place.to_owned(),
            Origin::Formula(name) => format!("paper's formula {name}"),
            Origin::SecondHand(place) => format!("{place}, second-hand"),
            Origin::OwnSimulation | Origin::OwnFormula | Origin::OwnTarget => {
                self.kind().label().to_owned()
            }
        }
    }
}

impl OriginKind {
    pub const ALL: [OriginKind; 7] = [
        OriginKind::Printed,
        OriginKind::Formula,
        OriginKind::SecondHand,
        OriginKind::Challenge,
        OriginKind::OwnSimulation,
        OriginKind::OwnFormula,
        OriginKind::OwnTarget,
    ];

    pub fn is_paper(self) -> bool {
        matches!(self, OriginKind::Printed | OriginKind::Formula | OriginKind::SecondHand)
    }

    pub fn is_ours(self) -> bool {
        matches!(self, OriginKind::OwnSimulation | OriginKind::OwnFormula | OriginKind::OwnTarget)
    }

    /// The name in a table of totals.
    pub fn label(self) -> &'static str {
        match self {
            OriginKind::Printed => "printed in a paper",
            OriginKind::Formula => "a paper's formula",
            OriginKind::SecondHand => "a paper, second-hand",
            OriginKind::Challenge => "a public challenge",
            OriginKind::OwnSimulation => "our simulation",
            OriginKind::OwnFormula => "our formula",
            OriginKind::OwnTarget => "our target",
        }
    }

    /// The name in JSON.
    pub fn key(self) -> &'static str {
        match self {
            OriginKind::Printed => "paper_printed",
            OriginKind::Formula => "paper_formula",
            OriginKind::SecondHand => "paper_second_hand",
            OriginKind::Challenge => "challenge",
            OriginKind::OwnSimulation => "own_simulation",
            OriginKind::OwnFormula => "own_formula",
            OriginKind::OwnTarget => "own_target",
        }
    }
}
