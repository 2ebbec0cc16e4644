//! The commands of pub/sub, as `docs/reference/redis.md` describes them.

use std::collections::BTreeSet;

pub(super) use tidings::relay::Kind;
use tidings::relay::{Answer, Request};
use tidings_store::Bytes;
use tidings_store::limits::VALUE_BYTES_MAX;

use super::arguments::keyword;
use super::errors::{self, Code, Outcome, over_limit, shown};
use super::hub::{NAME_BYTES_MAX, Subscriber};
use super::permission::Permission;
use super::replies::Replies;
use super::session::Session;

/// `PUBSUB NUMSUB` refuses more channels, so that its request fits into one message.
const COUNTED_MAX: usize = 2000;
const WHILE_SUBSCRIBED: &[&str] = &[
    "subscribe",
    "psubscribe",
    "ssubscribe",
    "unsubscribe",
    "punsubscribe",
    "sunsubscribe",
    "quit",
];

#[derive(Clone, Copy)]
pub(super) enum Verb {
    Publish(Kind),
    Subscribe(Kind),
    Unsubscribe(Kind),
    Inspect,
}

pub(super) async fn run(
    session: &mut Session,
    verb: Verb,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    match verb {
        Verb::Publish(kind) => {
            replies.integer(publish(session, kind, &arguments[0], &arguments[1]).await?);
        }
        Verb::Subscribe(kind) => {
            for name in arguments {
                authorize(session, kind, name)?;
                tokio::task::coop::consume_budget().await;
            }
            session.server.hub.ready().await?;
            let login = session.login.clone();
            caught_up(session, replies).add(kind, arguments, login.as_ref(), replies).await?;
        }
        Verb::Unsubscribe(kind) => {
            if let Some(subscriber) = &session.subscriber {
                subscriber.remove_at_store(kind, arguments, session.login.as_ref()).await?;
            }
            caught_up(session, replies).remove(kind, arguments, replies);
        }
        Verb::Inspect => inspect(session, &arguments[0], &arguments[1..], replies).await?,
    }
    Ok(())
}

/// Answers a command that works differently, or not at all, for a subscriber in RESP2.
pub(super) fn intercept(
    session: &mut Session,
    words: &[Bytes],
    replies: &mut Replies,
) -> Option<Outcome> {
    let is_limited = session.subscriber.as_ref()?.is_subscribed() && !replies.is_resp3;
    if !is_limited || keyword(&words[0], WHILE_SUBSCRIBED).is_some() {
        return None;
    }
    Some(match keyword(&words[0], &["ping"]) {
        Some(_) => ping(session, &words[1..], replies),
        None => Err(Code::Err.because(format!(
            "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT are \
             allowed in this context",
            shown(&words[0]).to_ascii_lowercase()
        ))),
    })
}

pub(super) fn check_publish(session: &Session, channel: &[u8]) -> Outcome {
    authorize(session, Kind::Channel, channel)
}

pub(super) fn check_payload(payload: &[u8]) -> Outcome {
    at_most(payload.len(), "bytes in a message", VALUE_BYTES_MAX)
}

/// Returns the number of receivers.
pub(super) async fn publish(
    session: &Session,
    kind: Kind,
    channel: &Bytes,
    payload: &Bytes,
) -> Outcome<i64> {
    let request = message(session, kind, channel, payload)?;
    Ok(sum(&session.server.hub.ask(request, session.login.as_ref()).await?, 0))
}

pub(super) fn message(
    session: &Session,
    kind: Kind,
    channel: &Bytes,
    payload: &Bytes,
) -> Outcome<Request> {
    check_publish(session, channel)?;
    check_payload(payload)?;
    Ok(Request::Publish { kind, channel: channel.clone(), payload: payload.clone() })
}

fn ping(session: &mut Session, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
    if arguments.len() > 1 {
        return Err(errors::arity("ping"));
    }
    session.identity.authorize(const { Permission::of("ping") }, std::iter::empty())?;
    caught_up(session, replies);
    replies.array(2);
    replies.bulk("pong");
    replies.bulk(arguments.concat());
    Ok(())
}

async fn inspect(
    session: &Session,
    subcommand: &[u8],
    names: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let known = ["channels", "numsub", "numpat", "shardchannels", "shardnumsub"];
    let Some(name) = keyword(subcommand, &known) else {
        return Err(errors::subcommand("PUBSUB", subcommand, &known.join(", ").to_uppercase()));
    };
    names.iter().try_for_each(|name| check_name(name))?;
    let kind = if name.starts_with("shard") { Kind::Shard } else { Kind::Channel };
    match (name.trim_start_matches("shard"), names) {
        ("channels", [] | [_]) => {
            let mut found = list(session, kind, names.first()).await?;
            found.retain(|it| {
                session.identity.user().is_some_and(|user| user.has_channel(kind, it))
            });
            replies.list(found.iter());
        }
        ("numpat", []) => replies.integer(list(session, Kind::Pattern, None).await?.len() as i64),
        ("numsub", _) => {
            at_most(names.len(), "channels", COUNTED_MAX)?;
            let request = Request::Count { kind, names: names.to_vec() };
            let answers = session.server.hub.ask(request, session.login.as_ref()).await?;
            replies.array(2 * names.len());
            for (place, name) in names.iter().enumerate() {
                replies.bulk(name);
                replies.integer(sum(&answers, place));
            }
        }
        _ => return Err(errors::arity(&format!("pubsub|{name}"))),
    }
    Ok(())
}

async fn list(session: &Session, kind: Kind, pattern: Option<&Bytes>) -> Outcome<BTreeSet<Bytes>> {
    let pattern = pattern.cloned().unwrap_or_else(|| Bytes::from(*b"*"));
    let mut all = BTreeSet::new();
    for answer in
        session.server.hub.ask(Request::List { kind, pattern }, session.login.as_ref()).await?
    {
        match answer {
            Answer::Names(names) => all.extend(names),
            Answer::TooLarge => {
                return Err(over_limit(
                    "too many names: expected a narrow pattern such as PREFIX*",
                ));
            }
            Answer::Counts(_) | Answer::Repeated => {}
        }
    }
    Ok(all)
}

pub(super) fn sum(answers: &[Answer], place: usize) -> i64 {
    let counts = answers.iter().filter_map(|answer| match answer {
        Answer::Counts(counts) => counts.get(place).copied(),
        _ => None,
    });
    counts.fold(0, i64::saturating_add_unsigned)
}

/// Writes all waiting messages, because none may follow the end of its subscription.
fn caught_up<'a>(session: &'a mut Session, replies: &mut Replies) -> &'a mut Subscriber {
    let new = || Box::new(Subscriber::new(session.server.hub.clone()));
    let subscriber = session.subscriber.get_or_insert_with(new);
    subscriber.deliver(&mut session.identity, replies, usize::MAX);
    subscriber
}

fn authorize(session: &Session, kind: Kind, name: &[u8]) -> Outcome {
    check_name(name)?;
    session.identity.require(|user| user.has_channel(kind, name), errors::NO_CHANNEL)
}

fn check_name(name: &[u8]) -> Outcome {
    at_most(name.len(), "bytes in a channel or pattern", NAME_BYTES_MAX)
}

fn at_most(count: usize, what: &str, most: usize) -> Outcome {
    if count > most {
        Err(over_limit(format!("{count} {what}: expected at most {most}")))
    } else {
        Ok(())
    }
}
