//! A network in memory and its virtual clock. The tests of the Redis port, in
//! `crates/redis/tests/port/`, use them too.
//!
//! The agents of a test share one network and one clock, which end with the last of them. Time
//! passes only while the test waits: for an answer, in [`eventually`] or in [`sleep`].

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use clap::{Args, FromArgMatches};
use tidings::testing::Network;
use tidings_server::config::{self, Loaded, flags};
use tokio::runtime::Runtime;

/// The limit for every wait, in virtual time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Polls until `look` returns a value.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}");
        sleep((began.elapsed() / 8).clamp(Duration::from_millis(10), Duration::from_millis(150)));
    }
}

pub(crate) fn sleep(time: Duration) {
    World::current().runtime.block_on(async { tokio::time::sleep(time).await });
}

pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    World::current().runtime.block_on(work)
}

/// A moment in virtual time.
pub(crate) struct Instant(tokio::time::Instant);

impl Instant {
    pub(crate) fn now() -> Instant {
        Instant(World::current().runtime.block_on(async { tokio::time::Instant::now() }))
    }

    pub(crate) fn elapsed(&self) -> Duration {
        Instant::now().0 - self.0
    }
}

/// A file that only its owner can read, as one with tokens has to be.
pub(crate) fn private_file(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

/// The network and the clock of one test.
pub(crate) struct World {
    pub(crate) network: Network,
    /// It has no driver for sockets, so no test reaches anything outside.
    pub(crate) runtime: Runtime,
}

thread_local! {
    static WORLD: RefCell<Weak<World>> = const { RefCell::new(Weak::new()) };
}

impl World {
    fn current() -> Rc<World> {
        WORLD.with_borrow(Weak::upgrade).expect("virtual time begins with the first agent")
    }

    /// That of the other agents of this test, or a new one.
    pub(crate) fn join() -> Rc<World> {
        WORLD.with_borrow(Weak::upgrade).unwrap_or_else(|| {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_time().start_paused(true).build().unwrap();
            let world = Rc::new(World { network: Network::seeded(1), runtime });
            WORLD.set(Rc::downgrade(&world));
            world
        })
    }
}

pub(crate) fn load(name: &str, flags: &[&str]) -> Loaded {
    let command = flags::Agent::augment_args(clap::Command::new("agent"));
    let command = command.mut_arg("profile", |profile| profile.default_value("local"));
    let words = [&["agent", "--name", name], flags].concat();
    let mut matches = command.try_get_matches_from(words).unwrap();
    // The addresses of this network are not on loopback, so the settings would ask for a keyring.
    let seeds = matches.remove_many("join").into_iter().flatten().collect();
    let mut loaded = config::load(&flags::Agent::from_arg_matches(&matches).unwrap()).unwrap();
    loaded.settings.join = seeds;
    loaded.settings.plaintext |= loaded.settings.keyring_warning().is_some();
    // The default lies in the home of whoever runs the tests.
    if loaded.default_data_dir().is_some() {
        loaded.settings.data_dir = None;
    }
    loaded
}

pub(crate) async fn within_patience<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.expect("the agent answers in time")
}
