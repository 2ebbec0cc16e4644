//! Members and counters in serde's data model, for programs that show them.

use serde::ser::{Serialize, SerializeStruct, Serializer};

use super::{Member, MemberChange, Stats, Status};
use crate::base::id::NodeId;

macro_rules! as_text {
    ($($name:ty),*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
    )*};
}

as_text!(NodeId, Status, MemberChange);

impl Serialize for Member {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Member {
            id,
            name,
            addr,
            tags,
            status,
            incarnation,
            confirmed,
            suppressed,
            protocol,
            run,
        } = self;
        let mut member = serializer.serialize_struct("Member", 10)?;
        member.serialize_field("name", name)?;
        member.serialize_field("status", status)?;
        member.serialize_field("id", id)?;
        member.serialize_field("addr", addr)?;
        member.serialize_field("incarnation", incarnation)?;
        member.serialize_field("confirmed", confirmed)?;
        member.serialize_field("suppressed", suppressed)?;
        member.serialize_field("protocol", protocol)?;
        member.serialize_field("tags", tags)?;
        // Readers of JSON would round a number of this size.
        member.serialize_field("run", &format!("{run:016x}"))?;
        member.end()
    }
}

impl Serialize for Stats {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.each())
    }
}
