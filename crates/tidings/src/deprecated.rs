//! Names that the crate root had in 0.1, so that programs for that version still compile.

use std::future::{Ready, ready};

// Only a type alias can warn of its deprecation. But it can neither import variants nor construct a
// tuple struct, so these are re-exports.
pub use crate::errors::{CommandError, DataDirFault, JoinFailure, RekeyError};
pub use crate::flags::{FlagChange, FlagRefused, ValueType};
pub use crate::keyring::{KeyringFault, add_key};
pub use crate::kv::{Consistency, Hlc, PolicyError, Values};
pub use crate::members::{MemberChange, Ownership, Ownership as Owning};
pub use crate::merge::{Kind, Operation};
pub use crate::receipt::{MissingReason, MissingReason as Lack, Path, Receipt, Version};
pub use crate::watch::{Alarm, What};
pub use crate::{config::SplitPolicy, services::Health, session::SESSION_WAIT};

use crate::{self as tidings, Member, Members, Stopped};

macro_rules! moved {
    ($($krate:ident::$module:ident: $($name:ident $(<$life:lifetime>)?),+;)*) => {$($(
        #[deprecated = concat!("use it from `", stringify!($krate::$module), "`")]
        pub type $name $(<$life>)? = $krate::$module::$name $(<$life>)?;
    )+)*};
}

moved! {
    tidings::aggregate: Aggregate, Extreme, Outcome;
    tidings::config: ConfigError, Zones;
    tidings::flags: Flags, Share;
    tidings::keyring: KeyStatus;
    tidings::kv: Conflict, Dot, EntryView, Lease, Policy, Run, Set, Token;
    tidings::members: Partition, RoundTrip;
    tidings::merge: Context, Merged;
    tidings::questions: Question;
    tidings::receipt: Certificate, Holder, Missing, Receipted, Waiting;
    tidings::services: Catalog, Check, Discovery, Host, Instance, InstanceWatch, Listing, Names,
        Services, Weights;
    tidings::session: InSession<'a>, InvalidSession, Session;
    tidings::stats: IoFaults, Stats;
    tidings::watch: Change, Indexes, UserEvent;
    tidings_proto::node: Contact, Evidence, FlagView, PaceStatus, SuspicionLevel, View<'a>;
}

#[deprecated = "use it from `tidings_proto::detection::coordinates`"]
pub type Coordinate = tidings_proto::detection::coordinates::Coordinate;
#[deprecated = "use `tidings::members::Partition`"]
pub type Cut = tidings::members::Partition;
#[deprecated = "use `tidings_proto::node::SuspicionLevel`"]
pub type Level = tidings_proto::node::SuspicionLevel;
#[deprecated = "use `tidings::session::InvalidSession`"]
pub type NotASession = tidings::session::InvalidSession;
#[deprecated = "use `tidings_proto::node::PaceStatus`"]
pub type Paced = tidings_proto::node::PaceStatus;

/// Use [`crate::merge`].
pub mod laws {
    pub use crate::merge::{Broken, Law, check};
}

#[doc(hidden)]
impl Version {
    #[deprecated = "use `Version::Timestamp`"]
    #[allow(non_snake_case)]
    pub const fn Stamp(timestamp: Hlc) -> Version {
        Version::Timestamp(timestamp)
    }
}

/// For `node.members().await?`.
#[doc(hidden)]
impl IntoFuture for Members {
    type Output = Result<Vec<Member>, Stopped>;
    type IntoFuture = Ready<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        ready(Ok(self.iter().cloned().collect()))
    }
}
