//! Removes members on the word of an operator, who knows that they are gone for good.

use std::collections::BTreeSet;

use crate::io::{CommandError, Reply};
use crate::membership::record::Standing;
use crate::membership::table::ME;
use crate::node::swim::{MemberNotice, SwimCx};

impl SwimCx<'_> {
    pub(crate) fn force_leave(&mut self, name: &str, prune: bool) -> Result<Reply, CommandError> {
        self.list_unmet();
        let unknown = || CommandError::UnknownMember { name: name.to_owned() };
        let latest = self.swim.table.find_name(name).ok_or_else(unknown)?;
        if latest == ME || self.swim.table.is_live(latest) {
            return Err(CommandError::MemberAlive { name: name.to_owned() });
        }

        // Earlier identities with this name may have failed too, and nothing else names them.
        let mut named = Vec::new();
        self.swim.table.each_named(name, |slot| named.push(slot));
        named.retain(|&slot| slot != latest && !self.swim.table.standing(slot).is_live());
        named.push(latest);

        let standing = if prune { Standing::Retired } else { Standing::Left };
        for slot in named {
            self.swim.notices.push(MemberNotice::Released(self.swim.table.id(slot)));
            if self.swim.table.standing(slot) < standing {
                self.change_standing(slot, standing);
            }
        }
        Ok(Reply::Done)
    }

    /// The names of the failed members, also of those that only the disk knows.
    pub(crate) fn names_of_absent(&mut self) -> Vec<String> {
        self.list_unmet();

        let table = &self.swim.table;
        let names = table.lost().iter().map(|&slot| table.facts(slot).name.to_string());
        BTreeSet::from_iter(names).into_iter().collect()
    }
}
