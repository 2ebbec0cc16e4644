//! What transactions do and refuse while nothing fails.

use std::sync::Arc;

use tidings_store::Config;
use tidings_store::access::{Grant, Login, Resolvers};
use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Reply};
use tidings_store::limits::VALUE_BYTES_MAX;
use tidings_store::record::{Edit, EditError};
use tidings_store::transaction::{Action, Draft, If, IfDeadline, Revision, Transaction, Verdict};

use super::{COUNT, DELETE, GUEST, KEY, OTHER, cluster, first, guarded, on_key, set};
use crate::clients::{READ_ONE, SLOPPY};
use crate::world::{START_MS, World, ms};
use crate::{bytes, text};

#[test]
fn actions_yield_the_same_in_the_store_and_in_a_draft() {
    let expire = |hours: u64, only| Action::Expire {
        lifetime: Lifetime::Until { wall_ms: START_MS + hours * 3_600_000 },
        only: vec![only],
        gets: false,
    };
    let (name, range) = (|| bytes("f"), |offset| Action::SetRange { offset, bytes: bytes("5") });
    let ((mut world, _), mut draft) = (cluster(1, Config::default()), Draft::of(None, START_MS));
    for (action, expected) in [
        (set("1", If::Present), Ok("0")),
        (set("1", If::Absent), Ok("1")),
        (set("2", If::Equal(bytes("2"))), Ok("0")),
        (expire(2, IfDeadline::Rises), Ok("0")),
        (expire(2, IfDeadline::Falls), Ok("1")),
        (COUNT, Ok("2")),
        (Action::Append(bytes(".1")), Ok("3")),
        (Action::AddFloat(bytes("0.2")), Ok("2.3")),
        (Action::AddFloat(bytes("inf")), Err(EditError::NotFinite)),
        (range(4), Ok("5")),
        (range(usize::MAX), Err(EditError::TooLong)),
        (Action::AddFloat(bytes("1")), Err(EditError::NotFloat)),
        (expire(3, IfDeadline::Absent), Ok("0")),
        (expire(0, IfDeadline::Present), Ok("1")),
        (Action::SetNewField { name: name(), value: bytes("7") }, Ok("1")),
        (Action::SetNewField { name: name(), value: bytes("8") }, Ok("0")),
        (Action::AddToField { name: name(), step: i64::MAX }, Err(EditError::Overflow)),
        (Action::AddFloatToField { name: name(), step: bytes("1e1") }, Ok("17")),
        (Action::Delete { only: If::Always, gets: true }, Err(EditError::WrongKind)),
        (Action::Pop { count: 1, seed: 1 }, Err(EditError::WrongKind)),
        (DELETE, Ok("1")),
        (Action::Edit(Edit::Insert(vec![name()])), Ok("1")),
        (Action::Pop { count: 2, seed: 1 }, Ok("f")),
        (DELETE, Ok("0")),
    ] {
        let done = draft.apply(&action, START_MS);
        assert_eq!(world.act(GUEST, action.clone()), done.clone().map_err(Error::Edit));
        assert_eq!(world.get(GUEST, KEY), Ok(draft.entry().map(|entry| entry.value)));
        let shown = done.map(|mut it| it.items.pop().unwrap_or(bytes(&it.number.to_string())));
        assert_eq!(shown, expected.map(bytes), "{action:?}");
    }
}

#[test]
fn a_guard_notices_a_value_that_has_come_and_gone_and_an_expiry() {
    let (mut world, [a, ..]) = cluster(1, Config::default());
    let watch = |world: &mut World| world.act(GUEST, Action::Watch).unwrap().revision;
    let holds = |world: &mut World, guard| {
        let Ok(Reply::Transacted(done)) = world.command(GUEST, guarded(guard, &[])) else {
            panic!("no verdict")
        };
        matches!(done.verdict, Verdict::Ran(_))
    };
    let absent = watch(&mut world);
    assert!(holds(&mut world, absent) && world.acquires(a, "value"));
    world.act(a, DELETE).unwrap();
    assert!(!holds(&mut world, absent));
    world.run(ms(45_000));
    assert!(world.has_removed(a) && !holds(&mut world, absent));

    world.set(a, KEY, "value").unwrap();
    world.strict(a, KEY, Operation::Expire(Lifetime::For { ms: 500 })).unwrap();
    let present = watch(&mut world);
    assert!(holds(&mut world, present));
    world.run(ms(500));
    assert!(!holds(&mut world, present));
}

#[test]
fn a_transaction_beyond_a_limit_changes_nothing() {
    let (mut world, _) = cluster(1, Config::default());
    let large = set(&"x".repeat(VALUE_BYTES_MAX), If::Always);
    let keys = ["{t}1", "{t}2", "{t}3", "{t}4", "{t}5"];
    for key in keys {
        world.command(GUEST, guarded(None, &[(key, large.clone())])).unwrap();
    }
    for more in [
        vec![("another slot", COUNT)],
        vec![(OTHER, large); 5],
        vec![(keys[0], Action::Get); 5],
        vec![(keys[0], Action::Watch); 200],
        keys.map(|key| (key, Action::Watch)).into(),
    ] {
        let result = world.command(GUEST, guarded(None, &[vec![(KEY, COUNT)], more].concat()));
        assert!(matches!(result, Err(Error::Invalid(_))));
    }
    assert!(matches!(world.command(GUEST, guarded(None, &[])), Err(Error::Invalid(_))));
    assert_eq!(world.act(GUEST, COUNT).unwrap().number, 1);
}

#[test]
fn a_weak_level_is_refused_and_a_higher_one_is_kept() {
    let (mut world, [.., c]) = cluster(1, Config::default());
    let at = |level| Command::Transact(Transaction::of(bytes(KEY).into(), COUNT, level).into());
    for level in [SLOPPY, READ_ONE] {
        assert_eq!(world.command(GUEST, at(level)), Err(Error::WeakLevel));
    }
    let all = at(Level { write: Some(3), ..Level::default() });
    assert!(
        matches!(world.command(GUEST, all.clone()), Ok(Reply::Transacted(it)) if it.copies.owners == 3)
    );
    world.crash(c);
    assert!(matches!(world.command(GUEST, all), Err(Error::Unknown(_))));
}

#[test]
fn full_disks_refuse_a_transaction_that_adds_and_take_one_that_deletes() {
    let (mut world, [a, b, c]) = cluster(1, Config::default());
    world.set_low(a, true);
    assert!(world.acquires(GUEST, &"x".repeat(10_000)));
    world.set_low(c, true);
    world.crash(b);
    world.run(ms(100));
    let refused = world.command(GUEST, guarded(None, &[(KEY, DELETE), (OTHER, COUNT)]));
    assert!(refused.unwrap_err().to_string().contains("nearly full"));
    assert_eq!(world.act(GUEST, DELETE).unwrap().number, 1);
    assert_eq!(world.get(GUEST, OTHER), Ok(None));
}

/// It may only write [`KEY`], and only read [`OTHER`].
struct Narrow;

impl Grant for Narrow {
    fn may_read(&self, key: &[u8]) -> bool {
        key == OTHER.as_bytes()
    }

    fn may_write(&self, key: &[u8]) -> bool {
        key == KEY.as_bytes()
    }

    fn may_scan(&self) -> bool {
        false
    }
}

#[test]
fn a_leader_checks_a_login_for_every_step_and_guard() {
    let resolvers = Resolvers::default();
    resolvers.tokens.get_or_init(|| {
        Box::new(|login| (*login.secret == *b"known").then(|| Arc::new(Narrow) as _))
    });
    let config = Config { resolvers: Some(resolvers.into()), ..Config::default() };
    let (mut world, [a, b, _]) = cluster(1, config);
    world.machines[GUEST].is_restricted = true;
    let login = |secret| Login { user: None, secret: bytes(secret) };
    let write = || (KEY, Action::Append(bytes("x")));
    for (secret, command) in [
        ("unknown", guarded(None, &[write()])),
        ("known", guarded(Some(Revision(0)), &[write()])),
        ("known", guarded(None, &[write(), (OTHER, DELETE)])),
        ("known", on_key(set("x", If::Equal(bytes("guess"))))),
        ("known", on_key(Action::Delete { only: If::Always, gets: true })),
    ] {
        let result = world.command(GUEST, command.with_login(login(secret)));
        assert!(matches!(result, Err(Error::Denied(_))), "{result:?}");
    }
    assert!(world.act(GUEST, write().1).is_err());
    let (began, allowed) = (world.now, guarded(None, &[write(), (OTHER, Action::Get)]));
    world.machines[a].paused_until = began + ms(60_000);
    first(world.command(GUEST, allowed.with_login(login("known")))).unwrap();
    assert!(world.now.since(began) < ms(500));
    assert_eq!(world.get(b, KEY), Ok(text("x")));
}
