//! `ACL WHOAMI` and `ACL LOAD`. Users change only in their file.

use tidings_store::Bytes;

use super::arguments::keyword;
use super::errors::{self, NO_TOKEN, Outcome};
use super::refusals;
use super::replies::Replies;
use super::session::Session;

pub(super) async fn run(session: &Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    match (keyword(&arguments[0], &["whoami", "load"]), &arguments[1..]) {
        (Some("whoami"), []) => replies.bulk(&session.identity.user().ok_or(NO_TOKEN)?.name),
        (Some("load"), []) => {
            let outcome = session.server.gate.reread().await;
            session.identity.record_change(&outcome);
            outcome?;
            replies.ok();
        }
        (Some(name), _) => return Err(errors::arity(&format!("acl|{name}"))),
        (None, _) => {
            session.note_refusal(refusals::named("acl", arguments));
            let known = "WHOAMI, and LOAD after a change of the file redis_users";
            return Err(errors::subcommand("ACL", &arguments[0], known));
        }
    }
    Ok(())
}
