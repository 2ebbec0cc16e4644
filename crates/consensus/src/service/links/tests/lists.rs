//! Many reads of long lists on one stream.

use futures_util::future::join_all;
use tidings_proto::wire::record::Appended;

use super::*;
use crate::model::{Age, Behavior, Bytes, Entry, List, Listing, Sessions};
use crate::service::Wait;
use crate::service::messages::{Found, ListKind, Subject};
use crate::state::State;
use crate::state::tests::{create, tree};

fn keys(lengths: impl IntoIterator<Item = usize>) -> List<Entry> {
    let entry = |(at, length): (usize, usize)| Entry {
        key: at.to_string().as_bytes().into(),
        value: Bytes::from(vec![at as u8; length]),
        flags: 0,
        create_index: 1,
        modify_index: 2,
        lock_index: 0,
        holder: None,
    };
    Vec::from_iter(lengths.into_iter().enumerate().map(entry).map(Arc::new)).into()
}

/// Each reader gets another index, and some get an age.
fn found(entries: &List<Entry>, index: u64) -> Reply {
    let age = Age { behind: Duration::from_secs(index), knows_leader: true };
    let age = Appended(index.is_multiple_of(2).then_some(age));
    let found = Found::Keys(Listing { index, entries: entries.clone(), age });
    Ok(Answer::Found { found, changed: index.is_multiple_of(3) })
}

fn linked_to(find: impl Fn(Wait) -> Reply + Send + Sync + 'static) -> (Links, Arc<Peer>) {
    let (links, peer) = linked();
    peer.find.get_or_init(|| Box::new(move |read| find(read.wait.unwrap())));
    (links, peer)
}

fn linked_to_list(list: &List<Entry>) -> (Links, Arc<Peer>) {
    let list = list.clone();
    linked_to(move |wait| found(&list, wait.index))
}

fn watch(links: &Links, index: u64) -> impl Future<Output = Reply> + use<> {
    let of = Subject::Keys { scope: tree(""), needs: Vec::new() };
    let read = Some(Read { of, wait: Some(Wait { index, limit: BEAT }) });
    let request = Request::Stale { log: LogId(1), read, secret: Appended(None) };
    links.call("peer", Lane::Forwarding, &request).within(BEAT * 1000).map(Result::unwrap)
}

#[tokio::test(start_paused = true)]
async fn a_list_travels_once_and_each_reader_gets_its_own_reply() {
    let list = keys([40_000, 0, 16_384].into_iter().chain(0..200));
    let (links, peer) = linked_to_list(&list);

    let mut replies = join_all((0..11).map(|index| watch(&links, index))).await;
    replies.push(watch(&links, 11).await);
    assert!(replies.into_iter().eq((0..12).map(|index| found(&list, index))));
    assert_eq!(peer.bytes.load(SeqCst) / list.encode().len(), 1);

    sleep(BEAT * 100).await;
    assert!(watch(&links, 0).await == found(&list, 0));
    assert_eq!(peer.streams.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_long_list_of_sessions_arrives() {
    let mut state = State::with(&[""]);
    for id in 0..200 {
        state.next(create(id, 0, Behavior::Release)).unwrap();
    }
    let sessions = List::from(Vec::from_iter(state.sessions().cloned()));
    assert!(sessions.is_long());
    let found = Found::Sessions(Sessions { index: 7, sessions, age: Appended(None) });
    let expected = Ok(Answer::Found { found, changed: true });

    let reply = expected.clone();
    let (links, _) = linked_to(move |_| reply.clone());
    assert!(watch(&links, 0).await == expected);
}

#[tokio::test(start_paused = true)]
async fn a_short_call_overtakes_a_thousand_listings() {
    let (links, peer) = linked_to(|wait| found(&keys([20_000]), wait.index));
    let _watches: Vec<_> = (0..1000).map(|index| watch(&links, index)).collect();
    let count_calls = || links.call("peer", Lane::Forwarding, &Request::Hello).within(BEAT);

    let Ok(Ok(Answer::Bytes(Buffer(begun)))) = count_calls().await else { panic!("no answer") };
    assert!(begun.len() < 200, "{}", begun.len());

    sleep(BEAT).await;
    let before = peer.bytes.load(SeqCst);
    assert_eq!(count_calls().await, answer(1002));
    assert!((1000..100_000).contains(&(peer.bytes.load(SeqCst) - before)));
}

#[tokio::test(start_paused = true)]
async fn a_list_goes_on_for_the_next_reader_if_the_first_leaves() {
    let list = keys([500_000]);
    let (links, peer) = linked_to_list(&list);
    let first = watch(&links, 1);
    let second = watch(&links, 2);

    sleep(BEAT / 20).await;
    assert!((20_000..300_000).contains(&peer.bytes.load(SeqCst)));
    drop(first);

    assert!(second.await == found(&list, 2));
    assert!(peer.bytes.load(SeqCst) < 501_000);
}

#[tokio::test(start_paused = true)]
async fn the_caller_forgets_a_list_that_nobody_reads() {
    let (links, _) = linked_to_list(&keys([20_000]));
    let kept = Arc::downgrade(&Envelope::open(&watch(&links, 1).await).unwrap().1);
    assert_eq!(kept.strong_count(), 1);

    sleep(BEAT * 100).await;
    assert_eq!(kept.strong_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn different_lists_do_not_pile_up_at_either_end_and_all_readers_are_answered() {
    let entries = keys([512 * 1024]).to_vec();
    let asked = Mutex::new(std::collections::BTreeSet::new());
    let (links, peer) = linked_to(move |wait| {
        assert!(Arc::strong_count(&entries[0]) <= 33, "more than 16 MiB wait");
        let is_first = locked(&asked).insert(wait.index);
        assert_eq!(wait.limit.is_zero(), !is_first, "a read waits only once");
        found(&entries.clone().into(), wait.index)
    });

    let kept = |reply: Reply| Arc::downgrade(&Envelope::open(&reply).unwrap().1);
    let lists = join_all((0..40).map(|index| watch(&links, index).map(kept))).await;
    assert!(peer.calls.load(SeqCst) > 40);
    assert!(lists.iter().filter(|list| list.strong_count() > 0).count() <= 8);
}

#[test]
fn lists_that_are_unknown_incomplete_or_of_another_kind_are_refused() {
    let envelope = |kind| Envelope { kind, index: 1, changed: true, age: None };
    let bytes = keys([10]).encode();
    let mut lists = KeptLists::default();
    assert!(lists.get(1).is_err());

    lists.append(1, &bytes[..5]).unwrap();
    let list = lists.get(1).unwrap();
    assert!(list.reply(envelope(ListKind::Keys)).is_err());

    lists.append(1, &bytes[5..]).unwrap();
    assert!(list.reply(envelope(ListKind::Keys)).is_ok());
    assert!(list.reply(envelope(ListKind::Sessions)).is_err());
    assert!(lists.append(1, b"more").is_err());
}
