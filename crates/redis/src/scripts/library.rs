//! `SCRIPT`, and the search for a text that this agent lacks.

use tidings::relay::{Answer, Request};
use tidings_store::Bytes;

use super::sandbox::Sandbox;
use crate::arguments::{keyword, script_keys};
use crate::errors::{self, Code, Outcome, plain};
use crate::refusals;
use crate::replies::Replies;
use crate::session::{Server, Session};
use crate::texts::hash;

pub(crate) async fn command(
    session: &Session,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    session.require_order("script", None)?;
    let server = &session.server;
    match (keyword(&arguments[0], &["load", "exists", "flush"]), &arguments[1..]) {
        (Some("load"), [text]) => {
            let checked = text.clone();
            server.workers.run(move || Sandbox::new()?.compile(&checked).map(drop)).await??;
            tell_all(server, Request::KeepScript { text: text.clone() }).await;
            replies.bulk(hash(text));
        }
        (Some("exists"), hashes @ [_, ..]) => {
            replies.array(hashes.len());
            for hash in hashes {
                replies.integer(find(server, hash).await.is_some().into());
            }
        }
        (Some("flush"), how) => {
            if how.len() > 1 || how.iter().any(|it| keyword(it, &["sync", "async"]).is_none()) {
                return Err(plain("SCRIPT FLUSH only support SYNC|ASYNC option"));
            }
            tell_all(server, Request::ForgetScripts).await;
            session.identity.record_change(&Ok(()));
            replies.ok();
        }
        (Some(name), _) => return Err(errors::arity(&format!("script|{name}"))),
        (None, _) => {
            session.note_refusal(refusals::named("script", arguments));
            return Err(errors::subcommand("SCRIPT", &arguments[0], "LOAD, EXISTS and FLUSH"));
        }
    }
    Ok(())
}

/// The arguments as `EVAL` has them.
pub(crate) async fn with_text(
    server: &Server,
    by_hash: bool,
    given: &[Bytes],
) -> Outcome<Vec<Bytes>> {
    script_keys(given)?;
    let mut arguments = given.to_vec();
    if by_hash {
        // Some clients compare the whole text with that of Redis.
        let unknown = Code::NoScript.says("No matching script. Please use EVAL.");
        arguments[0] = find(server, &given[0]).await.ok_or(unknown)?;
    }
    Ok(arguments)
}

async fn tell_all(server: &Server, request: Request) {
    server.texts.answer(&request);
    server.hub.ask_others(request).await;
}

async fn find(server: &Server, given: &[u8]) -> Option<Bytes> {
    let wanted = (given.len() == 40).then(|| given.to_ascii_lowercase())?;
    if let Some(text) = server.texts.find(&wanted) {
        return Some(text);
    }
    for answer in server.hub.ask_others(Request::FindScript { hash: wanted[..].into() }).await {
        // It is kept under its own hash, so no agent can pass another text off as this one.
        if let Answer::Names(texts) = answer {
            texts.iter().take(1).for_each(|text| server.texts.keep(text));
        }
    }
    server.texts.find(&wanted)
}
