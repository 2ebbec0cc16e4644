//! Bugs that the tests of this repository can switch on, to show that their checks find them.

/// This exists for the tests in this repository, so any release may change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_trials"), expect(unreachable_pub))]
pub enum Bug {
    /// A write is sent again at the next gateway.
    RepeatsWrites,
    /// Any cluster with the name of a site may answer for it.
    IgnoresIdentity,
    /// A snapshot is added to the copy, and does not replace it.
    MergesSnapshots,
    /// An outage empties the copy.
    EmptiesCopies,
}

#[cfg(feature = "_trials")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

impl Bug {
    /// Affects all nodes on this thread.
    #[cfg(feature = "_trials")]
    pub fn plant(bug: Option<Bug>) {
        PLANTED.set(bug);
    }

    pub(super) fn is_planted(self) -> bool {
        #[cfg(feature = "_trials")]
        return PLANTED.get() == Some(self);
        #[cfg(not(feature = "_trials"))]
        false
    }
}
