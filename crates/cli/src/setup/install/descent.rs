//! Finds out whether new files follow from those of the host, or are stale or of another cluster.

use tidings_server::config::fingerprints::HISTORY_FILE;
use tidings_server::failure::Failure;

use super::ROOT;
use super::authorities::Lists;
use super::staged::Staged;
use super::target::Target;
use crate::setup::folder::AUTHORITIES;
use crate::setup::steps::{History, STALE_REMEDY};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Descent {
    /// The files contain the host's latest step.
    Current,
    /// The host has no history, and nothing speaks against the files.
    Unknown,
    /// The files would undo a rotation or a revocation.
    Stale,
    Foreign,
    /// The host's history cannot be read, for this reason.
    Incomparable(&'static str),
}

impl Descent {
    pub(super) fn of(staged: &Staged, target: &Target) -> Result<Descent, Failure> {
        let shares_authority = Lists::of_cluster(staged, target)?.share_authority();

        let Some(own) = target.text(HISTORY_FILE)? else {
            let is_foreign = target.text(AUTHORITIES)?.is_some() && !shares_authority;
            return Ok(if is_foreign { Descent::Foreign } else { Descent::Unknown });
        };
        let own = match History::parse(&own) {
            Ok(own) => own,
            Err(why) => return Ok(Descent::Incomparable(why)),
        };

        Ok(match staged.text(HISTORY_FILE)?.and_then(|text| History::parse(&text).ok()) {
            Some(history) if history.has(own.latest()) => Descent::Current,
            // A copy from before a rotation of the authority shares only its first step.
            Some(history) if history.first() == own.first() => Descent::Stale,
            _ if shares_authority => Descent::Stale,
            _ => Descent::Foreign,
        })
    }

    pub(super) fn objection(self) -> Option<String> {
        match self {
            Descent::Current | Descent::Unknown => None,
            Descent::Stale => Some(format!(
                "this host has a rotation or a revocation that these files lack, or other Redis \
                 users. {STALE_REMEDY}"
            )),
            Descent::Foreign => {
                Some("these files are of another cluster (docs/operating/team.md)".to_owned())
            }
            Descent::Incomparable(why) => {
                Some(format!("cannot compare these files with {ROOT}/{HISTORY_FILE}: {why}"))
            }
        }
    }
}
